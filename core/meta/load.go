package meta

import (
	"cmp"
	"maps"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
)

// LoadOptions configure balancing by load and disk use. The zero value balances only counts.
type LoadOptions struct {
	Enabled      bool
	MinLoad      int64         // units per second below which no node is overloaded
	Sustain      time.Duration // how long an imbalance must last before it is relieved: 30s
	Cooldown     time.Duration // how long a partition is exempt from balancing after a step: 5min
	BytesPerHour int64         // budget for copying replicas: 100 GiB
}

func (o *LoadOptions) setDefaults() {
	o.Sustain = cmp.Or(o.Sustain, 30*time.Second)
	o.Cooldown = cmp.Or(o.Cooldown, 5*time.Minute)
	o.BytesPerHour = cmp.Or(o.BytesPerHour, 100<<30)
}

// pacer is the part of load balancing that depends on time, which package placement leaves to its
// caller. None of it is stored: a new leader starts without cooldowns and with the full budget.
type pacer struct {
	opts       *LoadOptions
	load, disk relief
	restUntil  map[keys.PartitionID]time.Time
	spent      float64 // bytes of the budget in use; decays at BytesPerHour
	spentAt    time.Time
	diskMoves  map[keys.NodeID]runningDiskMove
	// settleUntil lets the reported free space follow a move between disks before the next is planned.
	settleUntil time.Time
}

// relief tracks one measure, load or disk use.
type relief struct {
	since time.Time // start of the current imbalance, zero if there is none
	until time.Time // steps are planned until then, also for nodes between the target and the trigger
}

type runningDiskMove struct {
	placement.DiskMove
	// progressed is when the move began, or last exceeded copied. A retry that only repeats earlier
	// work is no progress.
	progressed time.Time
	copied     uint64
}

func newPacer(opts *LoadOptions) *pacer {
	return &pacer{opts: opts, restUntil: map[keys.PartitionID]time.Time{}, diskMoves: map[keys.NodeID]runningDiskMove{}}
}

func (r *relief) observe(now time.Time, pressure bool, sustain time.Duration) {
	switch {
	case !pressure:
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = now
	case now.Sub(r.since) >= sustain:
		r.until = now.Add(sustain)
	}
}

// observe records the current imbalance, refills the budget, and expires cooldowns.
func (pc *pacer) observe(now time.Time, p placement.Pressure) {
	pc.load.observe(now, p.Load, pc.opts.Sustain)
	pc.disk.observe(now, p.Disk, pc.opts.Sustain)
	pc.spent, pc.spentAt = max(0, pc.spent-now.Sub(pc.spentAt).Hours()*float64(pc.opts.BytesPerHour)), now
	maps.DeleteFunc(pc.restUntil, func(_ keys.PartitionID, until time.Time) bool { return !now.Before(until) })
}

func (pc *pacer) rules(now time.Time) placement.LoadRules {
	return placement.LoadRules{
		Enabled: pc.opts.Enabled, MinLoad: pc.opts.MinLoad, BudgetBytes: pc.opts.BytesPerHour - int64(pc.spent),
		Relieve: placement.Pressure{Load: now.Before(pc.load.until), Disk: now.Before(pc.disk.until)},
	}
}

// rest restarts the cooldown of a partition.
func (pc *pacer) rest(now time.Time, id keys.PartitionID) {
	pc.restUntil[id] = now.Add(pc.opts.Cooldown)
}

func (pc *pacer) resting(id keys.PartitionID) bool { return !pc.restUntil[id].IsZero() }

// started records a new load or disk operator: it starts the cooldown, and charges a copy of size
// bytes to the budget.
func (pc *pacer) started(now time.Time, op *placement.Operator, size uint64) {
	switch op.For {
	case placement.ForLoad:
		pc.load.until = now.Add(pc.opts.Sustain)
	case placement.ForDisk:
		pc.disk.until = now.Add(pc.opts.Sustain)
	default:
		return
	}
	pc.rest(now, op.Partition)
	if op.Add != nil {
		pc.spent += float64(size)
	}
}

// diskMoveOf is the order for a node, the zero value if there is none.
func (pc *pacer) diskMoveOf(id keys.NodeID) metaapi.DiskMove {
	return pc.diskMoves[id].DiskMove.DiskMove
}

// copiedOf is the reported progress of a replica's move between disks.
func (b *balancer) copiedOf(id keys.ReplicaID) uint64 {
	if p := b.state.partitions[id.Partition]; p != nil {
		if m := p.member(id.Member); m != nil {
			if r := b.nodes.report(p.ID, m); r != nil {
				return r.MovedBytes
			}
		}
	}
	return 0
}

// planDisks ends the moves between a node's disks that are done or no longer safe, and starts new ones.
// The partitions of operators that the tx has started are left out.
func (b *balancer) planDisks(tx *tx, t *placement.Topology, rules placement.Rules) {
	pc := b.pacer
	if len(pc.diskMoves) > 0 {
		pl := b.planner()
		for node, move := range pc.diskMoves {
			id := move.Replica.Partition
			pc.rest(tx.now, id)
			if copied := b.copiedOf(move.Replica); copied > move.copied {
				move.progressed, move.copied = tx.now, copied
				pc.diskMoves[node] = move
			}
			stalled := tx.now.Sub(move.progressed) > b.opts.OperatorExpiry
			if p := pl.partition(id); p == nil || !pl.Continues(p, move.DiskMove.DiskMove) || stalled {
				b.log.Info("move between disks ends", "replica", move.Replica.String(), "node", node)
				delete(pc.diskMoves, node)
				pc.settleUntil = tx.now.Add(pc.opts.Sustain)
			}
		}
	}
	if tx.now.Before(pc.settleUntil) {
		return
	}
	rules.Load = pc.rules(tx.now)
	for _, move := range placement.PlanDisks(t, rules) {
		if id := move.Replica.Partition; !tx.staged(partitionRow(id)) {
			b.log.Info("move between disks begins", "replica", move.Replica.String(), "reason", move.Why)
			pc.diskMoves[move.Node] = runningDiskMove{DiskMove: move, progressed: tx.now}
			pc.spent += float64(move.SizeBytes)
			pc.rest(tx.now, id)
		}
	}
}
