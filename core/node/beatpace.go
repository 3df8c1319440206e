package node

import (
	"slices"
	"time"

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

// addsMember reports whether a reply has an order that adds a member to an existing group.
func addsMember(reply *metaapi.HeartbeatReply) bool {
	joins := func(c metaapi.CreateReplica) bool { return len(c.Initial) == 0 }
	adds := func(s metaapi.Step) bool { return s.Kind == metaapi.StepAddLearner || s.Kind == metaapi.StepPromote }
	return slices.ContainsFunc(reply.Create, joins) || slices.ContainsFunc(reply.Steps, adds)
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
