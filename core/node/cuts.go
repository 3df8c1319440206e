package node

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// PathCut is the call between nodes that asks leaders for their part in a cut: JSON, on the node-to-node listener.
const PathCut = "/internal/v1/cut"

const cutCall endpoint.Endpoint[cutQuery, cutReply] = PathCut

// Cutter is a leader as a cut needs it. *replica.Group has all of it.
type Cutter interface {
	Clock() (hlc.Timestamp, error)
	Barrier(b replica.Barrier, done func(replica.Place, error))
	ConfirmBarrier(cut string, done func(error))
	ReleaseBarrier(cut string, counted bool, done func(stood time.Duration, err error))
}

// CutsOptions configure a Cuts. Find is required; who only answers needs nothing else.
type CutsOptions struct {
	Find    func(keys.PartitionID) Cutter // the replica that this node has of a partition, nil (not a nil pointer in the interface) if none
	Self    keys.NodeID
	Peers   Caller
	Book    Addresses
	Leaders func(table int32) ([]keys.NodeID, error) // which node leads each partition of a table, as far as is known
}

// Cuts reaches leaders for cuts, on this node and on others, and answers for those that are here. It is safe for concurrent use.
type Cuts struct{ opts CutsOptions }

var _ checkpoint.Leaders = (*Cuts)(nil)

// NewCuts returns a Cuts.
func NewCuts(opts CutsOptions) *Cuts { return &Cuts{opts} }

// cutStep is what leaders are asked.
type cutStep string

const (
	cutClock   cutStep = "clock"
	cutBarrier cutStep = "barrier"
	cutConfirm cutStep = "confirm"
	cutRelease cutStep = "release"
)

type cutQuery struct {
	Step       cutStep            `json:"step"`
	Partitions []keys.PartitionID `json:"partitions"`
	Cut        string             `json:"cut,omitempty"`
	Barrier    *replica.Barrier   `json:"barrier,omitempty"`
	Counted    bool               `json:"counted,omitempty"`
}

type cutReply struct {
	Clock  hlc.Timestamp   `json:"clock,omitempty"`
	Places []replica.Place `json:"places,omitempty"` // in the order of Partitions
	Stood  time.Duration   `json:"stood,omitempty"`  // ns, at most
	Refusal
}

// Clock implements checkpoint.Leaders.
func (c *Cuts) Clock(ctx context.Context, partitions []keys.PartitionID) (latest hlc.Timestamp, err error) {
	replies, err := c.ask(ctx, cutQuery{Step: cutClock}, partitions)
	for _, r := range replies {
		latest = max(latest, r.reply.Clock)
	}
	return latest, err
}

// Barrier implements checkpoint.Leaders.
func (c *Cuts) Barrier(ctx context.Context, partitions []keys.PartitionID, b checkpoint.Barrier) ([]checkpoint.Place, error) {
	barrier := replica.Barrier(b)
	replies, err := c.ask(ctx, cutQuery{Step: cutBarrier, Barrier: &barrier}, partitions)
	if err != nil {
		return nil, err
	}
	places := make([]checkpoint.Place, len(partitions))
	for _, r := range replies {
		for i, at := range r.at {
			places[at] = checkpoint.Place(r.reply.Places[i])
		}
	}
	return places, nil
}

// Confirm implements checkpoint.Leaders.
func (c *Cuts) Confirm(ctx context.Context, partitions []keys.PartitionID, cut string) error {
	_, err := c.ask(ctx, cutQuery{Step: cutConfirm, Cut: cut}, partitions)
	return err
}

// Release implements checkpoint.Leaders.
func (c *Cuts) Release(ctx context.Context, partitions []keys.PartitionID, cut string, counted bool) (stood time.Duration, err error) {
	replies, err := c.ask(ctx, cutQuery{Step: cutRelease, Cut: cut, Counted: counted}, partitions)
	for _, r := range replies {
		stood = max(stood, r.reply.Stood)
	}
	return stood, err
}

// nodeReply is what a node says of the partitions that it leads; at are their places in the question.
type nodeReply struct {
	node  keys.NodeID
	at    []int
	reply *cutReply
}

// ask asks every leader, with one call to each node.
func (c *Cuts) ask(ctx context.Context, q cutQuery, partitions []keys.PartitionID) ([]*nodeReply, error) {
	asked, err := c.byNode(partitions)
	if err != nil {
		return nil, err
	}
	var calls errgroup.Group // an error of one node must not keep the question from another
	for _, r := range asked {
		part := q
		for _, at := range r.at {
			part.Partitions = append(part.Partitions, partitions[at])
		}
		calls.Go(func() (err error) {
			if r.reply, err = c.askNode(ctx, r.node, &part); err != nil {
				return fmt.Errorf("node %d: %w", r.node, err)
			}
			return nil
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	return asked, nil
}

func (c *Cuts) byNode(partitions []keys.PartitionID) ([]*nodeReply, error) {
	leaders := map[int32][]keys.NodeID{}
	asked := map[keys.NodeID]*nodeReply{}
	for at, p := range partitions {
		if leaders[p.Table] == nil {
			nodes, err := c.opts.Leaders(p.Table)
			if err != nil {
				return nil, err
			}
			leaders[p.Table] = nodes
		}
		node, err := endpoint.LeaderOf(leaders[p.Table], p)
		if err != nil {
			return nil, err
		}
		if asked[node] == nil {
			asked[node] = &nodeReply{node: node}
		}
		asked[node].at = append(asked[node].at, at)
	}
	return slices.Collect(maps.Values(asked)), nil
}

func (c *Cuts) askNode(ctx context.Context, node keys.NodeID, q *cutQuery) (*cutReply, error) {
	reply, err := cutCall.Among(endpoint.Nodes{Self: c.opts.Self, Book: c.opts.Book, Caller: c.opts.Peers}, c.answer)(ctx, node, q)
	if err != nil {
		return nil, err
	}
	if err := reply.err(); err != nil {
		return nil, err
	}
	if q.Step == cutBarrier && len(reply.Places) != len(q.Partitions) {
		return nil, fmt.Errorf("response covers %d partitions, want %d", len(reply.Places), len(q.Partitions))
	}
	return reply, nil
}

// Handlers are those of the calls, by path.
func (c *Cuts) Handlers() map[string]http.Handler {
	return map[string]http.Handler{PathCut: cutCall.Handler(c.answer)}
}

func (c *Cuts) answer(ctx context.Context, q *cutQuery) (*cutReply, error) {
	return c.serve(ctx, q), nil
}

// serve asks the replicas here, all at once, and waits for them.
func (c *Cuts) serve(ctx context.Context, q *cutQuery) *cutReply {
	type answer struct {
		at    int
		clock hlc.Timestamp
		place replica.Place
		stood time.Duration
		err   error
	}
	answers := make(chan answer, len(q.Partitions))
	for i, p := range q.Partitions {
		here := c.opts.Find(p)
		if here == nil {
			answers <- answer{at: i, err: fmt.Errorf("partition %s: %w", p, &replica.NotLeaderError{})}
			continue
		}
		done := func(err error) { answers <- answer{at: i, err: err} }
		switch {
		case q.Step == cutClock:
			at, err := here.Clock()
			answers <- answer{at: i, clock: at, err: err}
		case q.Step == cutBarrier && q.Barrier != nil:
			here.Barrier(*q.Barrier, func(place replica.Place, err error) { answers <- answer{at: i, place: place, err: err} })
		case q.Step == cutConfirm:
			here.ConfirmBarrier(q.Cut, done)
		case q.Step == cutRelease:
			here.ReleaseBarrier(q.Cut, q.Counted, func(stood time.Duration, err error) { answers <- answer{at: i, stood: stood, err: err} })
		default:
			done(fmt.Errorf("unknown step %q of a cut: upgrade all nodes of this cluster to the same version", q.Step))
		}
	}
	reply := &cutReply{Places: make([]replica.Place, len(q.Partitions))}
	for range q.Partitions {
		select {
		case a := <-answers:
			reply.Clock = max(reply.Clock, a.clock)
			reply.Places[a.at] = a.place
			reply.Stood = max(reply.Stood, a.stood)
			if a.err != nil && reply.Code == "" {
				reply.Refusal = refusalOf(a.err)
			}
		case <-ctx.Done():
			reply.Refusal = refusalOf(context.Cause(ctx))
			return reply
		}
	}
	return reply
}
