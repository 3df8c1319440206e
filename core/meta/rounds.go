package meta

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/placement"
)

// A round of planning looks at every partition. In a large cluster it therefore runs less often, and
// on a copy while Service.mu is free.
const (
	largePartitions  = 4096
	planPerPartition = 60 * time.Microsecond // between two rounds; several times what one takes
)

func (b *balancer) large() bool { return len(b.state.partitions) > largePartitions }

func (b *balancer) planEvery() time.Duration {
	return max(b.opts.PlanEvery, time.Duration(len(b.state.partitions))*planPerPartition)
}

// round is a round of planning. compute uses nothing else.
type round struct {
	topology *placement.Topology
	rules    placement.Rules

	tooLarge, awaitingSites []*placement.Partition
	pressure                placement.Pressure
	operators               []placement.Operator
	planner                 *placement.Planner

	taken, computed, observed bool // guarded by Service.mu
}

func (r *round) compute() {
	r.tooLarge, r.pressure = placement.TooLarge(r.topology, r.rules), placement.Pressures(r.topology, r.rules)
	r.operators = placement.Plan(r.topology, r.rules)
	planner := placement.NewPlanner(r.topology, r.rules)
	r.awaitingSites = planner.AwaitingSites()
	if len(r.topology.Partitions) > largePartitions {
		r.planner = planner
	}
}

// plan starts the operators of a round, or begins a round if one is due.
func (b *balancer) plan(tx *tx) {
	if tx.full() {
		return
	}
	freed := !b.large() && !b.freed.IsZero() && tx.now.After(b.freed) // not in the write that ends the operator
	if freed {
		b.freed = time.Time{}
	}
	if b.round == nil && (freed || tx.now.Sub(b.planned) >= b.planEvery()) {
		b.planned, b.round = tx.now, &round{topology: b.topology(), rules: b.rules()}
		r := b.round
		r.rules.Balance = r.rules.Balance && b.parts.calmFor(tx.now) >= b.opts.BalanceAfter
		if !b.large() {
			r.compute()
			r.taken, r.computed = true, true
		}
	}
	r := b.round
	if r == nil || !r.computed {
		return
	}
	if !r.observed {
		r.observed, b.counted = true, r.planner
		b.noteTooLarge(tx.now, r.tooLarge)
		b.noteAwaitingSites(r.awaitingSites)
		b.pacer.observe(tx.now, r.pressure)
	}
	rules, batch := b.rules(), []placement.Operator{}
	for ; len(r.operators) > 0 && len(tx.muts)+len(batch) < maxRows; r.operators = r.operators[1:] {
		if b.stillFits(r, rules, &r.operators[0]) {
			batch = append(batch, r.operators[0])
		}
	}
	b.start(tx, batch, tx.now.Sub(b.moved) < b.opts.TransferPause)
	if len(r.operators) > 0 {
		return // the next write takes more, as when all leaders return to their home site
	}
	b.round = nil
	b.planDisks(tx, r.topology, r.rules)
}

// computeRound computes the round of a large cluster, if one waits. The caller does not hold mu.
func (s *Service) computeRound() {
	var l *leading
	var r *round
	s.locked(func() {
		if l = s.lead; l != nil && l.balancer.round != nil && !l.balancer.round.taken {
			r = l.balancer.round
			r.taken = true
		}
	})
	if r != nil {
		r.compute()
		s.locked(func() { r.computed, l.dirty = true, true })
		s.poke()
	}
}

// stillFits reports whether an operator's partition, the node that it adds, and the level are as the
// round saw them. Sizes and loads may have changed.
func (b *balancer) stillFits(r *round, rules placement.Rules, op *placement.Operator) bool {
	row := b.state.partitions[op.Partition]
	i, _ := slices.BinarySearchFunc(r.topology.Partitions, op.Partition, func(p placement.Partition, id keys.PartitionID) int {
		return comparePartitions(p.ID, id)
	})
	if row == nil || rules.Repair != r.rules.Repair || r.rules.Balance && !rules.Balance || rules.Frozen[op.Partition.Table] && !r.rules.Frozen[op.Partition.Table] {
		return false
	}
	then, now := r.topology.Partitions[i], b.topologyPartition(row)
	now.SizeBytes = then.SizeBytes
	now.Load = then.Load
	now.Resting = then.Resting
	if !reflect.DeepEqual(then, now) {
		return false
	}
	return op.Add == nil || slices.ContainsFunc(r.topology.Nodes, func(then placement.Node) bool {
		if then.ID != op.Add.Node {
			return false
		}
		now := b.topologyNode(b.state.nodes[then.ID])
		now.Disks = then.Disks
		return reflect.DeepEqual(then, now)
	})
}

// start begins operators. With pause it leaves out transfers for balance.
func (b *balancer) start(tx *tx, operators []placement.Operator, pause bool) {
	for _, op := range operators {
		if tx.full() {
			return
		}
		if op.Kind == placement.KindTransfer {
			if pause {
				continue
			}
			b.moved = tx.now
		}
		if !tx.staged(partitionRow(op.Partition)) {
			p := b.state.partitions[op.Partition]
			tx.startOperator(p, op)
			b.pacer.started(tx.now, &op, b.parts.sizeOf(p))
		}
	}
}

// noteTooLarge records, for status output, which partitions wait for disk space.
func (b *balancer) noteTooLarge(now time.Time, list []*placement.Partition) {
	b.tooLarge = map[keys.PartitionID]string{}
	for _, p := range list {
		why := fmt.Sprintf("no node has disk space for another replica of %d MiB: free space or add a node", (p.SizeBytes-1)>>20+1)
		b.tooLarge[p.ID] = why
		b.warn(now, "too large", "a partition cannot get the replica it needs", "partition", p.ID.String(), "reason", why)
	}
}
