package handover

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// errOtherLink is wrapped by the error of a switchover that is undone together with another link's.
var errOtherLink = errors.New("another link could not be switched")

// rendezvous lets the switchovers of several links wait until all have got as far. A nil one waits for
// nothing.
type rendezvous struct {
	over chan struct{} // closed once err is final

	mu      sync.Mutex // guards what follows
	missing map[string]bool
	err     error
}

func newRendezvous(links []string) *rendezvous {
	r := &rendezvous{over: make(chan struct{}), missing: map[string]bool{}}
	for _, name := range links {
		r.missing[name] = true
	}
	return r
}

// leave stops the wait for one link. With an error it ends the wait of all links, and none may switch.
func (r *rendezvous) leave(link string, err error) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.missing) == 0 { // the rendezvous is over
		return
	}
	delete(r.missing, link)
	if err != nil {
		r.missing, r.err = nil, fmt.Errorf("%w: %s", errOtherLink, link)
	}
	if len(r.missing) == 0 {
		close(r.over)
	}
}

// await returns nil once all links have arrived or left, and an error if one has failed or its context has ended. All
// links get the same answer.
func (r *rendezvous) await(ctx context.Context, link string) error {
	if r == nil {
		return nil
	}
	r.leave(link, nil)
	select {
	case <-r.over:
	case <-ctx.Done():
		r.leave(link, ctx.Err())
	}
	return r.err
}

// The points of a step at which the links of a job wait for each other, only to save work. Nodes then get the changes
// of all tables at once, and no link polls them while another still needs the control plane.
const (
	afterDrainBegins = iota
	afterPromotion
	afterRedirect
	afterSwitchover
	syncPointCount
)

// syncPointTimeout ends the wait for a link that is stuck.
const syncPointTimeout = 2 * time.Second

// syncPoint waits until the job's other links have reached the same point, or for syncPointTimeout.
func (j *Job) syncPoint(ctx context.Context, point int) {
	if j.group != nil {
		ctx, cancel := context.WithTimeout(ctx, syncPointTimeout)
		defer cancel()
		_ = j.group.syncPoints[point].await(ctx, j.Link) // the first to give up releases all
	}
}
