package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Plan proposes operators for partitions that have none and that need one. The order is that of urgency.
func Plan(t *Topology, rules Rules) []Operator {
	v := newView(t, rules)
	var ops []Operator
	quiet := true
	if rules.Repair {
		ops, quiet = v.planRepair(t)
	}
	if rules.Balance && quiet && v.settled(t) {
		ops = append(ops, v.planBalance(t)...)
	}
	return ops
}

// planRepair goes over the partitions in order of need. quiet says that nothing is under way and nothing more is possible: needs that
// no node can serve do not count.
func (v *view) planRepair(t *Topology) (ops []Operator, quiet bool) {
	quiet = true
	for _, p := range byNeed(t, v) {
		if op := p.Operator; op != nil {
			quiet = quiet && (op.Kind == KindMove || op.Kind == KindTransfer)
			continue
		}
		op, later := v.serve(p)
		quiet = quiet && op == nil && !later
		if op != nil {
			v.take(p, op)
			ops = append(ops, *op)
		}
	}
	return ops, quiet
}

// serve plans for the most urgent need of a partition. later says that there will be an operator once nodes take in less.
func (v *view) serve(p *Partition) (op *Operator, later bool) {
	if p.Leader == 0 {
		return nil, false
	}
	if op = v.need(p); op != nil {
		return op, false
	}
	v.unlimited, v.anyTarget = true, true
	later = v.need(p) != nil
	v.unlimited, v.anyTarget = false, false
	return nil, later
}

// byNeed lists the partitions with the fewest healthy voters first.
func byNeed(t *Topology, v *view) []*Partition {
	var byHealthy [][]*Partition
	for i := range t.Partitions {
		p, healthy := &t.Partitions[i], 0
		for j := range p.Members {
			if m := &p.Members[j]; !m.Learner && v.healthy(m) {
				healthy++
			}
		}
		for len(byHealthy) <= healthy {
			byHealthy = append(byHealthy, nil)
		}
		byHealthy[healthy] = append(byHealthy[healthy], p)
	}
	for _, list := range byHealthy {
		slices.SortStableFunc(list, func(a, b *Partition) int {
			return cmp.Or(cmp.Compare(a.ID.Table, b.ID.Table), cmp.Compare(a.ID.Index, b.ID.Index))
		})
	}
	return slices.Concat(byHealthy...)
}

// take counts an operator that was just planned, so that the next one sees its load.
func (v *view) take(p *Partition, op *Operator) {
	if v.gauge != nil {
		v.gauge.take(p, op)
	}
	v.expect(p, op.Add)
	if m := p.member(op.Remove); m != nil {
		v.load.addReplica(p.ID.Table, m.Node, -1)
		if op.Add != nil {
			v.outgoing[m.Node]++
		}
	}
	if m := p.member(op.Transfer); m != nil {
		v.load.addLeader(p.ID.Table, m.Node, 1)
		if old := p.member(p.Leader); old != nil {
			v.load.addLeader(p.ID.Table, old.Node, -1)
		}
	}
}

// need is the operator for the most urgent need of a partition, nil when it has none or when nothing can be done about it now.
func (v *view) need(p *Partition) *Operator {
	if op := cmp.Or(v.relieve(p), v.leaveCut(p), v.goHome(p)); op != nil {
		return op // it takes a moment, and every other need is served the faster
	}
	if m := v.find(p, v.strayLearner); m != nil {
		return v.settleLearner(p, m)
	}
	if m := v.removableLoss(p); m != nil {
		return v.remove(p, KindRepair, m, fmt.Sprintf("member %d has no usable data on node %d", m.Number, m.Node))
	}
	voters := p.voters()
	count := func() string { return fmt.Sprintf("voters: %d, wanted: %d", voters, p.Want) }
	if voters > p.Want {
		if m := v.leastWanted(p); v.keepsSpread(p, 0, m.Number) {
			return v.remove(p, KindShrink, m, count())
		}
		return v.respread(p)
	}
	if op := v.first(p, v.goneVoter, v.repair); op != nil {
		return op
	}
	switch lost := v.find(p, v.lostVoter); {
	case voters < p.Want:
		return v.add(p, KindGrow, count())
	case lost != nil: // O8 has kept it
		return v.replace(p, KindRepair, lost, fmt.Sprintf("member %d has no usable data on node %d", lost.Number, lost.Node))
	case v.find(p, v.goneVoter) != nil:
		return nil
	}
	return cmp.Or(v.first(p, v.drainingVoter, v.drain), v.respread(p))
}

func (v *view) removableLoss(p *Partition) *Member {
	return v.find(p, func(m *Member) bool { return v.lostVoter(m) && v.keepsSpread(p, 0, m.Number) })
}

// first returns the first operator that plan finds for one of some members. Their sites give them different targets.
func (v *view) first(p *Partition, is func(*Member) bool, plan func(*Partition, *Member) *Operator) *Operator {
	for i := range p.Members {
		if m := &p.Members[i]; is(m) {
			if op := plan(p, m); op != nil {
				return op
			}
		}
	}
	return nil
}

func (v *view) repair(p *Partition, gone *Member) *Operator {
	op := v.replace(p, KindRepair, gone, "")
	if op != nil { // while a site is down, every partition comes here in vain
		op.Why = fmt.Sprintf("node %d of member %d is gone", gone.Node, gone.Number)
	}
	return op
}

func (v *view) find(p *Partition, is func(*Member) bool) *Member {
	for i := range p.Members {
		if is(&p.Members[i]) {
			return &p.Members[i]
		}
	}
	return nil
}

func (v *view) strayLearner(m *Member) bool  { return m.Learner }
func (v *view) lostVoter(m *Member) bool     { return !m.Learner && m.Lost }
func (v *view) goneVoter(m *Member) bool     { return !m.Learner && v.gone(m.Node) }
func (v *view) drainingVoter(m *Member) bool { return !m.Learner && v.draining(m.Node) }

// settleLearner decides about a learner that no operator answers for: it joins where a voter is missing or has to be replaced, since
// much may have been copied already; else it goes.
func (v *view) settleLearner(p *Partition, m *Member) *Operator {
	add := m.Member // a copy: operators outlive the topology
	op := &Operator{Partition: p.ID, Kind: KindGrow, Add: &add, Why: fmt.Sprintf("learner %d is left over, and a voter is missing", m.Number)}
	usable := !m.Lost && v.nodes[m.Node] != nil && v.nodes[m.Node].takesAtNeed(true) // it has much of it already
	if usable && p.voters() < p.Want && v.keepsSpread(p, m.Node, 0) {
		return op
	}
	if old := v.find(p, v.goneVoter); usable && old != nil && p.voters() == p.Want && v.keepsSpread(p, m.Node, old.Number) {
		op.Kind, op.Remove = KindRepair, old.Number
		op.Why = fmt.Sprintf("learner %d is left over, and node %d of member %d is gone", m.Number, old.Node, old.Number)
		return op
	}
	return v.remove(p, KindRepair, m, fmt.Sprintf("learner %d is left over", m.Number))
}

func (v *view) remove(p *Partition, kind Kind, m *Member, why string) *Operator {
	if !m.Learner && !v.majorityAfter(p, m, -1) {
		return nil
	}
	return &Operator{Partition: p.ID, Kind: kind, Remove: m.Number, Why: why}
}

func (v *view) add(p *Partition, kind Kind, why string) *Operator {
	node := v.target(p, 0)
	if node == 0 {
		return nil
	}
	return &Operator{Partition: p.ID, Kind: kind, Add: newcomer(p, node), Why: why}
}

func (v *view) replace(p *Partition, kind Kind, m *Member, why string) *Operator {
	node := v.target(p, m.Number)
	if node == 0 {
		return nil
	}
	return &Operator{Partition: p.ID, Kind: kind, Add: newcomer(p, node), Remove: m.Number, Why: why}
}

// relieve moves the leader off a node that should not lead, where somebody else can.
func (v *view) relieve(p *Partition) *Operator {
	m := p.member(p.Leader)
	if m == nil || v.impaired(m.Node) == "" {
		return nil
	}
	heir := v.heir(p)
	if heir == nil {
		return nil
	}
	return &Operator{Partition: p.ID, Kind: KindRelieve, Transfer: heir.Number, Why: fmt.Sprintf("node %d should not lead: %s", m.Node, v.impaired(m.Node))}
}

// leaveCut moves the leader to a voter that more nodes reach, and therefore more clients (O10).
func (v *view) leaveCut(p *Partition) *Operator {
	heir := v.betterConnected(p)
	if heir == nil {
		return nil
	}
	why := fmt.Sprintf("node %d reaches more nodes than node %d", heir.Node, p.member(p.Leader).Node)
	return &Operator{Partition: p.ID, Kind: KindRelieve, Transfer: heir.Number, Why: why}
}

// betterConnected returns the best heir that has fewer cuts than the leader and is not being removed, or nil.
func (v *view) betterConnected(p *Partition) *Member {
	leader := p.member(p.Leader)
	if leader == nil || v.cuts(leader.Node) == 0 || v.nodes[leader.Node].JustCut {
		return nil
	}
	return v.heirAmong(p, func(m *Member) bool {
		return v.cuts(m.Node) < v.cuts(leader.Node) && (p.Operator == nil || p.Operator.Remove != m.Number)
	})
}

// drain moves a replica off its node, or at least the leader where no node can take the replica.
func (v *view) drain(p *Partition, m *Member) *Operator {
	why := fmt.Sprintf("node %d is draining", m.Node)
	if op := v.replace(p, KindDrain, m, why); op != nil {
		return op
	}
	if heir := v.heir(p); heir != nil && m.Number == p.Leader {
		return &Operator{Partition: p.ID, Kind: KindDrain, Transfer: heir.Number, Why: why}
	}
	return nil
}

func newcomer(p *Partition, node keys.NodeID) *metaapi.Member {
	return &metaapi.Member{Number: p.NextMember, Node: node, Learner: true}
}

// target is the best node for a new replica of p, counted as if the member leaving were not there; 0 when there is none now.
func (v *view) target(p *Partition, leaving uint64) keys.NodeID {
	return v.targetAmong(p, leaving, func(keys.NodeID) bool { return true })
}

func (v *view) targetAmong(p *Partition, leaving uint64, wanted func(keys.NodeID) bool) keys.NodeID {
	bound := v.bound(p.ID.Table, p.Want)
	var sites []string
	if bound {
		sites = v.gainingSites(p, leaving)
	}
	if bound && len(sites) == 0 || v.sendsEnough(p.member(leaving)) {
		return 0
	}
	free := func(id keys.NodeID) bool {
		return (!bound || slices.Contains(sites, v.site(id))) && wanted(id) && p.on(id) == nil && v.fits(p, id, repairFreePercent)
	}
	takes := v.taking(free)
	if n := v.nodes[p.Vacated]; n != nil && n.takesAtNeed(true) && free(n.ID) && !slices.ContainsFunc(v.order, takes) {
		takes = func(id keys.NodeID) bool { return id == n.ID }
	}
	return v.best(p.ID.Table, v.crowdOf(p, leaving), func(id keys.NodeID) bool { return takes(id) && !v.busy(id) })
}

// crowd is where the voters of a partition are.
type crowd struct {
	sites spread.Sites
	racks map[string]int
}

func (v *view) crowdOf(p *Partition, leaving uint64) crowd {
	return crowd{v.voterSites(p, leaving), v.racks(p, leaving)}
}

// racks counts the voters of p per rack.
func (v *view) racks(p *Partition, leaving uint64) map[string]int {
	racks := map[string]int{}
	for i := range p.Members {
		if m := &p.Members[i]; m.Number != leaving && !m.Learner {
			racks[v.rack(m.Node)]++
		}
	}
	return racks
}

// better orders nodes for a new replica: the cheaper site, then the emptier rack, then fewer replicas of the table, then fewer replicas at all.
func (v *view) better(table int32, c crowd, a, b keys.NodeID) bool {
	cost := func(id keys.NodeID) int { return v.siteCost(table, v.site(id), c.sites.Count(v.site(id))) }
	return cmp.Or(
		cmp.Compare(cost(a), cost(b)),
		cmp.Compare(c.racks[v.rack(a)], c.racks[v.rack(b)]),
		cmp.Compare(v.load.tableReplicas[tableNode{table, a}], v.load.tableReplicas[tableNode{table, b}]),
		cmp.Compare(v.load.replicas[a], v.load.replicas[b]),
		cmp.Compare(a, b)) < 0
}

// leastWanted is the voter that a partition with too many can best do without.
func (v *view) leastWanted(p *Partition) *Member {
	c := v.crowdOf(p, 0)
	var worst *Member
	for i := range p.Members {
		m := &p.Members[i]
		if !m.Learner && (worst == nil || v.lessWanted(p, c, m, worst)) {
			worst = m
		}
	}
	return worst
}

func (v *view) lessWanted(p *Partition, c crowd, a, b *Member) bool {
	if x, y := v.surplus(p, c.sites, a), v.surplus(p, c.sites, b); x != y {
		return x
	}
	if x, y := v.trouble(p, a), v.trouble(p, b); x != y {
		return x > y
	}
	return v.better(p.ID.Table, c, b.Node, a.Node)
}

// trouble ranks members: the higher, the sooner it goes. A leader goes last, because it would have to be moved first.
func (v *view) trouble(p *Partition, m *Member) int {
	switch {
	case v.gone(m.Node):
		return 5
	case !v.healthy(m):
		return 4
	case v.impaired(m.Node) != "":
		return 3
	case v.draining(m.Node):
		return 2
	case m.Number != p.Leader:
		return 1
	}
	return 0
}
