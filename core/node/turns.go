package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// maxTurn is how long writes wait for a client that does not use its turn.
const maxTurn = 500 * time.Millisecond

// maxQueueWait sheds the writes that have queued behind a hanging read.
const maxQueueWait = 10 * time.Second

// turns queues the writes to a hash key, in order, for two reasons. One is a write that waits for the disk (N12).
// The other lets a swap that has lost a race write next (N11): its answer waits until the write that has won
// is committed, and on a busy key others have followed by then. The zero value has no queues.
type turns struct {
	count atomic.Int32 // len(byKey), which spares other writes the mutex

	mu    sync.Mutex // guards byKey and its values
	byKey map[string]*turn
}

// turn is the queue of one hash key. The limits of the connections bound it.
type turn struct {
	of       *turns
	key      string
	holder   int64       // the ticket that is awaited, or 0
	timer    *time.Timer // calls pass; nil until there is a holder
	waiting  []*waiter
	draining bool
}

// waiter is a write in a queue.
type waiter struct {
	propose func()
	ticket  int64
	// hadTurn keeps a write from getting two turns in a row, which would starve the others.
	hadTurn bool
	reading bool // a worker fetches its row, and then calls ready; guarded by turns.mu
}

// await queues w if its hash key has a queue.
func (t *turns) await(hashKey []byte, w *waiter) (queued bool) {
	if t.count.Load() == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.byKey[string(hashKey)]
	if u != nil {
		u.join(w)
	}
	return u != nil
}

// handOver queues w, and has a worker start its read at once. It does nothing if all workers are busy.
func (t *turns) handOver(hashKey []byte, w *waiter, workers *diskReads, read diskTask) (queued bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.reading = workers.offer(read); w.reading {
		t.open(hashKey).join(w)
	}
	return w.reading
}

// ready ends the read that handOver has started.
func (t *turns) ready(hashKey []byte, w *waiter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.reading = false
	t.byKey[string(hashKey)].drain()
}

// open returns the queue of a hash key, which it creates if there is none. The caller holds mu.
func (t *turns) open(hashKey []byte) *turn {
	u := t.byKey[string(hashKey)]
	if u == nil {
		if t.byKey == nil {
			t.byKey = map[string]*turn{}
		}
		u = &turn{of: t, key: string(hashKey)}
		t.byKey[u.key] = u
		t.count.Add(1)
	}
	return u
}

// join appends w. The turn's holder goes first instead, and ends the turn. The caller holds mu.
func (u *turn) join(w *waiter) {
	if w.hadTurn = w.ticket != 0 && w.ticket == u.holder; !w.hadTurn {
		u.waiting = append(u.waiting, w)
		return
	}
	u.waiting = slices.Insert(u.waiting, 0, w)
	u.timer.Reset(0)
}

// give makes the writes to a hash key wait for a ticket, unless they wait for another.
func (t *turns) give(hashKey []byte, ticket int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.open(hashKey)
	if u.holder != 0 {
		return
	}
	u.holder = ticket
	if u.timer == nil {
		u.timer = time.AfterFunc(maxTurn, u.pass)
	} else {
		u.timer.Reset(maxTurn)
	}
}

// pass ends the wait for the holder.
func (u *turn) pass() {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	u.holder = 0
	u.drain()
}

// drain proposes the waiting writes in order, until one of them gets the turn or still reads. The caller holds mu.
func (u *turn) drain() {
	if u.draining {
		return
	}
	t := u.of
	u.draining = true
	for u.holder == 0 && len(u.waiting) > 0 && !u.waiting[0].reading {
		propose := u.waiting[0].propose
		u.waiting[0], u.waiting = nil, u.waiting[1:]
		t.mu.Unlock()
		propose()
		t.mu.Lock()
	}
	u.draining = false
	if u.holder == 0 && len(u.waiting) == 0 && t.byKey[u.key] == u {
		delete(t.byKey, u.key)
		t.count.Add(-1)
	}
}
