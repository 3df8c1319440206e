package engine

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// countingFS counts the bytes that are read from tables.
type countingFS struct {
	vfs.FS
	bytes atomic.Int64
}

func (f *countingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, tableSuffix) {
		return file, err
	}
	return countedFile{file, &f.bytes}, nil
}

type countedFile struct {
	vfs.File
	bytes *atomic.Int64
}

func (f countedFile) ReadAt(p []byte, off int64) (int, error) {
	f.bytes.Add(int64(len(p)))
	return f.File.ReadAt(p, off)
}

func sharedWith(t *testing.T, opts SharedOptions) *Shared {
	shared := NewShared(opts)
	t.Cleanup(func() { must(t, shared.Close()) })
	return shared
}

// readAbsent looks for a key just after each of n rows, and returns the bytes read for each.
func readAbsent(t *testing.T, e *Engine, fs *countingFS, n, stride int) int64 {
	before := fs.bytes.Load()
	for i := range n {
		if _, found, err := e.Get(append(numbered(i*stride), 'x')); found || err != nil {
			t.Fatal(found, err)
		}
	}
	return (fs.bytes.Load() - before) / int64(n)
}

//suite:norace
func TestAbsentKeysReadNoDataBlocks(t *testing.T) {
	fs := &countingFS{FS: vfs.NewMem()}
	e := settledRows(t, 8000, Options{FS: fs})
	if got := readAbsent(t, e, fs, 2000, 4); got > 400 {
		t.Errorf("an absent key on the last level reads %d bytes", got)
	}
	change(t, e, 0, 10, deleteRow)
	for i := range 20 {
		readAbsent(t, e, fs, 1, 1) // keeps the filters in use
		if v, found, err := e.Get(numbered(i)); err != nil || found != (i >= 10) || found && len(v.Data) != 1<<10 {
			t.Errorf("row %d: found %v with %d bytes, %v", i, found, len(v.Data), err)
		}
	}
}

// On a large node the filters do not fit in the cache, and one of them is far larger than a block.
//
//suite:norace
func TestUncachedFiltersAreNotReadForEachKey(t *testing.T) {
	fs := &countingFS{FS: vfs.NewMem()}
	const rows = 100_000 // a filter of 125 KB
	e := mustOpen(t, testDir, Options{FS: fs, Shared: sharedWith(t, SharedOptions{CacheBytes: 1}), DisableAutomaticCompactions: true})
	change(t, e, 0, rows, func(b *Batch, i int) { b.Put(numbered(i), value(1, "")) })
	must(t, e.CompactRange(t.Context(), nil, nil))
	if got := readAbsent(t, e, fs, 1000, rows/1000); got > 3*lookupBytes {
		t.Errorf("an absent key reads %d bytes", got)
	}
}

//suite:norace
func TestMemTableThatIsOnlyReadIsFlushed(t *testing.T) {
	testenv.Slow(t)
	shared := sharedWith(t, SharedOptions{})
	e := mustOpen(t, testDir, Options{Shared: shared, MemTableBytes: 64 << 20})
	flushesAfter := func(reads int) bool {
		for i := range reads {
			_, _, err := e.Get(numbered(i))
			must(t, err)
		}
		return shared.Step()
	}
	if change(t, e, 0, 100, putKiB); flushesAfter(10_000) {
		t.Error("a small memtable was flushed")
	}
	change(t, e, 0, 15_000, putKiB) // memtables start small, and double
	must(t, e.Flush())
	change(t, e, 0, 5000, putKiB)
	for range 10 {
		if change(t, e, 0, 1, putKiB); flushesAfter(1000) {
			t.Fatal("a memtable that is still written was flushed")
		}
	}
	if !flushesAfter(10_000) || shared.UnflushedBytes() != 0 {
		t.Errorf("%d bytes are left in a memtable that is only read", shared.UnflushedBytes())
	}
}
