package logstore

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// intactOf lists a log's readable entries as index/term.
func intactOf(t *testing.T, s *Store) (got []string) {
	t.Helper()
	for from := uint64(0); ; {
		entries, err := s.Log(replica(0)).Intact(from, 300)
		if must(t, err); len(entries) == 0 {
			return got
		}
		for _, e := range entries {
			got, from = append(got, fmt.Sprintf("%d/%d", e.GetIndex(), e.GetTerm())), e.GetIndex()+1
		}
	}
}

// Pebble has older versions of the damaged entry and of those after the end, which must not return.
func TestIntactSkipsADamagedEntry(t *testing.T) {
	for _, steps := range []string{"rcrcr", "crr", "rrc"} { // restarts and checkpoints
		for _, at := range []uint32{0, 50} { // the length, the data
			opts := segmented(Options{FS: vfs.NewMem(), EntryCacheBytes: -1})
			s := mustOpen(t, opts)
			appendTo(t, s, 0, 12, 100)
			must(t, s.checkpointAll(0))
			l := s.Log(replica(0))
			must(t, write(s, Write{Log: l, Entries: run(3, 3, 2, 100), Sync: true}))
			appendTo(t, s, 1, 5, 100)
			must(t, write(s, Write{Log: l, Entries: run(6, 1, 2, 100), Sync: true}))
			x := l.state().extents[0]
			flip(t, opts.FS.(*vfs.MemFS), s.files.path(x.segment), int64(x.offset+x.bytes/3+at))
			for i, step := range " " + steps {
				switch step {
				case 'r':
					mustClose(t, s)
					s = mustOpen(t, opts)
				case 'c':
					s.checkpointDue(true)
					must(t, s.checkpointAll(0))
				}
				got, broken := intactOf(t, s), s.Log(replica(0)).Check()
				if !slices.Equal(got, []string{"1/1", "2/1", "3/2", "5/2", "6/2"}) || i > 0 && broken == nil {
					t.Errorf("byte %d, after %q: %v, %v", at, steps[:i], got, broken)
				}
			}
			mustClose(t, s)
		}
	}
}

//suite:norace
func TestIntactSkipsADamagedBlock(t *testing.T) {
	for _, opts := range []Options{{}, segmented(Options{})} {
		for _, percent := range []int{50, 97} {
			fs := vfs.NewMem()
			opts.FS, opts.DisableAutomaticCompactions = fs, true
			s := mustOpen(t, opts)
			must(t, write(s, Write{Log: s.Log(replica(0)), Entries: run(1, 600, 1, 300), Sync: true}))
			appendTo(t, s, 1, 1, 10)
			if s.segmented.Load() {
				must(t, s.checkpointAll(0))
			}
			must(t, s.db.Flush())
			name := slices.Max(filesOf(t, fs, damage.TableSuffix))
			appendTo(t, s, 0, 20, 10)
			mustClose(t, s)
			flip(t, fs, name, int64(len(readFile(t, fs, name))*percent/100))
			s = mustOpen(t, opts)
			if got := intactOf(t, s); len(got) < 510 || len(got) >= 620 || got[0] != "1/1" || got[len(got)-20] != "601/1" {
				t.Errorf("damage at %d %%: %d entries: %v", percent, len(got), got)
			}
			mustClose(t, s)
		}
	}
}
