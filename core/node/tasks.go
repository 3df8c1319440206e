package node

import (
	"container/heap"
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/wake"
)

// task is a request that goes on later. Each of its methods leads to an answer, and only one of them is called at a time.
type task interface {
	// proceed goes on where checks have passed. It does not block.
	proceed()
	// run reads, and may wait for other nodes until ctx ends.
	run(ctx context.Context)
	// fail answers with an error of the frame.
	fail(code wire.ErrorCode)
}

// pool runs tasks on a bounded number of goroutines, from a bounded queue.
type pool struct {
	workers int
	max     int           // tasks in the queue
	timeout time.Duration // of one task

	mu     sync.Mutex // guards what follows
	queue  []task     // head of it at index 0 after compaction, see take
	head   int
	closed bool
	filled sync.Cond // queue is not empty any more, or closed was set
}

func newPool(workers, maxQueued int, timeout time.Duration) *pool {
	p := &pool{workers: workers, max: maxQueued, timeout: timeout}
	p.filled.L = &p.mu
	return p
}

// submit queues a task, or answers it when the queue is full.
func (p *pool) submit(t task) {
	if code := p.put(t); code != wire.ErrOK {
		t.fail(code)
	}
}

func (p *pool) put(t task) wire.ErrorCode {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		return wire.ErrInvalidState
	case len(p.queue)-p.head >= p.max:
		return wire.ErrBusy
	}
	p.queue = append(p.queue, t)
	p.filled.Signal()
	return wire.ErrOK
}

// take waits for a task; nil when the pool was closed.
func (p *pool) take() task {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) == p.head && !p.closed {
		p.filled.Wait()
	}
	return p.pop()
}

// pop takes the oldest task, nil if there is none; the caller holds mu.
func (p *pool) pop() task {
	if len(p.queue) == p.head {
		return nil
	}
	t := p.queue[p.head]
	p.queue[p.head] = nil
	p.head++
	if p.head == len(p.queue) {
		p.queue, p.head = p.queue[:0], 0
	} else if p.head > 1024 && p.head > len(p.queue)/2 {
		p.queue = append(p.queue[:0], p.queue[p.head:]...)
		p.head = 0
	}
	return t
}

// Len is the number of tasks in the queue.
func (p *pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) - p.head
}

// step runs one task, if there is one.
func (p *pool) step(ctx context.Context) bool {
	p.mu.Lock()
	t := p.pop()
	p.mu.Unlock()
	if t == nil {
		return false
	}
	p.do(ctx, t)
	return true
}

func (p *pool) do(ctx context.Context, t task) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	t.run(ctx)
}

// run works until ctx ends, then answers what is left.
func (p *pool) run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, p.close)
	defer stop()
	var g errgroup.Group
	for range p.workers {
		g.Go(func() error {
			for t := p.take(); t != nil; t = p.take() {
				p.do(ctx, t)
			}
			return nil
		})
	}
	return g.Wait()
}

// close lets nothing in any more. Tasks that no worker takes are answered.
func (p *pool) close() {
	p.mu.Lock()
	p.closed = true
	left := p.queue[p.head:]
	p.queue, p.head = nil, 0
	p.filled.Broadcast()
	p.mu.Unlock()
	for _, t := range left {
		t.fail(wire.ErrInvalidState)
	}
}

// delays holds requests that a throttle makes wait.
type delays struct {
	clock func() time.Time
	max   int

	mu      sync.Mutex // guards what follows
	waiting delayHeap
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
	return &delays{clock: clock, max: maxWaiting, changed: make(chan struct{}, 1)}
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
	if d.closed || len(d.waiting) >= d.max {
		return false
	}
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
		due = append(due, heap.Pop(&d.waiting).(delayed))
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
