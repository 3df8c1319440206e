package placement

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
)

// settled says that the cluster is in a state in which evening out makes sense: nobody is silent without being gone, and no cut lasts (O6).
func (v *view) settled(t *Topology) bool {
	for i := range t.Nodes {
		if n := &t.Nodes[i]; !n.Alive && !n.Gone || n.Cuts > 0 {
			return false
		}
	}
	for i := range t.Partitions {
		if p := &t.Partitions[i]; p.Leader == 0 && !v.dead(p) {
			return false
		}
	}
	return true
}

// dead says that a partition has lost its quorum for good: it must not keep the others from being balanced.
func (v *view) dead(p *Partition) bool {
	usable := 0
	for i := range p.Members {
		if m := &p.Members[i]; !m.Learner && !m.Lost && !v.gone(m.Node) {
			usable++
		}
	}
	return usable < p.voters()/2+1
}

func (v *view) planBalance(t *Topology) []Operator {
	moves, transfers := running(t)
	var ops []Operator
	if v.rules.Load.Enabled {
		v.gauge = newGauge(t, v.rules.Load)
		if ops = v.planRelief(t, moves, transfers); len(ops) > 0 {
			return ops
		}
	}
	if !v.rules.LeadersOnly {
		ops = v.fill(t, limit(v.rules.MaxMoves)-moves, v.bestMove)
	}
	taken := map[keys.PartitionID]bool{}
	for i := range ops {
		taken[ops[i].Partition] = true
	}
	return append(ops, v.fill(t, limit(v.rules.MaxTransfers)-transfers, func(p *Partition) candidate {
		if taken[p.ID] {
			return candidate{}
		}
		return v.bestTransfer(p)
	})...)
}

func running(t *Topology) (moves, transfers int) {
	for i := range t.Partitions {
		switch op := t.Partitions[i].Operator; {
		case op == nil:
		case op.Kind == KindMove:
			moves++
		case op.Kind == KindTransfer:
			transfers++
		}
	}
	return moves, transfers
}

// gain is how much a step lowers each of the measures of O5. More of an earlier one beats all of the later ones.
type gain struct{ sites, racks, table, total int }

func (g gain) better(o gain) bool {
	switch {
	case g.sites != o.sites:
		return g.sites > o.sites
	case g.racks != o.racks:
		return g.racks > o.racks
	case g.table != o.table:
		return g.table > o.table
	}
	return g.total > o.total
}

// worth says whether a step lowers the measures: the first one that it changes must go down. Moving one of x things from a place to
// another with y changes the sum of squares by 2(y+1-x), so a difference of one changes nothing.
func (g gain) worth() bool { return g.better(gain{}) }

type candidate struct {
	op   *Operator
	gain gain
}

// fill picks the best candidate again and again, until none is worth it or n were picked.
func (v *view) fill(t *Topology, n int, best func(*Partition) candidate) []Operator {
	var ops []Operator
	taken := map[keys.PartitionID]bool{}
	for len(ops) < n {
		var top candidate
		var of *Partition
		v.round = newSearch(v)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if !v.movable(p) || p.Resting || taken[p.ID] {
				continue
			}
			if c := best(p); c.op != nil && (top.op == nil || c.gain.better(top.gain)) {
				top = c
				of = p
				v.round.toBeat = c.gain
			}
		}
		if top.op == nil {
			return ops
		}
		taken[of.ID] = true
		v.take(of, top.op)
		ops = append(ops, *top.op)
	}
	return ops
}

// movable says whether balancing may touch a partition, apart from its cooldown.
func (v *view) movable(p *Partition) bool {
	return p.Operator == nil && p.Leader != 0 && !v.rules.Frozen[p.ID.Table]
}

// accepts says whether balancing may move a member of p to a node now.
func (v *view) accepts(p *Partition, m *Member, to keys.NodeID) bool {
	return v.takes(to) && p.on(to) == nil && !v.busy(to) && v.fits(p, to, balanceFreePercent) &&
		!v.outranked(p, &Operator{Remove: m.Number}) && !v.sendsEnough(m) && v.keepsSpread(p, to, m.Number)
}

// move is the operator that replaces member m by one on another node.
func (v *view) move(p *Partition, m *Member, to keys.NodeID, why string) *Operator {
	lead := v.gauge != nil && m.Number == p.Leader && cost(p, m) > 0
	return &Operator{Partition: p.ID, Kind: KindMove, Add: newcomer(p, to), Remove: m.Number, Lead: lead, Why: why}
}

// harmless says whether a step for counts leaves nothing that balancing by load or disk use would undo.
func (v *view) harmless(from, to keys.NodeID, load int64, size uint64) bool {
	return v.gauge == nil || v.gauge.keepsLoad(from, to, load) && v.gauge.keepsUse(from, to, size)
}

// bestMove is the move of one replica of p that gains the most. A leader stays where another replica can go.
func (v *view) bestMove(p *Partition) candidate {
	var best candidate
	if !v.round.moveCouldWin(p) {
		return best
	}
	c := v.crowdOf(p, 0)
	for i := range p.Members {
		m := &p.Members[i]
		if m.Learner || !v.healthy(m) {
			continue
		}
		for _, to := range v.order {
			if !v.accepts(p, m, to) {
				continue
			}
			g := v.moveGain(p, c, m.Node, to)
			if !g.worth() || best.op != nil && !g.better(best.gain) && !(g == best.gain && best.op.Remove == p.Leader) {
				continue
			}
			if g.sites > 0 || g.racks > 0 || v.harmless(m.Node, to, cost(p, m), p.SizeBytes) {
				best = candidate{op: v.move(p, m, to, fmt.Sprintf("node %d has more replicas than node %d", m.Node, to)), gain: g}
			}
		}
	}
	return best
}

func (v *view) moveGain(p *Partition, c crowd, from, to keys.NodeID) gain {
	g := gain{
		sites: v.siteGain(p.ID.Table, c.sites, v.site(from), v.site(to)),
		table: v.load.tableReplicas[tableNode{p.ID.Table, from}] - v.load.tableReplicas[tableNode{p.ID.Table, to}] - 1,
		total: v.load.replicas[from] - v.load.replicas[to] - 1,
	}
	if a, b := v.rack(from), v.rack(to); a != b {
		g.racks = c.racks[a] - c.racks[b] - 1
	}
	return g
}

// bestTransfer is the transfer of p's leadership that gains the most.
func (v *view) bestTransfer(p *Partition) candidate {
	var best candidate
	leader := p.member(p.Leader)
	if leader == nil || v.find(p, v.catchingUp) != nil {
		return best
	}
	for i := range p.Members {
		m := &p.Members[i]
		if m.Number == p.Leader || !v.mayBalanceTo(p, leader, m) || !v.harmless(leader.Node, m.Node, LeaderCost(p.Load)-followerCost(p.Load), 0) {
			continue
		}
		g := v.transferGain(p.ID.Table, leader.Node, m.Node)
		if g.better(v.round.toBeat) && v.beyondSlack(p.ID.Table, leader.Node, m.Node) && (best.op == nil || g.better(best.gain)) {
			why := fmt.Sprintf("node %d has more leaders than node %d", leader.Node, m.Node)
			best = candidate{op: &Operator{Partition: p.ID, Kind: KindTransfer, Transfer: m.Number, Why: why}, gain: g}
		}
	}
	return best
}

// catchingUp says that the member may be receiving a snapshot, which a new leader would start over.
func (v *view) catchingUp(m *Member) bool { return m.Lagging && !m.Lost && v.alive(m.Node) }

// beyondSlack says whether the leaders of two nodes differ by so much that moving one is worth the interruption.
func (v *view) beyondSlack(table int32, from, to keys.NodeID) bool {
	inTable, inAll := v.round.of(table).leaders, v.round.leaders
	return v.load.tableLeaders[tableNode{table, from}]-v.load.tableLeaders[tableNode{table, to}] > v.slack(inTable) ||
		v.load.leaders[from]-v.load.leaders[to] > v.slack(inAll)
}

// slack is the difference that is left alone among so many leaders.
func (v *view) slack(leaders int) int {
	share := leaders * v.rules.LeaderSlackPercent / (100 * max(len(v.order), 1))
	return max(limit(v.rules.LeaderSlack), share)
}

func (v *view) transferGain(table int32, from, to keys.NodeID) gain {
	return gain{
		table: v.load.tableLeaders[tableNode{table, from}] - v.load.tableLeaders[tableNode{table, to}] - 1,
		total: v.load.leaders[from] - v.load.leaders[to] - 1,
	}
}

// Outstanding counts the operators of balance that are under way, and one more of each kind if more is to be done: 0 means that the topology
// rests. To plan all of them takes many seconds in a large cluster.
func Outstanding(t *Topology, rules Rules) (moves, transfers int) {
	moves, transfers = running(t)
	rules.Repair, rules.Balance = false, true
	rules.MaxIncoming = len(t.Partitions) + 1
	rules.MaxMoves = moves + 1
	rules.MaxTransfers = transfers + 1
	for _, op := range Plan(t, rules) {
		if op.Kind == KindMove {
			moves++
		} else {
			transfers++
		}
	}
	return moves, transfers
}
