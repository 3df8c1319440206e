package node

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// Orders arrive only in replies to heartbeats, and a new member needs several orders and reports in
// turn. So heartbeats are frequent for addingFor after each such order. A copy that takes longer than
// that hides the waits of the next copy.
const (
	addingFor = 3 * time.Second
	// addingRestFactor times a heartbeat's duration is the least interval meanwhile, which spares a node
	// with thousands of replicas, and a busy control plane.
	addingRestFactor = 10
)

// addOrder identifies an order that adds a member to an existing group. One that creates its replica has no kind.
type addOrder struct {
	member keys.ReplicaID
	kind   metaapi.StepKind
}

// noteAdding ignores the orders of the previous reply, which may be repeated for hours.
func (n *Node) noteAdding(reply *metaapi.HeartbeatReply) {
	var orders []addOrder
	for _, c := range reply.Create {
		if len(c.Initial) == 0 {
			orders = append(orders, addOrder{member: keys.ReplicaID{Partition: c.Partition, Member: c.Member}})
		}
	}
	for _, s := range reply.Steps {
		if s.Kind == metaapi.StepAddLearner || s.Kind == metaapi.StepPromote {
			orders = append(orders, addOrder{keys.ReplicaID{Partition: s.Partition, Member: s.Member.Number}, s.Kind})
		}
	}
	if slices.ContainsFunc(orders, func(o addOrder) bool { return !slices.Contains(n.adds, o) }) {
		n.adding = n.opts.Clock()
	}
	n.adds = orders
}

// beatInterval returns the time until the next heartbeat, given the duration of the last one.
func (n *Node) beatInterval(took time.Duration) time.Duration {
	switch {
	case n.silent || !n.Joined(): // clients wait for the new leaders' addresses, or its replicas for the answer
		return n.opts.JoinInterval
	case n.opts.Clock().Sub(n.adding).Abs() < addingFor:
		return min(addingRestFactor*took, n.opts.HeartbeatInterval)
	}
	return n.opts.HeartbeatInterval
}

// beatRest returns the least pause after a heartbeat. Each has all reports on links, and a switchover of
// many tables asks for heartbeats all the time.
func (n *Node) beatRest() time.Duration {
	const perReport, most = 1500 * time.Microsecond, 250 * time.Millisecond
	return max(minHeartbeatPause, min(time.Duration(n.links)*perReport, most))
}
