package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// refreshGap is the minimum interval between the starts of two route queries for one table.
	refreshGap = 100 * time.Millisecond
	// refreshTimeout limits one route query.
	refreshTimeout = 5 * time.Second
	// refreshPatience is how long an operation waits for a query before it retries with the old
	// route: the meta servers may be down while the data nodes work.
	refreshPatience = 500 * time.Millisecond
)

// route maps a table's partitions to their replicas. It is immutable once published.
type route struct {
	table     int32     // id
	leaders   []*node   // by partition, nil where no leader is known
	followers [][]*node // by partition
	asked     time.Time // when the query began

	answer *wire.QueryCfgResponse
	site   siteID    // whose nodes these are
	from   *siteView // which was asked, if the table follows sites
	// noWriter says why the route has no leaders, if no site can be used.
	noWriter error
	denied   *Error // set if that is because the writer refuses the credentials
}

func (r *route) count() int32 { return int32(len(r.leaders)) }

// of returns the partition of a row's hash.
func (r *route) of(hash uint64) int32 { return keys.PartitionOf(hash, r.count()) }

// newRoute builds a route from a meta server's response. nodeAt returns the node for an address.
func newRoute(resp *wire.QueryCfgResponse, nodeAt func(addr string) *node) (*route, error) {
	if resp.PartitionCount < 1 || int(resp.PartitionCount) != len(resp.Partitions) {
		return nil, fmt.Errorf("the route lists %d of the table's %d partitions", len(resp.Partitions), resp.PartitionCount)
	}
	r := &route{table: resp.AppID, leaders: make([]*node, resp.PartitionCount), answer: resp, site: servedBy(resp.Site)}
	r.followers = make([][]*node, resp.PartitionCount)
	unborn := make([]bool, resp.PartitionCount)
	for i := range resp.Partitions {
		p := &resp.Partitions[i]
		at := p.PID.Index
		if at < 0 || at >= r.count() {
			return nil, fmt.Errorf("the route names partition %d, but the partition count is %d", at, r.count())
		}
		unborn[at] = p.Ballot < 0
		if p.Primary != 0 {
			r.leaders[at] = nodeAt(p.Primary.String())
		}
		for _, addr := range p.Secondaries {
			if addr != 0 {
				r.followers[at] = append(r.followers[at], nodeAt(addr.String()))
			}
		}
	}
	r.redirectUnborn(unborn)
	return r, nil
}

// redirectUnborn routes the children of a split to their parents until the children serve.
func (r *route) redirectUnborn(unborn []bool) {
	half := len(r.leaders) / 2
	for i := half; i < len(r.leaders); i++ {
		if unborn[i] {
			r.leaders[i] = r.leaders[i-half]
		}
	}
}

// router holds the current route of one table. Concurrent refreshes share one query.
type router struct {
	current atomic.Pointer[route]
	query   func(ctx context.Context) (*route, error)
	spawn   func(func(ctx context.Context)) bool // see Client.spawn

	// ended is when the last query ended, whatever its result. vacated is the reason that the name
	// no longer resolves to the current route, or nil. Only Table.FollowName uses them.
	ended   atomic.Pointer[time.Time]
	vacated atomic.Pointer[error]

	mu     sync.Mutex // guards flight and began
	flight *flight    // the query in progress, or nil
	began  time.Time  // start of the last query
}

// flight is one query for a route. err is set before done is closed.
type flight struct {
	created time.Time
	done    chan struct{}
	err     error
}

// renew starts a query for a route newer than stale, or joins the query in progress. It returns nil
// if the current route is already newer.
func (r *router) renew(stale *route) *flight {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current.Load() != stale {
		return nil
	}
	if r.flight != nil {
		return r.flight
	}
	f := &flight{created: time.Now(), done: make(chan struct{})}
	wait := time.Until(r.began.Add(refreshGap))
	if !r.spawn(func(ctx context.Context) { r.fly(ctx, f, wait) }) {
		f.err = ErrClosed
		close(f.done)
		return f
	}
	r.flight = f
	return f
}

// poll starts a query, unless one has started within gap.
func (r *router) poll(gap time.Duration) {
	current := r.current.Load()
	r.mu.Lock()
	due := time.Since(r.began) >= gap
	r.mu.Unlock()
	if due {
		r.renew(current)
	}
}

// fly runs the query of f after a delay, and then completes f.
func (r *router) fly(ctx context.Context, f *flight, wait time.Duration) {
	_ = retry.Sleep(ctx, wait)
	f.err = ctx.Err()
	if f.err == nil {
		f.err = r.refresh(ctx)
	}
	r.mu.Lock()
	r.flight = nil
	r.mu.Unlock()
	close(f.done)
}

func (r *router) refresh(ctx context.Context) error {
	began := time.Now()
	r.mu.Lock()
	r.began = began
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	next, err := r.query(ctx)
	defer r.ended.Store(new(time.Now()))
	if errors.Is(err, ErrTableNotFound) {
		r.vacate(err)
	}
	if err != nil {
		return err
	}
	next.asked = began
	r.current.Store(next)
	r.vacated.Store(nil)
	return nil
}

func (r *router) vacate(why error) { r.vacated.Store(&why) }

// await waits until f completes, ctx ends or patience has passed. It returns only errors that end
// the operation: while the meta servers are unreachable, the old route is the best available.
func (f *flight) await(ctx context.Context, patience time.Duration) error {
	if f == nil {
		return nil
	}
	t := time.NewTimer(patience)
	defer t.Stop()
	select {
	case <-f.done:
		if errors.Is(f.err, ErrTableNotFound) || errors.Is(f.err, ErrClosed) || errors.Is(f.err, ErrDenied) {
			return f.err
		}
		return nil
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
