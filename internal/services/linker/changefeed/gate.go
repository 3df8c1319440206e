package changefeed

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// gate holds back the child of a split until its parent has passed the split for good (stream.F2).
// The parent may be led anywhere, so the gate reads its report from the control plane. A stale
// report is safe: replicated progress only moves forward within a generation.
type gate struct {
	feed       string
	generation uint32
	begun      func() bool
	parent     int32
	count      int32                  // of the table when the child was born
	closed     atomic.Pointer[string] // the reason; nil once the gate is open
}

func newGate(feed string, generation uint32, p Partition) *gate {
	g := &gate{feed: feed, generation: generation, begun: p.Begun, count: max(p.Original, 1)}
	if p.Partition < g.count {
		return g
	}
	for g.count <= p.Partition {
		g.count *= 2
	}
	g.parent = keys.ParentOf(p.Partition, g.count)
	g.wait("")
	return g
}

func (g *gate) wait(detail string) {
	g.closed.Store(new(fmt.Sprintf("partition %d must first publish the changes from before the split%s", g.parent, detail)))
}

// reason implements stream.FeedOptions.AwaitParent.
func (g *gate) reason() string {
	if why := g.closed.Load(); why != nil {
		return *why
	}
	return ""
}

// run returns when the gate is open, or ctx ends.
func (g *gate) run(ctx context.Context, all *parents) {
	for g.closed.Load() != nil && ctx.Err() == nil {
		if g.begun() {
			g.closed.Store(nil)
			return
		}
		switch reports, err := all.next(ctx, g.feed); {
		case err != nil:
			g.wait(fmt.Sprintf("; its progress is unknown: %v", err))
		case slices.ContainsFunc(reports, g.releasedBy):
			g.closed.Store(nil)
		default:
			g.wait("")
		}
	}
}

func (g *gate) releasedBy(r admin.LinkReport) bool {
	return r.Partition == g.parent && r.Generation == g.generation && r.Settled >= g.count
}

// pollEvery is the pause before each request for the reports of a feed.
const pollEvery = 500 * time.Millisecond

// parents fetches reports for all gates of a node, with one request per feed and pollEvery.
type parents struct {
	status func(ctx context.Context, feed string) (admin.Feed, error)
	calls  singleflight.Group
}

func newParents(status func(context.Context, string) (admin.Feed, error)) *parents {
	return &parents{status: status}
}

// next waits for the next reports of a feed. It fails if the caller that began the request has ended.
func (p *parents) next(ctx context.Context, feed string) ([]admin.LinkReport, error) {
	reports, err, _ := p.calls.Do(feed, func() (any, error) {
		if err := retry.Sleep(ctx, pollEvery); err != nil {
			return nil, err
		}
		f, err := p.status(ctx, feed)
		return f.Out.Reports, err
	})
	if err != nil {
		return nil, err
	}
	return reports.([]admin.LinkReport), nil
}
