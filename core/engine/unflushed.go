package engine

import (
	"sync"
	"time"
)

// unflushed tracks the batches that are only in memtables: their size, age and last index, which
// Pebble does not report. It is a short queue of segments, oldest first, and in doubt counts a
// batch as unflushed. It is safe for concurrent use.
type unflushed struct {
	segmentBytes int64       // size at which a segment is full
	total        func(int64) // called with every change of bytes

	mu        sync.Mutex // guards all below
	segments  []segment
	bytes     int64
	sequence  uint64 // number of batches added
	lastIndex uint64 // of the newest batch ever, flushed or not
	sealed    bool   // the newest segment accepts no more batches
}

// segment is a run of batches.
type segment struct {
	sequence uint64 // of its newest batch
	last     uint64 // index of its newest batch
	shared   bool   // an earlier batch has the same index, so that index being durable proves nothing
	bytes    int64
	netRows  int64     // puts minus deletes
	since    time.Time // time of its oldest batch
}

// add accounts for a batch that brought the state to index.
func (u *unflushed) add(index uint64, bytes, netRows int64, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sequence++
	n := len(u.segments)
	if n == 0 || u.sealed || u.segments[n-1].bytes >= u.segmentBytes {
		u.segments = append(u.segments, segment{since: now})
		u.sealed = false
	}
	s := &u.segments[len(u.segments)-1]
	s.shared = index == u.lastIndex
	s.sequence, s.last = u.sequence, index
	s.bytes += bytes
	s.netRows += netRows
	u.lastIndex = index
	u.change(bytes)
}

// seal closes the newest segment when its memtable is rotated, and returns a mark for flushed.
func (u *unflushed) seal() (mark uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sealed = true
	return u.sequence
}

// flushed drops the segments that were added before seal returned mark.
func (u *unflushed) flushed(mark uint64) {
	u.drop(func(s segment) bool { return s.sequence <= mark })
}

// durable drops the segments that must be on disk if the durable position is index.
func (u *unflushed) durable(index uint64) {
	u.drop(func(s segment) bool { return s.last < index || (s.last == index && !s.shared) })
}

func (u *unflushed) drop(done func(segment) bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	n, bytes := 0, int64(0)
	for n < len(u.segments) && done(u.segments[n]) {
		bytes += u.segments[n].bytes
		n++
	}
	u.segments = append(u.segments[:0], u.segments[n:]...)
	u.change(-bytes)
}

func (u *unflushed) change(by int64) {
	u.bytes += by
	if u.total != nil && by != 0 {
		u.total(by)
	}
}

// size returns the unflushed bytes.
func (u *unflushed) size() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.bytes
}

// netRows is the puts minus the deletes that are in memtables only.
func (u *unflushed) netRows() (n int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, s := range u.segments {
		n += s.netRows
	}
	return n
}

// oldest returns when the oldest batch that may be unflushed was added; ok is false if there is
// none.
func (u *unflushed) oldest() (since time.Time, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.segments) == 0 {
		return time.Time{}, false
	}
	return u.segments[0].since, true
}
