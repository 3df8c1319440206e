package server

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// writersCall goes from a node that archives linked tables to the control plane's leader. Tables are given by id.
const writersCall endpoint.Endpoint[writers.Query, map[int32]writers.Live] = "/internal/v1/writers"

const (
	// writersTimeout is how long a segment of a log archive waits for the control plane.
	writersTimeout = 2 * time.Second
	// A query with a pending answer is repeated after pauses between these.
	minWritersPause, maxWritersPause = 10 * time.Millisecond, 200 * time.Millisecond
)

type writersFunc = func(context.Context, writers.Query) (map[int32]writers.Live, error)

func (c *controlPlane) serveWriters(_ context.Context, q *writers.Query) (*map[int32]writers.Live, error) {
	live, err := c.Writers(*q)
	return &live, misdirected(err)
}

// askWriters returns a function that sends a query to the control plane's leader.
func askWriters(book *node.AddressBook, peers endpoint.Caller) writersFunc {
	var leader hedge.Memory
	return func(ctx context.Context, q writers.Query) (map[int32]writers.Live, error) {
		ctx, cancel := context.WithTimeout(ctx, writersTimeout)
		defer cancel()
		return hedge.First(ctx, metaPeers(book, &leader), func(ctx context.Context, addr string) (map[int32]writers.Live, error) {
			live, err := writersCall.Call(ctx, peers, addr, &q)
			return *live, err
		})
	}
}

// awaitWriters returns a function that repeats ask until no answer is pending. That takes seconds at most, because a peer
// that does not report becomes silent.
func awaitWriters(ask writersFunc) writersFunc {
	isPending := func(live writers.Live) bool { return live.Pending }
	return func(ctx context.Context, q writers.Query) (map[int32]writers.Live, error) {
		var backoff retry.Backoff
		for newest := time.Now().Add(-q.Age); ; q.Age = time.Since(newest) {
			live, err := ask(ctx, q)
			if err != nil || !slices.ContainsFunc(slices.Collect(maps.Values(live)), isPending) {
				return live, err
			}
			if err := retry.Sleep(ctx, backoff.Next(minWritersPause, maxWritersPause)); err != nil {
				return nil, err
			}
		}
	}
}
