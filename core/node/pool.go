package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// pool runs tasks from bounded queues, fairly between tables (N10). Up to workers tasks run in any
// case. Beyond that a table still gets its even share of them, so it never waits for another's.
type pool struct {
	workers int
	extra   int // further workers, while widened says so
	widened func() bool
	max     int           // tasks in the queues
	timeout time.Duration // of one task

	mu              sync.Mutex // guards what follows
	lanes           []*lane    // of the tables that have tasks
	queued, running int
	closed          bool
	startable       sync.Cond // a task may have become startable, or closed was set
}

// lane holds the tasks of one table.
type lane struct {
	table   int32
	queue   []task
	running int
}

// spareWorkers run the shares beyond pool.workers. They suffice for about twenty flooding tables.
const spareWorkers = 24

func newPool(workers, maxQueued int, timeout time.Duration) *pool {
	p := &pool{workers: workers, max: maxQueued, timeout: timeout}
	p.startable.L = &p.mu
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
	i := slices.IndexFunc(p.lanes, func(l *lane) bool { return l.table == t.table() })
	own := 0
	if i >= 0 {
		own = len(p.lanes[i].queue)
	}
	switch {
	case p.closed:
		return wire.ErrInvalidState
	case !admits(p.queued, own, p.max):
		return wire.ErrBusy
	case i < 0:
		i, p.lanes = len(p.lanes), append(p.lanes, &lane{table: t.table()})
	}
	l := p.lanes[i]
	l.queue = append(l.queue, t)
	p.queued++
	if p.mayStart(l) {
		p.startable.Signal()
	}
	return wire.ErrOK
}

// mayStart is called with mu held.
func (p *pool) mayStart(l *lane) bool {
	return len(l.queue) > 0 && (p.running < p.workers || l.running < max(1, p.workers/len(p.lanes)) ||
		p.running < p.workers+p.extra && p.widened())
}

// pop starts a task of the table that runs the fewest, nil if none may start. The caller holds mu.
func (p *pool) pop() (task, *lane) {
	best := -1
	for i, l := range p.lanes {
		if p.mayStart(l) && (best < 0 || l.running < p.lanes[best].running) {
			best = i
		}
	}
	if best < 0 {
		return nil, nil
	}
	l := p.lanes[best]
	p.lanes = append(slices.Delete(p.lanes, best, best+1), l) // equal tables take turns
	t := l.queue[0]
	l.queue[0], l.queue = nil, l.queue[1:]
	l.running++
	p.queued, p.running = p.queued-1, p.running+1
	return t, l
}

// take waits for a task; nil when the pool was closed.
func (p *pool) take() (task, *lane) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		t, l := p.pop()
		if t == nil && !p.closed {
			p.startable.Wait()
			continue
		}
		if slices.ContainsFunc(p.lanes, p.mayStart) { // the shares have grown
			p.startable.Signal()
		}
		return t, l
	}
}

// Len is the number of tasks in the queues.
func (p *pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queued
}

// step runs one task, if there is one.
func (p *pool) step(ctx context.Context) bool {
	p.mu.Lock()
	t, l := p.pop()
	p.mu.Unlock()
	if t != nil {
		p.do(ctx, t, l)
	}
	return t != nil
}

func (p *pool) do(ctx context.Context, t task, l *lane) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	t.run(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	l.running--
	p.running--
	if l.running == 0 && len(l.queue) == 0 {
		p.lanes = slices.DeleteFunc(p.lanes, func(other *lane) bool { return other == l })
	}
}

// run works until ctx ends, then answers what is left.
func (p *pool) run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, p.close)
	defer stop()
	var workers sync.WaitGroup
	for range p.workers + p.extra + spareWorkers {
		workers.Go(func() {
			for t, l := p.take(); t != nil; t, l = p.take() {
				p.do(ctx, t, l)
			}
		})
	}
	workers.Wait()
	return nil
}

// close lets nothing in any more. Tasks that no worker has taken are answered.
func (p *pool) close() {
	p.mu.Lock()
	var left []task
	for _, l := range p.lanes {
		left, l.queue = append(left, l.queue...), nil
	}
	p.closed, p.queued = true, 0
	p.startable.Broadcast()
	p.mu.Unlock()
	for _, t := range left {
		t.fail(wire.ErrInvalidState)
	}
}
