package handover

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// sharedNetwork lets the jobs of many links share the requests that are the same for all. Each would
// otherwise list every link and job, which takes quadratic time.
type sharedNetwork struct {
	Network
	answers singleflight.Group

	mu       sync.Mutex // guards controls
	controls map[uint8]*sharedControl
}

func withSharedRequests(n Network) Network {
	return &sharedNetwork{Network: n, controls: map[uint8]*sharedControl{}}
}

// Answers lets concurrent callers share one probe of a cluster.
func (n *sharedNetwork) Answers(ctx context.Context, cluster admin.Remote) bool {
	answers, _, _ := n.answers.Do(cluster.Name, func() (any, error) { return n.Network.Answers(ctx, cluster), nil })
	return answers.(bool)
}

func (n *sharedNetwork) Control(cluster admin.Remote) Control {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.controls[cluster.ID] == nil {
		n.controls[cluster.ID] = &sharedControl{Control: n.Network.Control(cluster)}
	}
	return n.controls[cluster.ID]
}

// sharedControl is a Control whose concurrent list requests are batched.
type sharedControl struct {
	Control
	links   batch[admin.Link]
	remotes batch[admin.Remote]
	jobs    batch[admin.Job]
}

func (c *sharedControl) Links(ctx context.Context) ([]admin.Link, error) {
	return c.links.get(ctx, c.Control.Links)
}

func (c *sharedControl) Remotes(ctx context.Context) ([]admin.Remote, error) {
	return c.remotes.get(ctx, c.Control.Remotes)
}

func (c *sharedControl) Jobs(ctx context.Context) ([]admin.Job, error) {
	return c.jobs.get(ctx, c.Control.Jobs)
}

// AcceptClock implements ClockAccepter, which the embedded interface would hide.
func (c *sharedControl) AcceptClock(ctx context.Context, link string, q admin.AcceptClock) error {
	if control, ok := c.Control.(ClockAccepter); ok {
		return control.AcceptClock(ctx, link, q)
	}
	return refusef("the cluster cannot accept timestamps that are ahead of its clock")
}

// batch answers concurrent callers with one request. The request begins after each of their calls, so no caller gets an
// older answer than its own request would have.
type batch[T any] struct {
	begun atomic.Int64 // requests so far

	mu   sync.Mutex // held during a request; guards its result
	list []T
	err  error
}

func (b *batch[T]) get(ctx context.Context, request func(context.Context) ([]T, error)) ([]T, error) {
	before := b.begun.Load()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.begun.Load() == before { // else a request has begun since this call, and its result serves
		b.begun.Add(1)
		b.list, b.err = request(ctx)
	}
	return slices.Clone(b.list), b.err
}
