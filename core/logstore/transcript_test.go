package logstore

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the transcripts in testdata with what the tests get")

// TestTranscripts plays testdata/*.txt: paragraphs of a command, "----" and what it answers. The first line says what a file is about.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	must(t, err)
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txt"), func(t *testing.T) {
			text := testenv.ReadFile(t, name)
			got := playTranscript(t, text)
			if *rewrite {
				must(t, os.WriteFile(name, []byte(got), 0o644))
			} else if got != text {
				t.Errorf("%s went another way; -rewrite shows it as a diff:\n%s", name, got)
			}
		})
	}
}

func playTranscript(t *testing.T, text string) string {
	d := &director{t: t, disk: newCrashFS(0)}
	d.open()
	defer func() { _ = d.s.Close() }()
	var out strings.Builder
	for i, paragraph := range strings.Split(strings.TrimSpace(text), "\n\n") {
		if i > 0 {
			out.WriteString("\n")
		}
		for strings.HasPrefix(paragraph, "#") {
			comment, rest, _ := strings.Cut(paragraph, "\n")
			out.WriteString(comment + "\n")
			paragraph = rest
		}
		command, _, _ := strings.Cut(paragraph, "\n")
		out.WriteString(command + "\n----\n" + d.do(command))
	}
	return out.String()
}

// director carries out the commands of a transcript, on log "1.0/1" unless it is told another one with on=N.
type director struct {
	t    *testing.T
	disk *crashFS
	s    *Store
	out  strings.Builder
}

func (d *director) open() {
	var err error
	if d.s, err = Open("log", Options{FS: d.disk.fs()}); err != nil {
		d.t.Fatal(err)
	}
}

func (d *director) do(command string) string {
	d.out.Reset()
	fields := strings.Fields(command)
	id, args := 1, fields[1:]
	if n, ok := strings.CutPrefix(args0(args), "on="); ok {
		id, args = int(number(n)), args[1:]
	}
	l := d.s.Log(replica(id))
	switch fields[0] {
	case "write": // write [sync] [reset=INDEX@TERM] [hard=TERM,VOTE,COMMIT] [ENTRY@TERM...]
		d.write(l, args)
	case "truncate": // truncate INDEX
		d.s.Truncate(l, number(args[0]))
	case "remove":
		d.say("%v", d.s.Remove(replica(id)))
	case "step":
		before := d.s.Stats()
		d.s.Step()
		now := d.s.Stats()
		d.say("batches %d, synced %d", now.Batches-before.Batches, now.Syncs-before.Syncs)
	case "show":
		d.show(l)
	case "entries": // entries LO HI [MAXBYTES]
		d.entries(l, args)
	case "term": // term INDEX
		term, err := l.Term(number(args[0]))
		d.say("%d %s", term, outcome(err))
	case "fail": // the next write or sync fails
		d.disk.left.Store(1)
	case "crash": // of the machine
		d.disk.mem.SetIgnoreSyncs(true)
		_ = d.s.Close()
		d.disk.mem.ResetToSyncedState()
		d.disk.mem.SetIgnoreSyncs(false)
		d.disk.left.Store(0)
		d.open()
	case "reopen":
		d.say("close: %s", outcome(d.s.Close()))
		d.open()
	default:
		d.t.Fatalf("unknown command %q", command)
	}
	return d.out.String()
}

func args0(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func (d *director) say(format string, args ...any) { fmt.Fprintf(&d.out, format+"\n", args...) }

func (d *director) write(l *Log, args []string) {
	name := strings.Join(args, " ")
	w := Write{Log: l, Done: func(err error) { d.say("done [%s]: %s", name, outcome(err)) }}
	for _, arg := range args {
		if arg == "sync" {
			w.Sync = true
		} else if v, ok := strings.CutPrefix(arg, "reset="); ok {
			index, term, _ := strings.Cut(v, "@")
			w.Reset = &Position{Index: number(index), Term: number(term)}
		} else if v, ok := strings.CutPrefix(arg, "hard="); ok {
			n := strings.Split(v, ",")
			w.HardState = hard(number(n[0]), number(n[1]), number(n[2]))
		} else {
			index, term, _ := strings.Cut(arg, "@")
			w.Entries = append(w.Entries, entry(number(index), number(term), "data"))
		}
	}
	d.s.Append(w)
}

func (d *director) show(l *Log) {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	index, term := l.Truncated()
	hs := "none"
	if h := l.HardState(); h != nil {
		hs = fmt.Sprintf("%d,%d,%d", h.GetTerm(), h.GetVote(), h.GetCommit())
	}
	d.say("truncated %d@%d, first %d, last %d, hard state %s, check %s", index, term, first, last, hs, outcome(l.Check()))
	d.say("sequence %d, store %s, replicas %v", d.s.Sequence(), outcome(d.s.Err()), d.s.Replicas())
}

func (d *director) entries(l *Log, args []string) {
	limit := uint64(raft1TiB)
	if len(args) > 2 {
		limit = number(args[2])
	}
	ents, err := l.Entries(number(args[0]), number(args[1]), limit)
	var names []string
	for _, e := range ents {
		names = append(names, fmt.Sprintf("%d@%d", e.GetIndex(), e.GetTerm()))
	}
	d.say("%s", strings.TrimSpace(outcome(err)+" "+strings.Join(names, " ")))
}

// outcome is an error by its name, so that transcripts don't change with its words.
func outcome(err error) string {
	for _, known := range []struct {
		err  error
		name string
	}{
		{nil, "ok"}, {raft.ErrCompacted, "compacted"}, {raft.ErrUnavailable, "unavailable"}, {ErrRefused, "refused"}, {ErrRemoved, "removed"},
		{ErrClosed, "closed"}, {ErrBusy, "busy"}, {ErrCorrupt, "corrupt"}, {errDisk, "disk failed"},
	} {
		if errors.Is(err, known.err) {
			return known.name
		}
	}
	return err.Error()
}

var _ interface {
	Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error)
	Term(i uint64) (uint64, error)
	LastIndex() (uint64, error)
	FirstIndex() (uint64, error)
} = (*Log)(nil)
