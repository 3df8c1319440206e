package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// salvages are the partitions that this node is to rebuild from damaged replicas, one at a time.
type salvages struct {
	wake chan struct{}

	mu     sync.Mutex // guards what follows
	orders []salvage.Rebuild
	status map[keys.ReplicaID]string
}

// order replaces the orders, and reports whether one is new.
func (s *salvages) order(orders []salvage.Rebuild) (news bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := map[keys.ReplicaID]string{}
	for _, o := range orders {
		if status[o.Replica] = s.status[o.Replica]; status[o.Replica] == "" {
			status[o.Replica], news = "it is queued", true
		}
		wake.Signal(s.wake)
	}
	s.orders, s.status = orders, status
	return news
}

// note sets the status of a salvage, and reports whether that is still ordered.
func (s *salvages) note(id keys.ReplicaID, status string) (ordered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ordered = s.status[id] != ""; ordered {
		s.status[id] = status
	}
	return ordered
}

// pending describes the replicas that do not exist yet.
func (s *salvages) pending() (list []replica.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.orders {
		list = append(list, replica.Status{
			ID: o.Replica, Role: "follower", Condition: salvage.Condition{Code: errcode.Salvaging},
			Quarantined: "being rebuilt from the readable parts of the replicas: " + s.status[o.Replica],
		})
	}
	return list
}

// StepSalvage makes one attempt at each salvage that is ordered. Unlike Run, it never sleeps.
func (n *Node) StepSalvage(ctx context.Context) {
	n.salvage(ctx, func(_ context.Context, failures int) bool { return failures <= steppedRetries })
}

// How often a page is read again: by StepSalvage, and by Run while other partitions wait for their turn. The
// latter takes at least ten minutes, which outlasts a reboot.
const steppedRetries, queuedRetries = 3, 125

// awaitCopy pauses before a page is read again. A lone salvage waits as long as it is ordered, because
// starting over would need the same copy.
func (n *Node) awaitCopy(ctx context.Context, failures int) bool {
	n.salvages.mu.Lock()
	alone := len(n.salvages.orders) == 1
	n.salvages.mu.Unlock()
	return (alone || failures <= queuedRetries) && retry.Sleep(ctx, retry.Nth(failures, 200*time.Millisecond, 5*time.Second)) == nil
}

// salvage makes one attempt at each order. Every heartbeat asks for another.
func (n *Node) salvage(ctx context.Context, again func(ctx context.Context, failures int) bool) {
	n.salvages.mu.Lock()
	orders := n.salvages.orders
	n.salvages.mu.Unlock()
	for _, o := range orders {
		if err := n.keeper.Salvage(ctx, o, n.copiesOf(o, again)); err != nil {
			n.salvages.note(o.Replica, "starting over after an error: "+err.Error())
			n.log.Info("cannot salvage a partition yet", "replica", o.Replica.String(), "error", err)
		}
	}
}

// copiesOf returns the sources of an order, the local ones first.
func (n *Node) copiesOf(o salvage.Rebuild, again func(context.Context, int) bool) (copies []salvage.Copy) {
	var readBytes uint64
	for _, source := range o.Sources {
		c := salvage.Copy{Replica: source.Of(o.Replica.Partition), Epoch: source.Epoch, Parent: source.Parent != nil}
		c.Ask = func(ctx context.Context, q *salvage.Query) (*salvage.Answer, error) {
			a, err := n.askCopy(ctx, source.Node, q)
			if err != nil || q.Rows == nil && q.Staged == nil {
				return a, err
			}
			readBytes += uint64(len(a.Data))
			for _, row := range a.Page.Rows {
				readBytes += uint64(len(row.Key) + len(row.Value))
			}
			if !n.salvages.note(o.Replica, units.Bytes(readBytes)+" read") {
				return nil, context.Canceled
			}
			return a, ctx.Err()
		}
		c.Again = func(ctx context.Context, failures int, err error) bool {
			status := fmt.Sprintf("%s read, waiting for node %d: %v", units.Bytes(readBytes), source.Node, err)
			return n.salvages.note(o.Replica, status) && again(ctx, failures)
		}
		if source.Node == n.opts.Node {
			copies = slices.Insert(copies, 0, c)
		} else {
			copies = append(copies, c)
		}
	}
	return copies
}

// readCopyWithin allows for a failing disk, which retries each bad sector.
const readCopyWithin = 5 * time.Minute

func (n *Node) askCopy(ctx context.Context, node keys.NodeID, q *salvage.Query) (*salvage.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, readCopyWithin)
	defer cancel()
	local := func(_ context.Context, q *salvage.Query) (*salvage.Answer, error) { return n.keeper.Readable(q) }
	return endpoint.Salvage.Among(endpoint.Nodes{Self: n.opts.Node, Book: n.opts.Book, Caller: n.opts.Caller}, local)(ctx, node, q)
}
