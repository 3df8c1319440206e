package meta

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/core/wire"
)

// wish is an operator's request for one partition: transfer its leader, or add or remove a replica.
type wish struct {
	partition        keys.PartitionID
	lead, come, goes keys.NodeID // nodes to lead, add and remove; 0 = none
}

// propose translates a list of actions into one operator.
func (tx *tx) propose(q *wire.ProposeBalancerRequest) outcome {
	w := wish{partition: q.GPID}
	for _, a := range q.ActionList {
		n := tx.l.state.nodeAt(a.Node)
		if n == nil {
			return failed(wire.ErrInvalidParameters, "there is no node at %s", a.Node)
		}
		if a.Target != 0 && tx.l.state.nodeAt(a.Target) == nil {
			return failed(wire.ErrInvalidParameters, "there is no node at %s", a.Target)
		}
		switch a.Type {
		case wire.ConfigUpgradeToPrimary, wire.ConfigAssignPrimary:
			w.lead = n.ID
		case wire.ConfigAddSecondary, wire.ConfigAddSecondaryForLB:
			w.come = n.ID
		case wire.ConfigDowngradeToInactive, wire.ConfigRemove:
			w.goes = n.ID
		case wire.ConfigDowngradeToSecondary: // follows from the transfer to another member
		default:
			return failed(wire.ErrInvalidParameters, "action type %d cannot be proposed", a.Type)
		}
	}
	return tx.grant(w)
}

// grant validates a wish and stages its operator.
func (tx *tx) grant(w wish) outcome {
	p := tx.state().partitions[w.partition]
	if p == nil || tx.state().tables[w.partition.Table].Status != metaapi.TableAvailable {
		return failed(wire.ErrInvalidParameters, "there is no partition %s of an available table", w.partition)
	}
	if tx.l.nodes.level() < Steady {
		return failed(wire.ErrStateFreezed, "the meta level is %s: nothing is moved below steady", tx.l.nodes.level())
	}
	if p.Operator != nil {
		return failed(wire.ErrInvalidParameters, "partition %s is already being changed (%s): retry when that has finished", p.ID, p.Operator)
	}
	if tx.state().awaitsBirth(p) {
		return failed(wire.ErrInvalidState, "partition %s is being split: retry when its child serves", p.ID)
	}
	if tx.l.parts.ledBy(p) == 0 {
		return failed(wire.ErrInvalidParameters, "partition %s has no serving leader", p.ID)
	}
	op, err := tx.l.balancer.operatorFor(p, w)
	if err == nil {
		planner := tx.l.balancer.planner()
		err = planner.CheckSites(planner.partition(p.ID), op)
	}
	if err != nil {
		return failed(wire.ErrInvalidParameters, "%v", err)
	}
	tx.startOperator(p, *op)
	return done
}

func (b *balancer) operatorFor(p *partition, w wish) (*placement.Operator, error) {
	op := &placement.Operator{Partition: p.ID, Kind: placement.KindManual, Why: "requested by an operator"}
	if w.come != 0 {
		if on(p, w.come) != nil {
			return nil, fmt.Errorf("node %d already has a replica of partition %s", w.come, p.ID)
		}
		if !b.nodes.alive(w.come) {
			return nil, fmt.Errorf("node %d is not alive", w.come)
		}
		op.Add = &metaapi.Member{Number: p.NextMember, Node: w.come, Learner: true}
	}
	if w.goes != 0 {
		m := on(p, w.goes)
		if m == nil {
			return nil, fmt.Errorf("node %d has no replica of partition %s", w.goes, p.ID)
		}
		op.Remove = m.Number
	}
	if op.Add != nil || op.Remove != 0 {
		return op, nil
	}
	m := on(p, w.lead)
	if m == nil || m.Learner || !b.nodes.usable(m) {
		return nil, fmt.Errorf("node %d has no healthy voting replica of partition %s, so it cannot lead it", w.lead, p.ID)
	}
	op.Transfer = m.Number
	return op, nil
}

func on(p *partition, id keys.NodeID) *member {
	for _, m := range p.all() {
		if m.Node == id {
			return m
		}
	}
	return nil
}

// diagnose lists the partitions without a quorum, because too many voters are lost or dead.
func (pt *partitionTracker) diagnose(id keys.PartitionID) *wire.DDDDiagnoseResponse {
	resp := &wire.DDDDiagnoseResponse{Err: wire.ErrOK}
	for _, p := range pt.state.sortedPartitions() {
		t := pt.state.tables[p.ID.Table]
		wanted := (id.Table == -1 || id.Table == p.ID.Table) && (id.Index == -1 || id.Table == -1 || id.Index == p.ID.Index)
		if !wanted || t.Status != metaapi.TableAvailable || !pt.healthOf(t, p).dead {
			continue
		}
		info := wire.DDDPartitionInfo{Config: pt.configuration(t, p), Reason: "too few voters are left for a majority"}
		for i := range p.Members {
			info.Dropped = append(info.Dropped, pt.nodes.dddNode(p, &p.Members[i]))
		}
		resp.Partitions = append(resp.Partitions, info)
	}
	return resp
}

func (lv *liveness) dddNode(p *partition, m *member) wire.DDDNodeInfo {
	info := wire.DDDNodeInfo{Node: lv.state.address(m.Node), IsAlive: lv.alive(m.Node), Ballot: 1}
	if seen := lv.seen[m.Node]; seen != nil && !info.IsAlive {
		info.DropTimeMS = seen.at.UnixMilli()
	}
	if r := lv.report(p.ID, m); r != nil && !lv.state.lost(m) {
		info.IsCollected, info.Ballot = true, int64(r.Term)
		info.LastCommittedDecree, info.LastPreparedDecree = int64(r.Applied), int64(r.Applied)
	}
	return info
}
