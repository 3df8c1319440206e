package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func publishing(streams string) string {
	return `{"id":1,"partition_count":1,"linked":true,"streams":[` + streams + `]}`
}

const oneStream = `{"name":"kafka/a","generation":1}`

// read is what the log holds from an index on.
func read(t *testing.T, g *Group, from uint64) []stream.LogEntry {
	t.Helper()
	var out []stream.LogEntry
	for {
		entries, err := g.Entries(from, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if len(entries) == 0 {
			return out
		}
		out = append(out, entries...)
		from = entries[len(entries)-1].Index + 1
	}
}

func state(t *testing.T, g *Group, name string) stream.State {
	t.Helper()
	for _, s := range g.Streams() {
		if s.Name == name {
			return s
		}
	}
	t.Fatalf("no stream %q among %+v", name, g.Streams())
	return stream.State{}
}

func TestStreamsStartAndEndWithTheDescriptor(t *testing.T) {
	c := newCluster(t, 3)
	c.table = publishing(oneStream)
	c.create(3)
	g := c.leader()
	if s := state(t, g, "kafka/a"); s.Progress.Sent != place1(1) || s.Progress.Scanned != 1 || s.Gap != nil {
		t.Fatalf("a stream that the table was made with: %+v", s)
	}
	if r := put(g, key(1), "x"); r.Err != nil {
		t.Fatal(r.Err)
	}
	setTable(t, g, publishing(oneStream+`,{"name":"kafka/b","generation":3}`))
	b := state(t, g, "kafka/b")
	if b.Generation != 3 || b.Progress.Sent.Generation != 3 || b.Progress.Sent.Index != b.Progress.Scanned || b.Progress.Scanned < 3 {
		t.Fatalf("a second stream: %+v", b)
	}
	setTable(t, g, publishing(`{"name":"kafka/b","generation":2}`)) // a stale one does not set it back
	if got := g.Streams(); len(got) != 1 || got[0] != b {
		t.Fatalf("streams %+v, want %+v", got, b)
	}
	setTable(t, g, publishing(`{"name":"kafka/b","generation":4}`))
	if again := state(t, g, "kafka/b"); again.Generation != 4 || again.Progress.Scanned <= b.Progress.Scanned {
		t.Fatalf("a new generation: %+v", again)
	}
	want := g.Streams()
	for _, n := range c.nodes {
		testenv.Await(t, "the streams on all members", func() bool {
			got := n.host.Group(c.p).Streams()
			return len(got) == 1 && got[0] == want[0]
		})
	}
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.start()
	}
	if got := c.leader().Streams(); len(got) != 1 || got[0] != want[0] {
		t.Fatalf("streams after a restart: %+v, want %+v", got, want)
	}
	done := make(chan error, 1)
	c.leader().SetTable([]byte("nonsense"), func(err error) { done <- err })
	if err := <-done; err == nil {
		t.Fatal("a descriptor that nobody can read was proposed")
	}
}

// Once a second there is an entry with a closed timestamp: everything stamped later is above it, everything before it below.
func TestTicksCloseTimeAndCarryProgress(t *testing.T) {
	c := newCluster(t, 3)
	c.table = publishing(oneStream)
	c.create(3)
	g := c.leader()
	stop := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				put(g, key(i%50), "v")
			}
		}
	}()
	var last stream.Progress
	testenv.Await(t, "three closed timestamps", func() bool {
		n := 0
		for _, e := range read(t, g, 2) {
			last = stream.Progress{Sent: place1(e.Index), Scanned: e.Index}
			if h, err := mutation.ParseHeader(e.Data); err == nil && h.Closed != 0 {
				n++
			}
		}
		return n >= 3
	})
	g.ConfirmStream("kafka/a", 2, stream.Progress{Sent: last.Sent, Scanned: last.Scanned}) // of another generation
	g.ConfirmStream("kafka/a", 1, last)
	testenv.Await(t, "the progress", func() bool { return state(t, g, "kafka/a").Progress == last })
	close(stop)
	<-done
	closed, seen := uint64(0), 0
	for _, e := range read(t, g, 2) {
		var entry mutation.Entry
		if len(e.Data) == 0 {
			continue
		}
		if err := mutation.Decode(e.Data, &entry); err != nil {
			t.Fatal(err)
		}
		for _, b := range entry.Batches {
			for _, m := range b.Mutations {
				if m.Timetag != 0 && uint64(m.Timetag.Timestamp()) <= closed {
					t.Fatalf("entry %d: timetag %s, at or below the closed timestamp %d", e.Index, m.Timetag, closed)
				}
			}
		}
		if entry.Closed != 0 {
			closed, seen = uint64(entry.Closed), seen+1
		}
	}
	if seen < 3 {
		t.Fatalf("%d closed timestamps", seen)
	}
	// A follower has it as well, and goes on from it when it leads.
	for _, m := range g.Status().Members {
		if m.Number != g.id.Member {
			if err := g.TransferLeader(m.Number); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	testenv.Await(t, "another leader with the progress", func() bool {
		next := c.leader()
		return next != g && state(t, next, "kafka/a").Progress == last
	})
	c.equalDigests()
}

// truncating has logs be truncated as soon as they may be.
func truncating(o *HostOptions) { o.TruncateEntries, o.TruncateBytes, o.LogKeepBytes = 1, 1, 1 }

func newTruncating(t *testing.T, size, voters int, table string) *cluster {
	c := newCluster(t, size)
	for _, n := range c.nodes {
		n.stop()
		n.opts = truncating
		n.start()
	}
	c.table = table
	c.create(voters)
	return c
}

func flush(t *testing.T, g *Group) {
	t.Helper()
	if err := g.ReadApplied(func(v View) error { return v.Engine().Flush() }); err != nil {
		t.Fatal(err)
	}
}

// The log of a dropped table ends: an archive of it would lead to moments at which its name is that of another one.
func TestDroppedTableClosesNothing(t *testing.T) {
	c := newCluster(t, 1)
	c.table = publishing(oneStream)
	c.create(1)
	g := c.leader()
	first := contents(t, g).Closed
	testenv.Await(t, "a closed timestamp", func() bool { return contents(t, g).Closed > first })
	setTable(t, g, `{"id":1,"partition_count":1,"status":"dropped","streams":[`+oneStream+`]}`)
	before := contents(t, g).Closed
	time.Sleep(3 * maintainEvery / 2)
	if after := contents(t, g).Closed; after != before {
		t.Errorf("closed at %s when it was dropped, and at %s later", before, after)
	}
}

func TestLogIsHeldForAStream(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(oneStream))
	g := c.leader()
	for i := range 50 {
		if r := put(g, key(i), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	flush(t, g)
	g.maintain()
	if n := len(read(t, g, 2)); n < 50 {
		t.Fatalf("%d entries are left that nobody has published", n)
	}
	// Confirmed: but a crash would bring back the state that does not know it.
	upTo := g.applied.Load()
	g.ConfirmStream("kafka/a", 1, stream.Progress{Sent: place1(upTo), Scanned: upTo})
	testenv.Await(t, "the progress", func() bool { return state(t, g, "kafka/a").Progress.Scanned == upTo })
	if got := g.streams.heldTo(upTo); got != 1 {
		t.Fatalf("the state of %d holds the log from %d, want 1", upTo, got)
	}
	testenv.Await(t, "the log to be truncated", func() bool {
		flush(t, g)
		g.maintain()
		first, err := g.log.FirstIndex()
		return err == nil && first == upTo+1
	})
	if _, err := g.Entries(2, 0); !errors.Is(err, stream.ErrTruncated) {
		t.Fatalf("entries that are gone: %v", err)
	}
}

func TestRetentionMakesAGap(t *testing.T) {
	testenv.Slow(t)
	for name, limit := range map[string]string{"bytes": `"retain_bytes":20000`, "seconds": `"retain_seconds":1`} {
		t.Run(name, func(t *testing.T) {
			c := newTruncating(t, 3, 3, publishing(`{"name":"kafka/a","generation":1,`+limit+`}`))
			g := c.leader()
			for i := range 60 {
				if r := put(g, key(i), strings.Repeat("v", 20_000)); r.Err != nil {
					t.Fatal(r.Err)
				}
			}
			testenv.Await(t, "a gap", func() bool { return state(t, g, "kafka/a").Gap != nil })
			s := state(t, g, "kafka/a")
			if s.Gap.From != place1(1) || s.Gap.Reason == "" || s.Gap.Since != 0 || s.Gap.To.Index < 2 || s.Progress.Sent.Compare(s.Gap.To) < 0 {
				t.Fatalf("%+v of %+v", s.Gap, s)
			}
			// A reader that had everything up to the gap sees it in the next record.
			g.ConfirmStream("kafka/a", 1, stream.Progress{Sent: place1(2), Scanned: 2}) // late, of no effect
			cutter := stream.NewCutter(stream.Source{Cluster: 1, Table: 1, Partitions: 1}, stream.Options{Origin: 1}, s.Progress)
			reader := stream.NewReader(s.Gap.From)
			if r := put(g, key(1), "after"); r.Err != nil {
				t.Fatal(r.Err)
			}
			var gap *stream.GapError
			for _, e := range read(t, g, cutter.Next()) {
				records, err := cutter.Cut(e.Index, e.Term, e.Data)
				if err != nil {
					t.Fatal(err)
				}
				for i := range records {
					if _, err := reader.Accept(&records[i].Header); !errors.As(err, &gap) {
						t.Fatalf("record %s after the gap: %v", records[i].Position, err)
					}
				}
			}
			if gap == nil {
				t.Fatal("no record after the gap")
			}
			testenv.Await(t, "the stream to hold no more than it may, whatever of the log is still there", func() bool {
				return g.LogBytesBehind(state(t, g, "kafka/a").Progress.Scanned) <= leastRetained
			})
			for _, n := range c.nodes {
				f := n.host.Group(c.p)
				testenv.Await(t, "the log of every member to be free", func() bool {
					flush(t, f)
					first, err := f.log.FirstIndex()
					return err == nil && first > s.Gap.To.Index
				})
			}
		})
	}
}

// On a full disk the log that streams hold is let go: what a sink has confirmed, and, once none has confirmed anything for a while, the rest as well.
func TestStreamsFreeAFullDisk(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(oneStream))
	g := c.leader()
	for i := range 200 {
		if r := put(g, key(i), strings.Repeat("v", 20_000)); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	g.host.SetDiskFull(true)
	half := g.applied.Load() / 2
	g.ConfirmStream("kafka/a", 1, stream.Progress{Sent: place1(half), Scanned: half})
	testenv.Await(t, "the progress", func() bool { return state(t, g, "kafka/a").Progress.Scanned == half })
	g.streams.mu.Lock()
	g.streams.idleSince -= fullNanos
	g.streams.mu.Unlock()
	testenv.Await(t, "a gap", func() bool { return state(t, g, "kafka/a").Gap != nil })
}

// With a log archive beside it a stream has no gap: its part of the log is let go, and only that which the archive has. A leader that can't get that back
// declares the gap.
func TestRetentionWithAnArchive(t *testing.T) {
	testenv.Slow(t)
	const archive = `{"name":"archive/a","generation":1,"standing":true}`
	c := newTruncating(t, 3, 3, publishing(archive+`,{"name":"kafka/a","generation":1,"retain_bytes":20000}`))
	g := c.leader()
	write := func() {
		for i := range 60 {
			if r := put(g, key(i), strings.Repeat("v", 20_000)); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	write()
	testenv.Await(t, "the log to be let go", func() bool { return state(t, g, "kafka/a").Archived != nil })
	s := state(t, g, "kafka/a")
	entries := read(t, g, 2)
	first, err := mutation.ParseHeader(entries[slices.IndexFunc(entries, func(e stream.LogEntry) bool { return len(e.Data) > 0 })].Data)
	if err != nil || s.Gap != nil || s.Progress.Sent != place1(1) || s.Archived.Reason == "" || s.Archived.UpTo < 2 || s.Archived.Since > first.HLC {
		t.Fatalf("%+v of %+v, first entry %+v, %v", s.Archived, s, first, err)
	}
	if got, err := decodeStream(s.Name, encodeStream(s)); err != nil || *got.Archived != *s.Archived || got.Progress != s.Progress {
		t.Errorf("%+v (%v), want %+v", got, err, s)
	}
	// The archive's part is held, whatever the other stream may keep.
	half := s.Archived.UpTo / 2
	g.ConfirmStream("archive/a", 1, stream.Progress{Sent: place1(half), Scanned: half})
	for _, n := range c.nodes {
		f := n.host.Group(c.p)
		testenv.Await(t, "the log to be kept for the archive alone", func() bool {
			flush(t, f)
			first, err := f.log.FirstIndex()
			return err == nil && first == half+1
		})
	}
	// It goes on from where it was, under another leader too.
	_ = g.TransferLeader(other(g))
	testenv.Await(t, "another leader", func() bool { return c.leader() != g })
	g = c.leader()
	g.ConfirmStream("kafka/a", 1, stream.Progress{Sent: place1(3), Scanned: 3})
	testenv.Await(t, "the progress", func() bool { return state(t, g, "kafka/a").Progress.Scanned == 3 })
	write()
	testenv.Await(t, "more to be let go", func() bool { return state(t, g, "kafka/a").Archived.UpTo > s.Archived.UpTo })
	if got := state(t, g, "kafka/a"); got.Archived.Since != s.Archived.Since || got.Progress.Scanned != 3 || got.Gap != nil {
		t.Errorf("%+v of %+v, before %+v", got.Archived, got, s.Archived)
	}
	// Writers that go beyond the budget all the time don't keep it from getting on.
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				put(g, key(i%50), strings.Repeat("v", 200_000))
			}
		}
	}()
	g.ConfirmStream("kafka/a", 1, stream.Progress{Sent: place1(4), Scanned: 4})
	testenv.Await(t, "the progress of a stream whose log is let go again and again", func() bool { return state(t, g, "kafka/a").Progress.Scanned == 4 })
	close(stop)
	<-done
	g.GiveUpStream("kafka/a", 1, 4, "late: it has been published")
	g.GiveUpStream("kafka/a", 1, 5, "the archive lacks it")
	testenv.Await(t, "the gap", func() bool { return state(t, g, "kafka/a").Gap != nil })
	if got := state(t, g, "kafka/a"); got.Gap.From != place1(4) || got.Gap.Reason != "the archive lacks it" || got.Archived != nil {
		t.Errorf("%+v of %+v", got.Gap, got)
	}
}

// An archive that has a gap itself, in what the stream lacks, is none.
func TestRetentionWithAnArchiveThatHasAGap(t *testing.T) {
	c := newTruncating(t, 1, 1, publishing(`{"name":"archive/a","generation":1,"standing":true,"retain_bytes":20000},{"name":"kafka/a","generation":1,"retain_bytes":20000}`))
	g := c.leader()
	for i := range 60 {
		if r := put(g, key(i), strings.Repeat("v", 20_000)); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	testenv.Await(t, "a gap", func() bool { return state(t, g, "kafka/a").Gap != nil })
	if s := state(t, g, "kafka/a"); s.Archived != nil || state(t, g, "archive/a").Gap == nil {
		t.Errorf("%+v", g.Streams())
	}
}

func TestRecoveryByForceMakesAGap(t *testing.T) {
	c := newCluster(t, 3)
	c.table = publishing(oneStream)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	n := c.nodeOf(g)
	for _, other := range c.nodes {
		if other != n {
			other.stop()
		}
	}
	if err := n.host.Recover(g.id, 1); err != nil {
		t.Fatal(err)
	}
	s := state(t, c.leader(), "kafka/a")
	if s.Gap == nil || s.Progress.Sent.Epoch != 2 || s.Gap.To.Epoch != 2 || s.Gap.From != place1(1) {
		t.Fatalf("%+v", s)
	}
	if r := put(c.leader(), key(2), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
}

func TestFloorsAreThoseOfTheDurableState(t *testing.T) {
	var f floors
	f.note(1, noHold)
	f.note(10, 10) // a stream starts
	for i := uint64(11); i < 5000; i++ {
		f.note(i, i-1)
	}
	if len(f.marks) > maxFloors+1 {
		t.Fatalf("%d marks", len(f.marks))
	}
	if got := f.at(5); got != noHold {
		t.Fatalf("before the stream: %d", got)
	}
	for i := uint64(10); i < 5000; i += 7 {
		if got := f.at(i); got > max(10, i-1) {
			t.Fatalf("at %d: %d", i, got)
		}
	}
	if got := f.at(6000); got != 4998 || len(f.marks) != 1 {
		t.Fatalf("at last: %d, %d marks", got, len(f.marks))
	}
}

func TestRecordsOfThePort(t *testing.T) {
	s := stream.State{Name: "kafka/a/b", Generation: 3, Progress: stream.Progress{Sent: stream.Position{Generation: 3, Epoch: 2, Index: 40, Part: 1}, Scanned: 41}}
	for range 2 {
		got, err := decodeStream(s.Name, encodeStream(s))
		if err != nil || got.Progress != s.Progress || got.Generation != 3 || (got.Gap == nil) != (s.Gap == nil) || got.Gap != nil && *got.Gap != *s.Gap {
			t.Fatalf("%+v (%v), want %+v", got, err, s)
		}
		s.Gap = &stream.Gap{Reason: "r", From: place3(7), To: place3(30), Since: 5, At: 6}
	}
	a := advance{from: place3(1), to: place3(2), closed: 77, set: true}
	for _, a.refused = range []int64{0, 5} {
		raw := appendAdvance(nil, a)
		if got, err := parseAdvance(raw); err != nil || got != a {
			t.Fatalf("%+v (%v), want %+v", got, err, a)
		}
		for i := range raw {
			if _, err := parseAdvance(raw[:i]); err == nil {
				t.Fatalf("%d bytes of a position were read", i)
			}
		}
	}
	if src, err := parseFrom(source.String()); err != nil || src != source {
		t.Fatal(src, err)
	}
	for _, name := range []string{"", "1.2", "1.2.3.4", "300.1.1", "1.2.x", "01.2.3"} {
		if _, err := parseFrom(name); err == nil {
			t.Errorf("%q was read", name)
		}
	}
}

func place3(index uint64) stream.Position {
	return stream.Position{Generation: 3, Epoch: 1, Index: index}
}

// sink is what a sink and its reader have: records in the order in which they came, from whichever leader.
type sink struct {
	t      *testing.T
	reader stream.Reader
	rows   map[string]string
	taken  int
}

func newSink(t *testing.T, from stream.Position) *sink {
	return &sink{t: t, reader: stream.NewReader(from), rows: map[string]string{}}
}

// publish has a leader send what follows its stored progress, and confirm it.
func (s *sink) publish(g *Group, name string) error {
	s.t.Helper()
	if _, ok := g.Serving(); !ok {
		return errors.New("not serving")
	}
	st := state(s.t, g, name)
	cutter := stream.NewCutter(stream.Source{Cluster: 1, Table: 1, Partitions: 1}, stream.Options{Origin: 1}, st.Progress)
	for {
		entries, err := g.Entries(cutter.Next(), 4<<10)
		if err != nil || len(entries) == 0 {
			return err
		}
		p := st.Progress
		for _, e := range entries {
			records, err := cutter.Cut(e.Index, e.Term, e.Data)
			if err != nil {
				s.t.Fatal(err)
			}
			for i := range records {
				s.take(&records[i])
				p.Sent = records[i].Position
			}
			p.Scanned = e.Index
		}
		st.Progress = p
		g.ConfirmStream(name, st.Generation, p)
	}
}

func (s *sink) take(r *stream.Record) {
	s.t.Helper()
	ok, err := s.reader.Accept(&r.Header)
	if err != nil {
		s.t.Fatal(err)
	}
	if !ok {
		return
	}
	s.taken++
	var e mutation.Entry
	if err := r.Entry(&e); err != nil {
		s.t.Fatal(err)
	}
	for _, b := range e.Batches {
		for _, m := range b.Mutations {
			s.rows[string(m.Key)] = string(m.Value)
		}
	}
}

// Leaders change and members lose power while a stream is published: the reader sees no gap, and gets every write that was acknowledged.
func TestStreamGoesOnUnderOtherLeaders(t *testing.T) {
	c := newTruncating(t, 3, 3, publishing(oneStream))
	s := newSink(t, place1(1))
	want := map[string]string{}
	for round := range 6 {
		for i := range 30 {
			k, v := key(i), strings.Repeat("v", 1+round*100+i)
			testenv.Await(t, "a write to be taken", func() bool { return put(c.leader(), k, v).Err == nil })
			want[string(k)] = v
			if i == 15 {
				_ = s.publish(c.leader(), "kafka/a")
			}
		}
		g := c.leader()
		switch round % 3 {
		case 0:
			_ = g.TransferLeader(other(g))
		case 1:
			n := c.nodeOf(g)
			n.stop()
			n.start()
		default: // the progress is applied, and the log truncated
			testenv.Await(t, "a progress", func() bool {
				g := c.leader()
				return s.publish(g, "kafka/a") == nil && state(t, g, "kafka/a").Progress.Scanned > uint64(round*30)
			})
			for _, n := range c.nodes {
				flush(t, n.host.Group(c.p))
			}
		}
	}
	testenv.Await(t, "everything to be published", func() bool {
		if s.publish(c.leader(), "kafka/a") != nil {
			return false
		}
		for k, v := range want {
			if s.rows[k] != v {
				return false
			}
		}
		return true
	})
	if s.taken < 30 {
		t.Fatalf("%d records", s.taken)
	}
	for _, st := range c.leader().Streams() {
		if st.Gap != nil {
			t.Fatalf("%+v", st.Gap)
		}
	}
	c.equalDigests()
}

func TestGapRemembersItsFirstEntry(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, 1)
	for _, n := range c.nodes {
		n.stop()
		n.opts = withTimelines
		n.start()
	}
	c.table = publishing(`{"name":"kafka/a","generation":1,"retain_seconds":1}`)
	c.create(1)
	g := c.leader()
	testenv.Await(t, "a gap", func() bool { return state(t, g, "kafka/a").Gap != nil })
	first := *state(t, g, "kafka/a").Gap
	testenv.Await(t, "another gap", func() bool { return state(t, g, "kafka/a").Gap.To != first.To })
	s := state(t, g, "kafka/a")
	if stored := fmt.Sprintf(`"since_micros":%d,"at_micros":%d}`, first.Since, s.Gap.At); first.Since == 0 || s.Gap.At <= first.At || !strings.Contains(string(encodeStream(s)), stored) {
		t.Errorf("after %+v: %s", first, encodeStream(s))
	}
}
