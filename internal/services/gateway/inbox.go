package gateway

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
)

// Bounds of input that is read but not parsed. At any of them reading stops, and TCP slows the
// client down. An empty inbox always accepts one chunk.
const (
	chunkBytes         = 16 << 10
	maxInboxBytes      = 64 << 20
	maxAllInboxesBytes = 256 << 20
	// chunkOverheadBytes is charged for each chunk, so that tiny ones cannot exceed the bounds.
	chunkOverheadBytes = 64
)

// inbox reads ahead of a session. Many clients send a whole pipeline before they read any reply, and
// would deadlock with a server that stops reading while its replies wait. Buffering the commands,
// unlike buffering their replies, takes no more memory than the client has sent.
type inbox struct {
	total *atomic.Int64 // bytes in all inboxes

	mu        sync.Mutex // guards what follows
	changed   sync.Cond
	chunks    [][]byte
	bytes     int
	readAhead bool // more than one chunk may wait
	ended     bool // no more chunks are added
}

func newInbox(total *atomic.Int64) *inbox {
	in := &inbox{total: total}
	in.changed.L = &in.mu
	return in
}

// fill reads until r fails. After discard it drops what it reads.
func (in *inbox) fill(r io.Reader) {
	buf := make([]byte, chunkBytes)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			in.add(buf[:n])
		}
		if err != nil {
			in.update(func() { in.ended = true })
			return
		}
	}
}

func (in *inbox) add(chunk []byte) {
	in.update(func() {
		for in.full() {
			in.changed.Wait()
		}
		if !in.ended {
			in.chunks = append(in.chunks, bytes.Clone(chunk))
			in.charge(len(chunk) + chunkOverheadBytes)
		}
	})
}

func (in *inbox) full() bool {
	return len(in.chunks) > 0 && (!in.readAhead || in.bytes >= maxInboxBytes || in.total.Load() >= maxAllInboxesBytes)
}

// take returns the next chunk, or nil if there is none. With wait, nil means the end of the input.
func (in *inbox) take(wait bool) (chunk []byte) {
	in.update(func() {
		for wait && len(in.chunks) == 0 && !in.ended {
			in.changed.Wait()
		}
		if len(in.chunks) > 0 {
			chunk, in.chunks[0] = in.chunks[0], nil
			in.chunks = in.chunks[1:]
			in.charge(-len(chunk) - chunkOverheadBytes)
		}
	})
	return chunk
}

// trust lets the inbox read ahead, which a client must first authenticate for.
func (in *inbox) trust() { in.update(func() { in.readAhead = true }) }

// discard drops the waiting input and all that follows.
func (in *inbox) discard() {
	in.update(func() {
		in.chunks, in.ended = nil, true
		in.charge(-in.bytes)
	})
}

func (in *inbox) charge(n int) {
	in.bytes += n
	in.total.Add(int64(n))
}

// update runs change under the lock, and wakes the other goroutine.
func (in *inbox) update(change func()) {
	in.mu.Lock()
	change()
	in.mu.Unlock()
	in.changed.Broadcast()
}
