package meta

import (
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
)

// balancer plans operators with package placement, and turns stored ones into steps for nodes.
type balancer struct {
	*tenure
	nodes *liveness
	parts *partitionTracker
	pacer *pacer

	steps    map[keys.PartitionID]offer  // rebuilt by each reconcile
	waiting  map[keys.PartitionID]string // why an operator waits; rebuilt by each reconcile
	tooLarge map[keys.PartitionID]string // why a partition waits for disk space; rebuilt by each plan
	noSite   map[keys.PartitionID]bool   // partitions that wait for a node at another site; likewise
	planned  time.Time
	freed    time.Time // when a copy last ended that others may wait for; zero once a round has seen that
	round    *round    // of a large cluster, until its operators have started
	moved    time.Time // when leaders were last moved for balance

	counted *placement.Planner // of the last round, in a large cluster
}

func newBalancer(t *tenure, nodes *liveness, parts *partitionTracker) *balancer {
	return &balancer{
		tenure: t, nodes: nodes, parts: parts, pacer: newPacer(&t.opts.Load),
		steps: map[keys.PartitionID]offer{}, waiting: map[keys.PartitionID]string{},
	}
}

// reset forgets the decisions of the previous reconcile.
func (b *balancer) reset() {
	clear(b.steps)
	clear(b.waiting)
}

func (b *balancer) waitsFor(id keys.PartitionID) string   { return b.waiting[id] }
func (b *balancer) lacksSpace(id keys.PartitionID) string { return b.tooLarge[id] }

// stepFor returns the step of p for a node, if the leader that it was decided for still serves there.
func (b *balancer) stepFor(p *partition, id keys.NodeID) (metaapi.Step, bool) {
	o, ok := b.steps[p.ID]
	return o.step, ok && b.parts.ledBy(p) == id && b.parts.last(p.ID).leader == o.leader
}

// advance asks placement for the next step of p's operator, and reports whether it changed p.
func (b *balancer) advance(now time.Time, planner func() *planner, p *partition) (changed bool) {
	op := p.Operator
	if op == nil {
		return false
	}
	if b.nodes.level() < Lively && (op.Kind == placement.KindMove || op.Kind == placement.KindTransfer) && !joined(p, op) {
		p.setOperator(nil, now) // the next plan deals with any learner that it added
		return true
	}
	if b.parts.stalledFor(now, p) > b.opts.OperatorExpiry {
		b.log.Warn("aborting a replica or leader change that makes no progress", "operator", op.String(), "waits", b.waiting[p.ID])
		p.setOperator(nil, now)
		return true
	}
	if b.nodes.level() < Steady {
		b.waiting[p.ID] = "the meta level is " + b.nodes.level().String()
		return false
	}
	d := planner().next(p.ID)
	switch d.Verdict {
	case placement.Done:
		b.log.Info("operator ends", "operator", op.String())
		if op.Add != nil && op.Kind != placement.KindMove {
			b.freed = now
		}
		if op.For != "" { // a copy may take longer than the cooldown
			b.pacer.rest(now, p.ID)
		}
		p.setOperator(nil, now)
		return true
	case placement.Changed:
		b.log.Info("operator changes", "operator", op.String(), "to", d.Replacement.String())
		p.setOperator(d.Replacement, now)
		return true
	case placement.Waiting:
		b.waiting[p.ID] = d.Why
	case placement.Stepping:
		b.offer(p, d.Step)
	}
	return false
}

// joined reports whether the operator's new member already votes, so that aborting would leave an
// extra voter.
func joined(p *partition, op *placement.Operator) bool {
	if op.Add == nil {
		return false
	}
	m := p.member(op.Add.Number)
	return m != nil && m != p.Joining && !m.Learner
}

// offer is a step, with the leader for which it was decided.
type offer struct {
	step   metaapi.Step
	leader uint64
}

// offer queues a step for the partition's leader. A learner is added only after its node has
// created the replica.
func (b *balancer) offer(p *partition, step metaapi.Step) {
	if step.Kind == metaapi.StepAddLearner && (p.Joining == nil || !p.Joining.Confirmed) {
		b.waiting[p.ID] = fmt.Sprintf("node %d has not created its replica yet", step.Member.Node)
		return
	}
	step.ConfIndex = p.ConfIndex
	b.steps[p.ID] = offer{step: step, leader: b.parts.last(p.ID).leader}
}

// placeTable assigns members to as many partitions of a new table as fit in tx.
func (b *balancer) placeTable(tx *tx, t *metaapi.Table) {
	first := int32(len(b.state.partitionsOf(t)))
	last := min(t.PartitionCount, first+int32(maxRows-len(tx.muts)))
	nodes, err := placement.Place(b.topology(), b.rules(), t.ID, first, last, int(t.ReplicaCount))
	if err != nil {
		b.warn(tx.now, "place "+t.Name, "a new table waits for nodes", "table", t.Name, "err", err)
		return
	}
	for i, list := range nodes {
		tx.putPartition(b.state.newPartition(keys.PartitionID{Table: t.ID, Index: first + int32(i)}, list))
	}
}
