package engine

import (
	"io"
	"sync/atomic"

	"github.com/cockroachdb/pebble"
)

// lookups chooses how an engine finds a single row. It is safe for concurrent use.
//
// Pebble's Get ignores the bloom filters of the last level, which holds most rows, so an absent key
// costs a data block. An iterator can use them, but is slower for a key that exists, and a filter
// that is not cached is as large as hundreds of blocks. The iterator is therefore used only while
// many keys are absent, and only as far as the filters that it reads are paid for by earlier lookups.
type lookups struct {
	absent    atomic.Int32 // rises with absent keys and falls with present ones; 0 to about absentMax
	debt      atomic.Int64 // bytes that filtered lookups read from disk and that are not yet paid for
	unchanged atomic.Int64 // lookups since the last commit
}

const (
	// absentWeight makes the score rise once more than a quarter of the keys are absent.
	absentWeight = 3
	absentMax    = 128
	// lookupBytes is what an unfiltered lookup may read: an index block and a data block.
	lookupBytes = 8 << 10
)

// get is pebble.Reader.Get.
func (l *lookups) get(r pebble.Reader, key []byte) (value []byte, closer io.Closer, err error) {
	if l.absent.Load() >= absentMax/2 && l.debt.Load() <= 0 {
		value, closer, err = l.getFiltered(r, key)
	} else {
		value, closer, err = r.Get(key)
	}
	l.note(closer != nil)
	l.unchanged.Add(1)
	return value, closer, err
}

// note records the result of a lookup. It writes no shared memory while all keys are found.
func (l *lookups) note(found bool) {
	switch score := l.absent.Load(); {
	case found && score > 0:
		l.absent.Add(-1)
	case !found && score < absentMax:
		l.absent.Add(absentWeight)
	}
	if l.debt.Load() > 0 {
		l.debt.Add(-lookupBytes)
	}
}

func (l *lookups) getFiltered(r pebble.Reader, key []byte) (value []byte, _ io.Closer, err error) {
	it, err := r.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return nil, nil, err
	}
	found := it.SeekPrefixGE(key)
	if found {
		value = it.Value()
	}
	stats := it.Stats().InternalStats
	if read := int64(stats.BlockBytes-stats.BlockBytesInCache) - int64(len(value)); read > lookupBytes {
		l.debt.Add(read)
	}
	if found && it.Error() == nil {
		return value, it, nil
	}
	if err := it.Close(); err != nil {
		return nil, nil, err
	}
	return nil, nil, pebble.ErrNotFound
}

// onlyRead reports whether a memtable has been searched so often since its last change that a flush
// costs less. It has no bloom filter, and searching a large one misses the processor's caches at
// every step.
func (l *lookups) onlyRead(memTableBytes int64) bool {
	const largeBytes, flushedPerLookup = 4 << 20, 1 << 10
	return memTableBytes >= largeBytes && l.unchanged.Load()*flushedPerLookup >= memTableBytes
}

// wholeKeys is the bytewise comparer with each key as its own prefix, which SeekPrefixGE requires.
// Bloom filters have the same contents as without a prefix.
var wholeKeys = func() *pebble.Comparer {
	c := *pebble.DefaultComparer
	c.Split = func(key []byte) int { return len(key) }
	return &c
}()
