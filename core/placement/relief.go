package placement

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Pressures reports the measures in which a node is beyond the trigger and some step would relieve it,
// whatever the cooldowns and the budget. A node that is busy with one hot partition causes none.
func Pressures(t *Topology, rules Rules) Pressure {
	if !rules.Load.Enabled {
		return Pressure{}
	}
	v := newView(t, rules)
	v.gauge, v.unlimited = newGauge(t, rules.Load), true
	v.gauge.budget = 1
	return Pressure{
		Load: v.possible(t, v.loadTransfer(loadTrigger)) || v.possible(t, v.loadMove),
		Disk: v.possible(t, v.diskMove(diskTrigger)),
	}
}

// possible reports whether any partition has a step, now or after its cooldown.
func (v *view) possible(t *Topology, best func(*Partition) candidate) bool {
	for i := range t.Partitions {
		if p := &t.Partitions[i]; v.movable(p) && best(p).op != nil {
			return true
		}
	}
	return false
}

// planRelief plans one kind of step. Replicas are copied for load only when no transfer would help.
func (v *view) planRelief(t *Topology, moves, transfers int) (ops []Operator) {
	relieve := v.rules.Load.Relieve
	moves = limit(v.rules.MaxMoves) - moves
	if relieve.Load {
		ops = v.fill(t, limit(v.rules.MaxTransfers)-transfers, v.loadTransfer(loadTarget))
		if len(ops) == 0 && transfers == 0 && !v.possible(t, v.loadTransfer(loadTrigger)) {
			ops = v.fill(t, moves, v.loadMove)
		}
	}
	if len(ops) == 0 && relieve.Disk {
		ops = v.fill(t, moves, v.diskMove(diskTarget))
	}
	return ops
}

// loadGain is half of what moving load takes off the sum of the squared loads, or 0 if the step is not
// worth it. least is the smallest load to move, as a share of the mean.
func (g *gauge) loadGain(from, to keys.NodeID, load int64, least float64) int {
	gap := g.load[from] - g.load[to] - load
	if float64(load) < least*g.meanLoad || float64(gap) < loadMargin*g.meanLoad {
		return 0
	}
	return int(load * gap)
}

func (g *gauge) whyLoad(from, to keys.NodeID, load int64) string {
	return fmt.Sprintf("node %d has %.2fx the mean load and node %d has %.2fx; this moves %.2fx (%d units/s)",
		from, g.ofMean(from), to, g.ofMean(to), float64(load)/g.meanLoad, load)
}

// loadTransfer finds the best transfer of a partition's leadership off a node that is above the level.
func (v *view) loadTransfer(level float64) func(*Partition) candidate {
	g := v.gauge
	return func(p *Partition) (best candidate) {
		leader, load := p.member(p.Leader), LeaderCost(p.Load)-followerCost(p.Load)
		if leader == nil || float64(g.load[leader.Node]) <= g.loadLevel(level) || v.find(p, v.catchingUp) != nil {
			return best
		}
		for i := range p.Members {
			m := &p.Members[i]
			if n := g.loadGain(leader.Node, m.Node, load, minTransferGain); n > best.gain.total && v.mayBalanceTo(p, leader, m) {
				op := &Operator{Partition: p.ID, Kind: KindTransfer, For: ForLoad, Transfer: m.Number, Why: g.whyLoad(leader.Node, m.Node, load)}
				best = candidate{op, gain{total: n}}
			}
		}
		return best
	}
}

// loadMove is the best move of one of p's replicas off a node that is above the trigger.
func (v *view) loadMove(p *Partition) candidate {
	g := v.gauge
	c := v.reliefMove(p, ForLoad,
		func(from keys.NodeID) bool { return float64(g.load[from]) > g.loadLevel(loadTrigger) },
		func(m *Member, to keys.NodeID) int {
			if !g.keepsUse(m.Node, to, p.SizeBytes) {
				return 0
			}
			return g.loadGain(m.Node, to, cost(p, m), minMoveGain)
		})
	if c.op != nil {
		m := p.member(c.op.Remove)
		c.op.Why = g.whyLoad(m.Node, c.op.Add.Node, cost(p, m)) + ", which no leader transfer can achieve"
	}
	return c
}

// diskMove finds the best move of a replica off a node whose disk use is above the level.
func (v *view) diskMove(level float64) func(*Partition) candidate {
	g := v.gauge
	return func(p *Partition) candidate {
		size := int64(p.SizeBytes)
		c := v.reliefMove(p, ForDisk,
			func(from keys.NodeID) bool {
				return g.use(from, 0) > g.useLevel(level) && float64(size) >= minDiskGain*float64(g.capacity[from])
			},
			func(m *Member, to keys.NodeID) int {
				after := g.use(to, size)
				if g.capacity[to] == 0 || after > headroom*g.useLevel(diskTarget) || !g.keepsLoad(m.Node, to, cost(p, m)) {
					return 0
				}
				return int(float64(size) * (g.use(m.Node, 0) - after))
			})
		if c.op != nil {
			from, to := p.member(c.op.Remove).Node, c.op.Add.Node
			c.op.Why = fmt.Sprintf("the disks of node %d are %.0f%% full and those of node %d are %.0f%%, with a mean of %.0f%%",
				from, 100*g.use(from, 0), to, 100*g.use(to, 0), 100*g.meanUse)
		}
		return c
	}
}

// reliefMove is the move of a replica of p, from a node that is over, with the highest positive worth. It
// never crowds a site or a rack.
func (v *view) reliefMove(p *Partition, goal Goal, over func(keys.NodeID) bool, worth func(*Member, keys.NodeID) int) (best candidate) {
	if v.rules.LeadersOnly || v.gauge.budget <= 0 || !slices.ContainsFunc(p.Members, func(m Member) bool { return over(m.Node) }) {
		return best
	}
	c := v.crowdOf(p, 0)
	for i := range p.Members {
		m := &p.Members[i]
		if m.Learner || !v.healthy(m) || !over(m.Node) {
			continue
		}
		for _, to := range v.order {
			leavesHome := m.Number == p.Leader && v.preference(p.ID.Table, to) < v.preference(p.ID.Table, m.Node) // its load would come back
			if g := v.moveGain(p, c, m.Node, to); g.sites < 0 || g.racks < 0 || leavesHome || !v.accepts(p, m, to) {
				continue
			}
			if n := worth(m, to); n > best.gain.total {
				best = candidate{v.move(p, m, to, ""), gain{total: n}}
				best.op.For = goal
			}
		}
	}
	return best
}
