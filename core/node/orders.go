package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
)

// Obey carries out the newest orders, and says whether newer ones came meanwhile. It may take as long as making replicas takes, which is
// why it is apart from Beat: a node that is busy must be heard. Orders that fail are given again.
func (n *Node) Obey() (more bool) {
	orders := n.nextOrders()
	if orders == nil {
		return false
	}
	for _, r := range orders.Copies.Retire {
		n.retire(r)
	}
	changed := len(orders.Create)+len(orders.Recover) > 0
	for _, r := range orders.Remove {
		if id := (keys.ReplicaID{Partition: r.Partition, Member: r.Member}); slices.Contains(orders.Copies.Discard, id) || !n.setAside(id) {
			n.remove(r)
			changed = true
		}
	}
	for _, r := range orders.Recover {
		n.recover(r)
	}
	for _, st := range orders.Steps {
		n.step(st)
	}
	for _, s := range orders.Splits {
		n.split(s)
	}
	for _, c := range orders.Create {
		n.create(c)
		if n.newer() { // those that are left are given again
			break
		}
	}
	if changed {
		n.Notify()
	}
	return n.newer()
}

func (n *Node) nextOrders() *metaapi.HeartbeatReply {
	n.mu.Lock()
	defer n.mu.Unlock()
	orders := n.orders
	n.orders = nil
	return orders
}

func (n *Node) newer() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.orders != nil && orderCount(n.orders) > 0
}

// orderCount is how many orders an answer has.
func orderCount(o *metaapi.HeartbeatReply) int {
	return len(o.Create) + len(o.Remove) + len(o.Steps) + len(o.Recover) + len(o.Splits) + len(o.Copies.Retire)
}

// recover makes a replica the only voter of its group.
func (n *Node) recover(r metaapi.RecoverReplica) {
	id := keys.ReplicaID{Partition: r.Partition, Member: r.Member}
	n.handler.Forget(r.Partition)
	restart := n.opts.Host.Recover
	if r.Lossless {
		restart = n.keeper.Repair
	}
	if err := restart(id, r.Epoch); err != nil {
		n.log.Error("cannot recover a replica; the control plane will retry", "replica", id.String(), "error", err)
	}
}

// create makes a replica, unless it is there.
func (n *Node) create(c metaapi.CreateReplica) {
	id := keys.ReplicaID{Partition: c.Partition, Member: c.Member}
	if g := n.opts.Host.Find(c.Partition); g != nil && g.ID() == id {
		return
	}
	spec := replica.Spec{ID: id, SizeBytes: c.SizeBytes, Parent: c.Parent, Campaign: len(c.Initial) > 0 && c.Initial[0].Number == c.Member}
	for _, m := range c.Initial {
		spec.Initial = append(spec.Initial, replica.Member(m))
	}
	if len(c.Initial) > 0 {
		// The members of a new group start from the same state, whenever each of them is made. What is new of a table by then comes with
		// the descriptor that the leader writes to the log, at the latest when the table becomes available.
		c.Table.Status = metaapi.TableCreating
		c.Table.DropUnix = 0
		c.Table.DropExpireUnix = 0
	}
	table, err := json.Marshal(c.Table)
	if err == nil && n.opts.ReserveReplica != nil {
		err = n.opts.ReserveReplica()
	}
	if err == nil {
		spec.Table = table
		err = n.opts.Host.Create(spec)
	}
	switch {
	case errors.Is(err, replica.ErrExists):
		n.log.Warn("cannot create a replica until this node's other member of the partition is removed",
			"replica", id.String(), "error", err)
	case err != nil:
		n.log.Error("cannot create a replica; the control plane will retry", "replica", id.String(), "error", err)
	default:
		n.log.Info("replica made", "replica", id.String(), "table", c.Table.Name)
	}
}

// remove deletes a replica and its data, but not that of another member than was named.
func (n *Node) remove(r metaapi.RemoveReplica) {
	id := keys.ReplicaID{Partition: r.Partition, Member: r.Member}
	if g := n.opts.Host.Find(r.Partition); g != nil && g.ID() == id {
		n.handler.Forget(r.Partition)
	}
	if err := n.opts.Host.Remove(id); err != nil {
		n.log.Error("cannot remove a replica; the control plane will retry", "replica", id.String(), "error", err)
		return
	}
	n.log.Info("replica removed", "replica", id.String())
}

// step carries out an order to the leader of a group; anybody else ignores it (N6).
func (n *Node) step(st metaapi.Step) {
	g := n.opts.Host.Find(st.Partition)
	if g == nil {
		return
	}
	now := g.Status()
	if now.Role != string(metaapi.RoleLeader) || now.ConfIndex != st.ConfIndex {
		return
	}
	if err := carryOut(g, st); err != nil {
		n.log.Debug("order not carried out", "kind", string(st.Kind), "partition", st.Partition.String(), "member", st.Member.Number, "error", err)
	}
}

func carryOut(g Ordered, st metaapi.Step) error {
	switch st.Kind {
	case metaapi.StepAddLearner:
		return g.AddLearner(replica.Member(st.Member), st.ConfIndex)
	case metaapi.StepPromote:
		return g.Promote(st.Member.Number, st.ConfIndex)
	case metaapi.StepRemove:
		return g.RemoveMember(st.Member.Number, st.ConfIndex)
	case metaapi.StepTransferLeader:
		return g.TransferLeader(st.Member.Number)
	}
	return fmt.Errorf("unknown kind of order %q: is this node older than the control plane?", st.Kind)
}
