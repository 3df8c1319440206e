package replica

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func equalEntries(a, b []stream.LogEntry) bool {
	return slices.EqualFunc(a, b, func(x, y stream.LogEntry) bool {
		return x.Index == y.Index && x.Term == y.Term && string(x.Data) == string(y.Data)
	})
}

// A member that was fed by a snapshot has the log that nobody has published yet, and publishes it when it leads.
func TestSnapshotBringsTheHeldLog(t *testing.T) {
	c := newTruncating(t, 4, 3, publishing(oneStream))
	g := c.leader()
	for i := range 40 {
		if r := put(g, key(i), strings.Repeat("v", 60000)); r.Err != nil { // several chunks
			t.Fatal(r.Err)
		}
	}
	flush(t, g)
	upTo := g.applied.Load()
	want := read(t, g, 2)[:upTo-1]
	if err := c.nodes[3].host.Create(Spec{ID: idOf(c, 4)}); err != nil {
		t.Fatal(err)
	}
	order(t, func() error { return c.leader().AddLearner(Member{Number: 4, Node: 4}, c.leader().Status().ConfIndex) })
	fed := c.nodes[3].host.Group(c.p)
	order(t, func() error { return c.leader().Promote(4, c.leader().Status().ConfIndex) })
	if got := read(t, fed, 2); len(got) < len(want) || !equalEntries(got[:len(want)], want) {
		t.Fatalf("the new member has %d entries, want %d", len(got), len(want))
	}
	dir := filepath.Join(fed.dir, current(t, fed))
	if held, err := fed.host.disk.hasHeld(dir); held || err != nil {
		t.Fatalf("the file is still there: %v", err)
	}
	order(t, func() error { return c.leader().TransferLeader(4) })
	testenv.Await(t, "the new member to lead", func() bool { _, ok := fed.Serving(); return ok })
	if s := state(t, fed, "kafka/a"); s.Gap != nil || s.Progress.Scanned != 1 {
		t.Fatalf("%+v", s)
	}
	fed.ConfirmStream("kafka/a", 1, stream.Progress{Sent: place1(upTo), Scanned: upTo})
	testenv.Await(t, "the log to be free everywhere", func() bool {
		for _, n := range c.nodes {
			f := n.host.Group(c.p)
			flush(t, f)
			if first, err := f.log.FirstIndex(); err != nil || first <= upTo {
				return false
			}
		}
		return true
	})
	c.equalDigests()
}

func current(t *testing.T, g *Group) string {
	t.Helper()
	name, err := g.host.disk.readCurrent(g.dir)
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// A crash while the log is written that came with a snapshot: the next start begins again, and what was appended behind it stays.
func TestCrashWhileTheHeldLogIsWritten(t *testing.T) {
	testenv.Slow(t)
	for name, crash := range map[string]func(t *testing.T, s *logstore.Store, l *logstore.Log, base logstore.Position, entries []*raftpb.Entry){
		"before the log is set": func(t *testing.T, s *logstore.Store, l *logstore.Log, _ logstore.Position, _ []*raftpb.Entry) {
			writeTo(t, s, logstore.Write{Log: l, Reset: &logstore.Position{}, HardState: hardState(l, 0)})
		},
		"before the first chunk": func(t *testing.T, s *logstore.Store, l *logstore.Log, base logstore.Position, _ []*raftpb.Entry) {
			writeTo(t, s, logstore.Write{Log: l, Reset: &base, HardState: hardState(l, base.Index)})
		},
		"in the middle": func(t *testing.T, s *logstore.Store, l *logstore.Log, base logstore.Position, entries []*raftpb.Entry) {
			writeTo(t, s, logstore.Write{Log: l, Reset: &base, HardState: hardState(l, base.Index), Entries: entries[:10]})
		},
		"before the removal": func(*testing.T, *logstore.Store, *logstore.Log, logstore.Position, []*raftpb.Entry) {},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTruncating(t, 1, 1, publishing(oneStream))
			n, g := c.nodes[0], c.leader()
			for i := range 30 {
				if r := put(g, key(i), "v"); r.Err != nil {
					t.Fatal(r.Err)
				}
			}
			n.host.Abort() // no tick comes in between
			flushClosed(t, g)
			upTo := g.applied.Load()
			want := read2(t, g, upTo)
			entries, err := g.log.Entries(2, upTo+1, 1<<30)
			if err != nil {
				t.Fatal(err)
			}
			g.closed.Store(false)
			err = g.held.write("", 1, upTo)
			g.closed.Store(true)
			if err != nil {
				t.Fatal(err)
			}
			db := filepath.Join(g.dir, current(t, g))
			n.stop()
			s, err := logstore.Open("log", logstore.Options{FS: n.fs})
			if err != nil {
				t.Fatal(err)
			}
			crash(t, s, s.Log(g.id), logstore.Position{Index: 1, Term: 1}, entries)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if err := n.fs.Rename(heldName, filepath.Join(db, heldName)); err != nil {
				t.Fatal(err)
			}
			n.start()
			g = c.leader()
			if got := read2(t, g, upTo); !equalEntries(got, want) {
				t.Fatalf("%d entries after the crash, want %d", len(got), len(want))
			}
			if _, err := n.fs.Stat(filepath.Join(db, heldName)); !isNotExist(err) {
				t.Fatalf("the file: %v", err)
			}
			for i := range 30 {
				if v, err := get(g, key(i)); v != "v" || err != nil {
					t.Fatalf("row %d: %q %v", i, v, err)
				}
			}
		})
	}
}

// A file that is found again takes nothing back of what was appended since.
func TestHeldLogIsWrittenOnce(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(oneStream)) // which holds the log
	n, g := c.nodes[0], c.leader()
	if r := put(g, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	upTo := g.applied.Load() // before the flush, since the stream's own entries may follow it
	flush(t, g)
	if err := g.held.write("", 1, upTo); err != nil {
		t.Fatal(err)
	}
	if r := put(g, key(2), "later"); r.Err != nil {
		t.Fatal(r.Err)
	}
	db := filepath.Join(g.dir, current(t, g))
	n.stop()
	if err := n.fs.Rename(heldName, filepath.Join(db, heldName)); err != nil {
		t.Fatal(err)
	}
	n.start()
	if v, err := get(c.leader(), key(2)); v != "later" || err != nil {
		t.Fatalf("%q %v", v, err)
	}
}

func TestDamagedHeldLogIsRefused(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(oneStream))
	g := c.leader()
	for i := range 5 {
		if r := put(g, key(i), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if err := g.held.write("", 1, g.applied.Load()); err != nil {
		t.Fatal(err)
	}
	fs := c.nodes[0].fs
	whole := readFile(t, fs, heldName)
	for at := range whole {
		bad := slices.Clone(whole)
		bad[at] ^= 0x10
		if err := readAllHeld(bad); err == nil {
			t.Fatalf("byte %d of %d is wrong, and nobody says so", at, len(whole))
		}
		if err := readAllHeld(whole[:at]); err == nil {
			t.Fatalf("%d bytes of %d were taken for all", at, len(whole))
		}
	}
	if err := readAllHeld(whole); err != nil {
		t.Fatal(err)
	}
}

// A leader whose log does not reach back to what a stream needs says so.
func TestLogThatDoesNotReachBackIsAGap(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(oneStream))
	g := c.leader()
	if r := put(g, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	c.nodes[0].log.Truncate(g.log, g.applied.Load())
	testenv.Await(t, "a gap", func() bool { return state(t, g, "kafka/a").Gap != nil })
	if why := state(t, g, "kafka/a").Gap.Reason; !strings.Contains(why, "begins at entry") {
		t.Fatal(why)
	}
}

var errShortFile = errors.New("ends early")

func readAllHeld(data []byte) error {
	r := strings.NewReader(string(data))
	raw, err := readFrame(r)
	if err != nil {
		return err
	}
	head, err := parseHeldHead(raw)
	if err != nil {
		return err
	}
	for next := head.base.Index + 1; next <= head.last; {
		chunk, err := readHeld(r, next, head.last)
		if err != nil {
			return err
		}
		next += uint64(len(chunk))
	}
	if r.Len() > 0 {
		return errShortFile
	}
	return nil
}

func readFile(t *testing.T, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, info.Size())
	if _, err := f.ReadAt(data, 0); err != nil {
		t.Fatal(err)
	}
	return data
}

func hardState(l *logstore.Log, commit uint64) *raftpb.HardState {
	hs := l.HardState()
	hs.Commit = new(commit)
	return hs
}

func writeTo(t *testing.T, s *logstore.Store, w logstore.Write) {
	t.Helper()
	done := make(chan error, 1)
	w.Sync, w.Done = true, func(err error) { done <- err }
	s.Append(w)
	s.Step()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// flushClosed flushes the engine of a group that takes nothing more.
func flushClosed(t *testing.T, g *Group) {
	t.Helper()
	g.applyMu.Lock()
	defer g.applyMu.Unlock()
	if err := g.eng.current.Flush(); err != nil {
		t.Fatal(err)
	}
}

func read2(t *testing.T, g *Group, upTo uint64) []stream.LogEntry {
	t.Helper()
	entries, err := g.log.Entries(2, upTo+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	out := make([]stream.LogEntry, 0, len(entries))
	for _, e := range entries {
		out = append(out, stream.LogEntry{Index: e.GetIndex(), Term: e.GetTerm(), Data: e.GetData()})
	}
	return out
}

func idOf(c *cluster, member uint64) keys.ReplicaID {
	return keys.ReplicaID{Partition: c.p, Member: member}
}

// order repeats an order to the leader until it is taken.
func order(t *testing.T, give func() error) {
	t.Helper()
	testenv.Await(t, "an order to be taken", func() bool { return give() == nil })
}
