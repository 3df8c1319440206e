package node

import (
	"container/heap"
	"context"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// task is a request that goes on later. Each of its methods leads to an answer, and only one of them is called at a time.
type task interface {
	// proceed goes on where checks have passed. It does not block.
	proceed()
	// run reads, and may wait for other nodes until ctx ends.
	run(ctx context.Context)
	// fail answers with an error of the frame.
	fail(code wire.ErrorCode)
	// table is the id of the request's table.
	table() int32
}

// admits reports whether a queue that holds so many tasks of all tables, and so many of one table,
// takes another of that table. A table that fills the queue leaves each other one a small part.
func admits(all, own, bound int) bool { return all < bound || own < bound/32 }

// delays holds requests that a throttle makes wait.
type delays struct {
	clock func() time.Time
	max   int

	mu      sync.Mutex // guards what follows
	waiting delayHeap
	byTable map[int32]int // how many of them each table has
	closed  bool
	changed chan struct{} // of capacity 1: the head of waiting changed
}

// delayed goes on at a time, with an answer if code is set, else where it stopped.
type delayed struct {
	at   time.Time
	task task
	code wire.ErrorCode
}

type delayHeap []delayed

func (h delayHeap) Len() int           { return len(h) }
func (h delayHeap) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h delayHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *delayHeap) Push(x any)        { *h = append(*h, x.(delayed)) }
func (h *delayHeap) Pop() any {
	last := len(*h) - 1
	d := (*h)[last]
	(*h)[last] = delayed{}
	*h = (*h)[:last]
	return d
}

func newDelays(clock func() time.Time, maxWaiting int) *delays {
	return &delays{clock: clock, max: maxWaiting, byTable: map[int32]int{}, changed: make(chan struct{}, 1)}
}

// add makes a request wait. When too many wait already it is answered at once.
func (d *delays) add(t task, wait time.Duration, code wire.ErrorCode) {
	if !d.put(delayed{at: d.clock().Add(wait), task: t, code: code}) {
		t.fail(wire.ErrBusy)
	}
}

func (d *delays) put(x delayed) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || !admits(len(d.waiting), d.byTable[x.task.table()], d.max) {
		return false
	}
	d.byTable[x.task.table()]++
	heap.Push(&d.waiting, x)
	wake.Signal(d.changed)
	return true
}

// Len is the number of requests that wait.
func (d *delays) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.waiting)
}

// step lets go what has waited long enough, and says how long the next one has to wait; ok is false when there is none.
func (d *delays) step() (next time.Duration, ok bool) {
	now := d.clock()
	d.mu.Lock()
	var due []delayed
	for len(d.waiting) > 0 && !d.waiting[0].at.After(now) {
		x := heap.Pop(&d.waiting).(delayed)
		d.byTable[x.task.table()]--
		if d.byTable[x.task.table()] == 0 {
			delete(d.byTable, x.task.table())
		}
		due = append(due, x)
	}
	if len(d.waiting) > 0 {
		next, ok = d.waiting[0].at.Sub(now), true
	}
	d.mu.Unlock()
	for _, x := range due {
		x.resume()
	}
	return next, ok
}

func (x *delayed) resume() {
	if x.code != "" {
		x.task.fail(x.code)
		return
	}
	x.task.proceed()
}

// idleDelay is the pause of run when nothing waits.
const idleDelay = time.Hour

// run lets requests go until ctx ends, then answers the rest.
func (d *delays) run(ctx context.Context) error {
	timer := time.NewTimer(idleDelay)
	defer timer.Stop()
	for {
		next, ok := d.step()
		if !ok {
			next = idleDelay
		}
		timer.Reset(next)
		select {
		case <-ctx.Done():
			d.close()
			return nil
		case <-d.changed:
		case <-timer.C:
		}
	}
}

func (d *delays) close() {
	d.mu.Lock()
	d.closed = true
	left := d.waiting
	d.waiting = nil
	d.mu.Unlock()
	for _, x := range left {
		x.task.fail(wire.ErrInvalidState)
	}
}
