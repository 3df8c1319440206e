package logstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// salvageSteps is one follower's log. Each step is a batch; leaders 2 and 4 overwrite entries.
var salvageSteps = []struct{ first, count, term, commit uint64 }{
	{1, 2, 1, 0}, {3, 3, 1, 2}, {4, 1, 2, 3}, {5, 1, 2, 4}, {6, 2, 3, 5}, {7, 1, 4, 6}, {0, 0, 4, 7}, {8, 1, 4, 7}, {9, 1, 4, 8},
}

var salvageWant = []string{"1/1", "2/1", "3/1", "4/2", "5/2", "6/3", "7/4", "8/4", "9/4"}

// writeSteps returns the closed store. after runs after each step.
func writeSteps(t *testing.T, opts Options, after func(s *Store, step int)) *Store {
	s := mustOpen(t, opts)
	for i, step := range salvageSteps {
		hard := &raftpb.HardState{Term: &step.term, Commit: &step.commit}
		must(t, write(s, Write{Log: s.Log(replica(0)), HardState: hard, Entries: run(step.first, int(step.count), step.term, 100), Sync: true}))
		after(s, i)
	}
	mustClose(t, s)
	return s
}

// salvaged returns the entries that are left after an operator has renamed the store, and checks logstore.I9.
func salvaged(t *testing.T, dir string, opts Options, what string) []string {
	t.Helper()
	must(t, opts.FS.Rename(dir, dir+damagedSuffix))
	s := mustOpen(t, opts)
	got, l := intactOf(t, s), s.Log(replica(0))
	if len(got) > 0 && l.Check() == nil || !exists(opts.FS, dir+salvagedSuffix) {
		t.Errorf("%s: the log may run, or the old files are gone", what)
	}
	// Whatever is left is part of the log as it once was, and that has the committed entries.
	var once []string
	fits := false
	for _, step := range salvageSteps {
		for i := range step.count {
			once = append(once[:step.first+i-1], fmt.Sprintf("%d/%d", step.first+i, step.term))
		}
		fits = fits || !slices.ContainsFunc(got, func(e string) bool {
			at := slices.Index(once, e)
			return at < 0 || uint64(at) < l.HardState().GetCommit() && salvageWant[at] != e
		})
	}
	if !fits {
		t.Errorf("%s: an overwritten entry is back: %v, committed up to %d", what, got, l.HardState().GetCommit())
	}
	appendTo(t, s, 1, 1, 10)
	if s.segmented.Load() {
		must(t, s.checkpointAll(0))
	}
	mustClose(t, s)
	s = mustOpen(t, opts)
	if again := intactOf(t, s); !slices.Equal(again, got) {
		t.Errorf("%s: %v became %v", what, got, again)
	}
	mustClose(t, s)
	return got
}

//suite:norace
func TestSalvageWithAnyBatchesLost(t *testing.T) {
	for lost := range 1 << (len(salvageSteps) - 1) {
		fs := vfs.NewMem()
		opts := segmented(Options{FS: fs, MemTableBytes: 256 << 10})
		var ends []place
		s := writeSteps(t, opts, func(s *Store, _ int) { ends = append(ends, s.chain.next) })
		for i, end := range ends {
			if lost>>min(i, len(ends)-2)&1 != 0 {
				flip(t, fs, s.files.path(end.segment), int64(end.offset-blockBytes))
			}
		}
		got := salvaged(t, s.dir, opts, fmt.Sprintf("without batches %08b", lost))
		want, known := map[int][]string{0: salvageWant, 1: salvageWant[2:], 1 << 6: salvageWant}[lost]
		if known && !slices.Equal(got, want) {
			t.Errorf("without batches %08b: %v", lost, got)
		}
	}
}

// The entries are spread over tables, a write-ahead file and, in format 2, a segment.
//
//suite:norace
func TestSalvageWithAnyFileDamaged(t *testing.T) {
	for _, opts := range []Options{{}, segmented(Options{})} {
		build := func() (*vfs.MemFS, string) {
			fs := vfs.NewMem()
			opts.FS, opts.MemTableBytes, opts.DisableAutomaticCompactions = fs, 256<<10, true
			return fs, writeSteps(t, opts, func(s *Store, step int) {
				if s.segmented.Load() && step < 6 {
					must(t, s.checkpointAll(0))
				}
				if step == 1 || step == 3 {
					must(t, s.db.Flush())
				}
			}).dir
		}
		fs, dir := build()
		names := filesOf(t, fs, "")
		if got := salvaged(t, dir, opts, "intact"); !slices.Equal(got, salvageWant) {
			t.Errorf("of an intact store: %v", got)
		}
		for _, name := range names {
			for _, percent := range []int{-1, 5, 50, 99} {
				if fs, _ = build(); !exists(fs, name) { // Pebble deletes files in the background
					continue
				}
				if size := len(readFile(t, fs, name)); percent < 0 || size == 0 {
					must(t, fs.Remove(name))
				} else {
					flip(t, fs, name, int64(size*percent/100))
				}
				what := fmt.Sprintf("%s at %d %%", name, percent)
				got := salvaged(t, dir, opts, what)
				if hasEnd := strings.HasSuffix(name, ".log") && opts.MayUpgrade == nil || strings.HasSuffix(name, segmentSuffix); hasEnd {
					got = got[:min(len(got), 4)]
					if !slices.Equal(got, salvageWant[:4]) {
						t.Errorf("%s: it begins with %v", what, got)
					}
				} else if !slices.Contains(got, "8/4") || !slices.Contains(got, "9/4") {
					t.Errorf("%s: %v", what, got)
				}
			}
		}
	}
}

// mv puts a directory into one that exists already.
func TestSalvageRefusesANestedStore(t *testing.T) {
	opts := Options{FS: vfs.NewMem()}
	dir := writeSteps(t, opts, func(*Store, int) {}).dir
	nested := opts.FS.PathJoin(dir+damagedSuffix, opts.FS.PathBase(dir))
	must(t, opts.FS.MkdirAll(dir+damagedSuffix, 0o755))
	must(t, opts.FS.Rename(dir, nested))
	if _, err := Open(dir, opts); err == nil || !strings.Contains(err.Error(), nested) || exists(opts.FS, dir) {
		t.Errorf("got %v", err)
	}
}
