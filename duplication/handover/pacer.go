package handover

import (
	"context"
	"sync"
	"time"
)

// A job for many links ends only when the last one does, so its links need not all poll at once. That
// would take the processors from the work that they wait for.
const (
	// pollersAtOnce poll as often as the job of a single link.
	pollersAtOnce = 4
	// pollPerLink times the number of links is the pause of the others, in case those are stuck.
	pollPerLink = 20 * time.Millisecond
)

// pacer makes the pauses between the polls of one wait. The caller calls done when the wait is over.
type pacer struct {
	clock   Clock
	group   *group // nil if the job waits alone
	hasSlot bool   // it is one of the pollersAtOnce
}

func (j *Job) pacer() *pacer {
	if j.isSimulated() { // the links of a group run one after the other
		return &pacer{clock: j.Clock}
	}
	return &pacer{clock: orReal(nil), group: j.group}
}

// pause waits before the next poll: for every if this link is one of the pollersAtOnce, and otherwise until it becomes
// one, or for a time that grows with the number of links.
func (p *pacer) pause(ctx context.Context, every time.Duration) error {
	if p.group == nil || p.hasSlot {
		return p.clock.Sleep(ctx, every)
	}
	select {
	case p.group.pollers <- struct{}{}:
		p.hasSlot = true
	case <-time.After(max(every, time.Duration(len(p.group.members))*pollPerLink)):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// done ends the wait, and frees the pacer's slot for another link.
func (p *pacer) done() {
	if p.hasSlot {
		<-p.group.pollers
		p.hasSlot = false
	}
}

// checkersAtOnce links of a switchover are checked at a time. No client waits for that, and the requests of all
// links at once could cost a busy node the leadership of its control plane, and so restart the job.
const checkersAtOnce = 4

// gate admits checkersAtOnce links at a time, until it is opened.
type gate struct {
	inside, opened chan struct{}
	open           func()
}

// newGate returns a gate. Unless limited is set, it is open from the start.
func newGate(limited bool) *gate {
	g := &gate{inside: make(chan struct{}, checkersAtOnce), opened: make(chan struct{})}
	g.open = sync.OnceFunc(func() { close(g.opened) })
	if !limited {
		g.open()
	}
	return g
}

// enter waits until the gate has room for another link, or is open. leave may be called more than once.
func (g *gate) enter() (leave func()) {
	select {
	case g.inside <- struct{}{}:
		return sync.OnceFunc(func() { <-g.inside })
	case <-g.opened:
		return func() {}
	}
}
