package logstore

import (
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
)

func TestTrimFreesReusableFiles(t *testing.T) {
	const memTableBytes = 1 << 20
	dir, opts := t.TempDir(), Options{FS: vfs.Default, MemTableBytes: memTableBytes}
	s, err := Open(dir, opts)
	must(t, err)
	next := uint64(1)
	fill := func() {
		for range 40 {
			must(t, write(s, Write{Log: s.Log(replica(1)), Entries: run(next, 100, 1, 1000), HardState: hard(1, 1, next+99), Sync: true}))
			next += 100
		}
	}
	walBytes := func() (sum int64) {
		names, err := filepath.Glob(filepath.Join(dir, "*.log"))
		must(t, err)
		for _, name := range names {
			info, err := vfs.Default.Stat(name)
			must(t, err)
			sum += info.Size()
		}
		return sum
	}
	fill()
	must(t, s.db.Flush())
	before := walBytes()
	must(t, s.Trim())
	must(t, s.Trim()) // the first has reused a file
	if after := walBytes(); before < memTableBytes || after > before/2 {
		t.Errorf("write-ahead files went from %d to %d bytes", before, after)
	}
	fill()
	mustClose(t, s)
	s, err = Open(dir, opts)
	must(t, err)
	defer mustClose(t, s)
	if last, err := s.Log(replica(1)).LastIndex(); err != nil || last != next-1 {
		t.Errorf("the log ends at %d, want %d: %v", last, next-1, err)
	}
}
