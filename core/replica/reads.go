package replica

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"go.etcd.io/raft/v3"
)

// readIndexes are the reads that wait for a quorum to confirm the leader.
type readIndexes struct {
	mu      sync.Mutex // guards all; may be taken with Group.mu held
	waiting []readWaiter
	asked   map[uint64][]readWaiter
	seq     uint64
	known   []readWaiter // have their read index, and wait for it to be applied
}

type readWaiter struct {
	done     func(error)
	leads    bool // asks only whether this member still leads
	index    uint64
	deadline int64
}

// maxReadWaiters bounds the reads of a group that wait for the next ReadIndex request.
const maxReadWaiters = 8192

// add queues a read. closed is checked under the lock: a group sets it before its last call of fail.
func (r *readIndexes) add(w readWaiter, closed func() bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case closed():
		return ErrClosed
	case len(r.waiting) >= maxReadWaiters:
		return ErrBusy
	}
	r.waiting = append(r.waiting, w)
	return nil
}

// ask puts all waiting reads into one request to the quorum. It returns its number, or 0 if none wait.
func (r *readIndexes) ask() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) == 0 {
		return 0
	}
	if r.asked == nil {
		r.asked = map[uint64][]readWaiter{}
	}
	r.seq++
	r.asked[r.seq], r.waiting = r.waiting, nil
	return r.seq
}

func (r *readIndexes) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := len(r.waiting) + len(r.known)
	for _, asked := range r.asked {
		n += len(asked)
	}
	return n
}

// confirmed records the read indexes that raft has confirmed.
func (r *readIndexes) confirmed(states []raft.ReadState, applied func() uint64) {
	if len(states) == 0 {
		return
	}
	r.mu.Lock()
	for _, st := range states {
		if len(st.RequestCtx) != 8 {
			continue
		}
		seq := be64(st.RequestCtx)
		for _, w := range r.asked[seq] {
			if !w.leads {
				w.index = st.Index
			}
			r.known = append(r.known, w)
		}
		delete(r.asked, seq)
	}
	r.mu.Unlock()
	r.applied(applied())
}

// applied completes the reads whose index is applied. Their callbacks only signal a waiter.
func (r *readIndexes) applied(index uint64) {
	r.mu.Lock()
	if len(r.known) == 0 {
		r.mu.Unlock()
		return
	}
	var ready []readWaiter
	r.known = slices.DeleteFunc(r.known, func(w readWaiter) bool {
		if w.index <= index {
			ready = append(ready, w)
		}
		return w.index <= index
	})
	r.mu.Unlock()
	for _, w := range ready {
		w.done(nil)
	}
}

func (r *readIndexes) fail(err error) {
	r.mu.Lock()
	all := slices.Concat(r.waiting, r.known)
	for _, seq := range slices.Sorted(maps.Keys(r.asked)) {
		all = append(all, r.asked[seq]...)
	}
	r.waiting = nil
	r.known = nil
	r.asked = nil
	r.mu.Unlock()
	for _, w := range all {
		w.done(err)
	}
}

// expire fails the reads whose deadline has passed with ErrNoLease.
func (r *readIndexes) expire(now int64) {
	r.mu.Lock()
	var late []readWaiter
	drop := func(w readWaiter) bool {
		if now >= w.deadline {
			late = append(late, w)
			return true
		}
		return false
	}
	r.waiting = slices.DeleteFunc(r.waiting, drop)
	r.known = slices.DeleteFunc(r.known, drop)
	for _, seq := range slices.Sorted(maps.Keys(r.asked)) {
		if ws := slices.DeleteFunc(r.asked[seq], drop); len(ws) == 0 {
			delete(r.asked, seq)
		} else {
			r.asked[seq] = ws
		}
	}
	r.mu.Unlock()
	for _, w := range late {
		w.done(ErrNoLease)
	}
}

func readIndexContext(seq uint64) []byte { return binary.BigEndian.AppendUint64(nil, seq) }
