package node

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// keeper is a Host that keeps stopped replicas until the control plane can spare them. A ReplicaHost is one.
type keeper interface {
	Group(keys.PartitionID) *replica.Group
	Each(func(*replica.Group))
	Stopped() []replica.Status
	AbsentDirs() []string
	Retire(salvage.Retire) error
	Repair(id keys.ReplicaID, epoch uint64) error
	Readable(*salvage.Query) (*salvage.Answer, error)
	Salvage(context.Context, salvage.Rebuild, []salvage.Copy) error
}

var _ keeper = ReplicaHost{}

// reportStopped adds the replicas that are not open.
func (n *Node) reportStopped(hb *metaapi.Heartbeat) {
	if n.keeper == nil {
		for id, why := range n.opts.Host.Failed() {
			hb.Replicas = append(hb.Replicas, metaapi.ReplicaReport{Partition: id.Partition, Member: id.Member, Role: metaapi.RoleFollower, Quarantined: why})
		}
		return
	}
	hb.Copies = &salvage.Report{LostData: n.opts.LostData && !n.Joined(), Verified: n.verifier.finished(), AbsentDirs: n.keeper.AbsentDirs()}
	for _, st := range slices.Concat(n.keeper.Stopped(), n.salvages.pending()) {
		if !slices.ContainsFunc(hb.Replicas, func(r metaapi.ReplicaReport) bool { return r.ID() == st.ID }) { // it has just changed
			hb.Replicas = append(hb.Replicas, reportOf(&st))
		}
	}
}

// takeCopyOrders passes on the orders that are carried out in the background.
func (n *Node) takeCopyOrders(orders *salvage.Orders) {
	for _, id := range orders.BeginTimeline { // only a keeper gets them
		if g := n.keeper.Group(id); g != nil {
			g.BeginTimeline()
		}
	}
	n.verifier.order(orders.Verify)
	if n.salvages.order(orders.Rebuild) {
		n.handler.era.renew(n.opts.Clock())
	}
}

func (n *Node) retire(order salvage.Retire) {
	if g := n.opts.Host.Find(order.Replica.Partition); g != nil && g.ID() == order.Replica {
		n.handler.Forget(order.Replica.Partition)
	}
	if err := n.keeper.Retire(order); err != nil {
		n.log.Warn("cannot record that a replica is retired", "replica", order.Replica.String(), "error", err)
	}
}

// setAside reports whether only an operator may have a replica removed. A control plane of an earlier
// release does not know that, nor one that has yet to hear of it.
func (n *Node) setAside(id keys.ReplicaID) bool {
	if n.keeper == nil {
		return false
	}
	if g := n.keeper.Group(id.Partition); g != nil && g.ID() == id {
		return g.Status().Condition.Code.SetsAside()
	}
	return slices.ContainsFunc(n.keeper.Stopped(), func(st replica.Status) bool { return st.ID == id && st.Condition.Code.SetsAside() })
}
