package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// maxTurn is how long writes wait for a client that does not use its turn.
const maxTurn = 500 * time.Millisecond

// turns lets a swap that has lost a race write next (N11). The answer to a lost swap waits until the
// write that has won is committed, and on a busy key others have followed by then. Only progress
// depends on turns, not correctness. The zero value has none.
type turns struct {
	count atomic.Int32 // len(byKey), which spares other writes the mutex

	mu    sync.Mutex // guards byKey and its values
	byKey map[string]*turn
}

// turn is the queue of one hash key. The limits of the connections bound it.
type turn struct {
	holder   int64       // the ticket that is awaited, or 0
	timer    *time.Timer // calls pass
	waiting  []func()
	draining bool
}

// await queues propose if a hash key has a turn. The turn's holder goes first, and ends it: used is
// set before its propose is called.
func (t *turns) await(hashKey []byte, ticket int64, used *bool, propose func()) (queued bool) {
	if t.count.Load() == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch u := t.byKey[string(hashKey)]; {
	case u == nil:
		return false
	case ticket != 0 && ticket == u.holder:
		*used = true
		u.waiting = slices.Insert(u.waiting, 0, propose)
		u.timer.Reset(0)
	default:
		u.waiting = append(u.waiting, propose)
	}
	return true
}

// give makes the writes to a hash key wait for a ticket, unless they wait for another.
func (t *turns) give(hashKey []byte, ticket int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := string(hashKey)
	switch u := t.byKey[key]; {
	case u == nil:
		if t.byKey == nil {
			t.byKey = map[string]*turn{}
		}
		u = &turn{holder: ticket}
		u.timer = time.AfterFunc(maxTurn, func() { t.pass(key, u) })
		t.byKey[key] = u
		t.count.Add(1)
	case u.holder == 0:
		u.holder = ticket
		u.timer.Reset(maxTurn)
	}
}

// pass proposes the waiting writes in order, until one of them gets the turn.
func (t *turns) pass(key string, u *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u.holder = 0; u.draining {
		return
	}
	u.draining = true
	for u.holder == 0 && len(u.waiting) > 0 {
		propose := u.waiting[0]
		u.waiting[0], u.waiting = nil, u.waiting[1:]
		t.mu.Unlock()
		propose()
		t.mu.Lock()
	}
	if u.draining = false; u.holder == 0 && t.byKey[key] == u {
		delete(t.byKey, key)
		t.count.Add(-1)
	}
}
