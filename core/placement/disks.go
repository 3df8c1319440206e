package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// DiskMove moves a follower from one of its node's disks to another.
type DiskMove struct {
	metaapi.DiskMove
	Node      keys.NodeID
	From      string
	SizeBytes uint64
	Why       string
}

// PlanDisks proposes at most one move for each node that is not moving a replica already: the largest
// follower of its fullest disk that the emptiest one can take without becoming the fuller of the two.
func PlanDisks(t *Topology, rules Rules) (moves []DiskMove) {
	if !rules.Load.Enabled || !rules.Balance || rules.LeadersOnly {
		return nil
	}
	v := newView(t, rules)
	if !v.settled(t) {
		return nil
	}
	budget, taken := rules.Load.BudgetBytes, map[keys.PartitionID]bool{}
	for _, id := range v.order {
		n := v.nodes[id]
		if len(n.Disks) < 2 || n.MovingReplica || !n.stays() || budget <= 0 {
			continue
		}
		if move := v.evenDisks(t, n, taken); move.SizeBytes > 0 {
			moves, taken[move.Replica.Partition] = append(moves, move), true
			budget -= int64(move.SizeBytes)
		}
	}
	return moves
}

func (v *view) evenDisks(t *Topology, n *Node, taken map[keys.PartitionID]bool) (best DiskMove) {
	use := func(d metaapi.Disk, bytes int64) float64 {
		return float64(usedBytes(d)+bytes) / float64(max(d.CapacityBytes, 1))
	}
	byUse := func(a, b metaapi.Disk) int { return cmp.Compare(use(a, 0), use(b, 0)) }
	from, to := slices.MaxFunc(n.Disks, byUse), slices.MinFunc(n.Disks, byUse)
	if use(from, 0) <= diskFloor || use(from, 0)-use(to, 0) <= diskTrigger {
		return best
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		m, size := p.on(n.ID), int64(p.SizeBytes)
		if m == nil || m.Dir != from.Dir || p.SizeBytes <= best.SizeBytes || p.Resting || taken[p.ID] || !v.canPause(p, m) ||
			float64(size) < minDiskGain*float64(from.CapacityBytes) || use(to, size) > use(from, -size) {
			continue
		}
		best = DiskMove{
			DiskMove: metaapi.DiskMove{Replica: keys.ReplicaID{Partition: p.ID, Member: m.Number}, Dir: to.Dir},
			Node:     n.ID, From: from.Dir, SizeBytes: p.SizeBytes,
			Why: fmt.Sprintf("on node %d, %s is %.0f%% full and %s is %.0f%%", n.ID, from.Dir, 100*use(from, 0), to.Dir, 100*use(to, 0)),
		}
	}
	return best
}

// canPause reports whether p keeps serving while member m restarts on another disk.
func (v *view) canPause(p *Partition, m *Member) bool {
	return v.movable(p) && m.Number != p.Leader && p.voters() >= 3 &&
		v.find(p, func(o *Member) bool { return o.Learner || !v.healthy(o) }) == nil
}

// Continues reports whether a move between disks is still needed and safe.
func (pl *Planner) Continues(p *Partition, move metaapi.DiskMove) bool {
	m := p.member(move.Replica.Member)
	return pl.v.rules.Balance && !pl.v.rules.LeadersOnly && m != nil && m.Dir != move.Dir && pl.v.canPause(p, m)
}
