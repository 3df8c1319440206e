package logstore

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// everyKindOfFile returns a store with tables, a write-ahead file in use, and segments that it no longer needs.
func everyKindOfFile(t *testing.T, fs vfs.FS) *Store {
	s := mustOpen(t, segmented(Options{FS: fs, DisableAutomaticCompactions: true}))
	for range 3 {
		must(t, s.db.Flush())
		appendTo(t, s, 0, 10, 100)
		must(t, s.checkpointAll(0))
	}
	for term := range uint64(6) {
		must(t, write(s, Write{Log: s.Log(replica(0)), HardState: hard(term+1, 1, 30)}))
	}
	return s
}

func contentsOf(t *testing.T, fs vfs.FS) map[string]string {
	all := map[string]string{}
	for _, name := range filesOf(t, fs, "") {
		all[name] = string(readFile(t, fs, name))
	}
	return all
}

// After a scrub, the next start has everything, or a second scrub still reports the damage.
func TestScrubOfEveryFile(t *testing.T) {
	sample := vfs.NewMem()
	mustClose(t, everyKindOfFile(t, sample))
	for name, content := range contentsOf(t, sample) {
		for _, fault := range []string{"flip", "remove", "eio"} {
			var unreadable atomic.Bool
			mem := vfs.NewMem()
			fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
				if op == errorfs.OpRemove && path == name || op == errorfs.OpRename && strings.HasSuffix(path, ".dbtmp") {
					unreadable.Store(false)
				} else if path == name && unreadable.Load() && (op == errorfs.OpFileRead || op == errorfs.OpFileReadAt) {
					return &os.PathError{Op: "read", Path: path, Err: syscall.EIO}
				}
				return nil
			}))
			s := everyKindOfFile(t, fs)
			switch {
			case fault == "remove":
				must(t, mem.Remove(name))
			case fault == "eio":
				unreadable.Store(true)
			case len(content) > 0:
				flip(t, mem, name, int64(min(30, len(content)/2)))
			}
			found, remains := s.Scrub(damage.Unpaced), s.Scrub(damage.Unpaced)
			_ = s.Close()
			if damage.IsTable(name) {
				if !errors.Is(remains, ErrCorrupt) {
					t.Errorf("%s %s: %v", fault, name, remains)
				}
			} else if last, sequence, err := openLast(t, fs); err != nil || remains != nil || last != 30 || sequence != s.Sequence() {
				t.Errorf("%s %s: found %v; remains %v; starts with %d entries: %v", fault, name, found, remains, last, err)
			}
		}
	}
}

func TestOpenLeavesADamagedStoreUnchanged(t *testing.T) {
	mem := vfs.NewMem()
	mustClose(t, everyKindOfFile(t, mem))
	refused := 0
	for name, content := range contentsOf(t, mem) {
		for _, at := range []int{-2, -1, 30, len(content) / 2, len(content) - 1} {
			fs := cloneFS(t, mem)
			switch {
			case at == -2:
				f, _ := fs.Create(name)
				_, err := f.Write([]byte(content[:len(content)/2]))
				must(t, errors.Join(err, f.Close()))
			case at == -1:
				must(t, fs.Remove(name))
			case at < len(content):
				flip(t, fs, name, int64(at))
			}
			before := contentsOf(t, fs)
			if s, err := Open("log", Options{FS: fs, DisableAutomaticCompactions: true}); err == nil {
				if _ = s.Close(); slices.ContainsFunc(filesOf(t, mem, damage.TableSuffix), func(table string) bool {
					return contentsOf(t, fs)[table] != before[table]
				}) {
					t.Errorf("%s at %d: a table is gone", name, at)
				}
			} else if refused++; !maps.Equal(before, contentsOf(t, fs)) {
				t.Errorf("%s at %d: files have changed: %v", name, at, err)
			}
		}
	}
	if refused < 10 {
		t.Errorf("only %d starts were refused", refused)
	}
}

func TestScrubBesideWritesFindsNothing(t *testing.T) {
	for _, opts := range []Options{{MemTableBytes: 64 << 10}, segmented(Options{MemTableBytes: 64 << 10})} {
		s, err := Open(t.TempDir(), opts)
		must(t, err)
		var done atomic.Bool
		var scrubbing sync.WaitGroup
		scrubbing.Go(func() {
			for !done.Load() {
				if err := s.Scrub(damage.Unpaced); err != nil {
					t.Error(err)
				}
			}
		})
		appendTo(t, s, 0, 100, 2000)
		done.Store(true)
		scrubbing.Wait()
		mustClose(t, s)
	}
}
