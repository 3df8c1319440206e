package logstore

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Position identifies an entry of a log.
type Position struct {
	Index uint64
	Term  uint64
}

// Write is one change of one log. From Append on, the store owns the data that it points to,
// because recent entries stay in memory.
type Write struct {
	Log       *Log
	HardState *raftpb.HardState // nil = unchanged
	Entries   []*raftpb.Entry   // contiguous; they replace the log from their first index on
	Reset     *Position         // first drop all entries, and restart the log after this position
	// Sync delays Done until the write is durable. A change of term or vote is always synced.
	Sync bool
	// Done, if not nil, is called exactly once. An error means that no part of the write was done,
	// or after a failed sync that the outcome is unknown. Done runs on the goroutine that steps the
	// store, in the order of Append, except that an immediate rejection (ErrBusy, ErrClosed, a
	// stopped store) calls it before Append returns. It must not block, nor call any method of the
	// store but Append and Truncate.
	Done func(error)
}

type opKind uint8

const (
	opWrite opKind = iota
	opTruncate
	opRemove
	opEvict
)

// op is a queued change.
type op struct {
	Write
	kind  opKind
	index uint64 // of opTruncate and opEvict
	bytes int64  // approximate size in a batch

	// Set by plan.
	err   error     // the op was rejected
	sync  bool      // must be on disk before Done
	batch bool      // needs a batch now; otherwise its state records can wait for one
	drop  [2]uint64 // entries [from, to) are deleted
}

func (o *op) done(err error) {
	if o.Done != nil {
		o.Done(err)
	}
}

// opOverheadBytes is the fixed cost of an op in the queue, and about the size of its state records.
const opOverheadBytes = 128

func (w *Write) bytes() int64 {
	n := int64(opOverheadBytes)
	for _, e := range w.Entries {
		n += int64(storedBytes(e)) + 8
	}
	return n
}

// queue holds the ops that wait for Step. Guarded by the store's mu.
type queue struct {
	ops   []op
	bytes int64
}

func (q *queue) push(o op) {
	q.ops = append(q.ops, o)
	q.bytes += o.bytes
}

// take removes and returns the first ops, up to limit bytes but at least one. It reuses spare.
func (q *queue) take(spare []op, limit int64) []op {
	if q.bytes <= limit {
		ops := q.ops
		q.ops, q.bytes = spare[:0], 0
		return ops
	}
	n, bytes := 0, int64(0)
	for n < len(q.ops) {
		size := q.ops[n].bytes
		if n > 0 && bytes+size > limit {
			break
		}
		n, bytes = n+1, bytes+size
	}
	ops := append(spare[:0], q.ops[:n]...)
	rest := copy(q.ops, q.ops[n:])
	clear(q.ops[rest:])
	q.ops, q.bytes = q.ops[:rest], q.bytes-bytes
	return ops
}

// Append queues a write. It does not wait for the disk.
func (s *Store) Append(w Write) {
	o := op{Write: w}
	if err := s.enqueue(o); err != nil {
		o.done(err)
	}
}

// TryAppend is like Append, but if the queue is full it returns false and does not call Done. The
// caller must then retry the write before any later one for the same log.
func (s *Store) TryAppend(w Write) bool {
	o := op{Write: w}
	err := s.enqueue(o)
	if errors.Is(err, ErrBusy) {
		return false
	}
	if err != nil {
		o.done(err)
	}
	return true
}

// Truncate queues the removal of the entries up to and including index, but not beyond the commit
// index. It is not synced: if a crash undoes it, the caller truncates again.
func (s *Store) Truncate(log *Log, index uint64) {
	// enqueue fails only if the store is closed or stopped, and no caller waits for the result.
	_ = s.enqueue(op{Write: Write{Log: log}, kind: opTruncate, index: index})
}

// Evict queues the removal from memory of the entries up to and including index. They stay readable.
func (s *Store) Evict(log *Log, index uint64) {
	_ = s.enqueue(op{Write: Write{Log: log}, kind: opEvict, index: index}) // as in Truncate
}

// Remove durably deletes all records of a replica, after its queued writes.
//
// Remove steps the store itself, so the Done callbacks of other writes may run on this goroutine.
// The caller must not hold a lock that they take.
func (s *Store) Remove(id keys.ReplicaID) error {
	s.mu.Lock()
	l := s.logs[id]
	s.mu.Unlock()
	if l == nil {
		return nil
	}
	done := make(chan error, 1)
	err := s.enqueue(op{Write: Write{Log: l, Done: func(err error) { done <- err }}, kind: opRemove})
	if err == nil {
		err = s.stepUntil(done)
	}
	if err != nil {
		return fmt.Errorf("remove log of %s: %w", id, err)
	}
	return nil
}

// stepUntil steps the store until done has a result. Another goroutine may be stepping it as well.
func (s *Store) stepUntil(done <-chan error) error {
	for {
		select {
		case err := <-done:
			return err
		default:
		}
		if !s.Step() {
			return <-done
		}
	}
}

func (s *Store) enqueue(o op) error {
	o.bytes = o.Write.bytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return ErrClosed
	case s.Err() != nil:
		return s.Err()
	case o.kind == opWrite && len(s.queue.ops) > 0 && s.queue.bytes+o.bytes > s.opts.QueueBytes:
		s.counts.busy.Add(1)
		return ErrBusy
	}
	s.queue.push(o)
	if len(s.queue.ops) == 1 {
		s.signal()
	}
	return nil
}
