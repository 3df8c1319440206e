package placement

import (
	"flag"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var seeds = flag.Uint64("seeds", 400, "random histories to run")

// Random clusters are hit by random events while operators run. The model checks O2, O3 and O4 at each step; in the end, with
// everybody calm, the topology must come to rest, whole as far as nodes and quorums allow.
//
//suite:norace
func TestRandomTopologies(t *testing.T) {
	for seed := range testenv.Count(*seeds/6, *seeds) {
		r := rand.New(rand.NewPCG(seed, 7))
		m := randomModel(t, r)
		for range 30 {
			m.disturb(r)
			for range r.IntN(6) {
				m.round()
			}
		}
		m.finish(t, seed)
		if t.Failed() {
			return
		}
	}
}

func randomModel(t *testing.T, r *rand.Rand) *model {
	m := &model{slow: true, rules: Rules{
		RackLabel: "rack", Repair: true, Balance: true,
		MaxIncoming: 1 + r.IntN(3), MaxMoves: 1 + r.IntN(3), MaxTransfers: 1 + r.IntN(3),
		LeaderSlack: r.IntN(4), LeaderSlackPercent: 25 * r.IntN(3),
	}}
	racks := 1 + r.IntN(4)
	for i := range 3 + r.IntN(6) {
		m.t.Nodes = append(m.t.Nodes, Node{ID: keys.NodeID(i + 1), Alive: true, Labels: map[string]string{"rack": strconv.Itoa(r.IntN(racks))}})
	}
	for table := range int32(1 + r.IntN(2)) {
		if err := m.create(table+1, 1<<(1+r.IntN(4)), 1+r.IntN(3)); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func (m *model) disturb(r *rand.Rand) {
	n := &m.t.Nodes[r.IntN(len(m.t.Nodes))]
	p := &m.t.Partitions[r.IntN(len(m.t.Partitions))]
	switch r.IntN(11) {
	case 0:
		n.Alive = false
	case 1:
		n.Gone = !n.Alive
	case 2, 3:
		n.Alive, n.Gone = true, false
	case 4:
		m.wipe(n.ID)
	case 5:
		n.Draining = !n.Draining
	case 6:
		n.Full = !n.Full
	case 7:
		p.Members[r.IntN(len(p.Members))].Lagging = true
	case 8:
		want := 1 + r.IntN(4)
		for i := range m.t.Partitions {
			m.t.Partitions[i].Want = want
		}
	case 9:
		if n.Slow = !n.Slow; n.Slow {
			n.Impaired = "its disk is slow"
		} else {
			n.Impaired = ""
		}
	case 10:
		n.Impaired, n.Slow = "its disk is full", false
	}
}

// wipe loses every member that the node has now, unless that would be the end of a partition's quorum.
func (m *model) wipe(node keys.NodeID) {
	for i := range m.t.Partitions {
		p := &m.t.Partitions[i]
		o := p.on(node)
		if o == nil {
			continue
		}
		o.Lost = true
		if m.usable(p) < p.voters()/2+1 {
			o.Lost = false
		}
	}
}

func (m *model) finish(t *testing.T, seed uint64) {
	for i := range m.t.Nodes {
		n := &m.t.Nodes[i]
		*n = Node{ID: n.ID, Labels: n.Labels, Alive: true}
	}
	rounds := 0
	for ; m.round() && rounds < 3000; rounds++ {
	}
	if rounds >= 3000 {
		t.Errorf("seed %d: no rest, last steps %v", seed, m.log[max(0, len(m.log)-12):])
	}
	for i := range m.t.Partitions {
		m.checkWhole(t, seed, &m.t.Partitions[i])
	}
	for _, e := range m.errs {
		t.Errorf("seed %d: %s", seed, e)
	}
	m.checkSlack(t, seed)
	if moves, transfers := Outstanding(&m.t, m.rules); moves+transfers != 0 {
		t.Errorf("seed %d: at rest, yet %d moves and %d transfers are outstanding", seed, moves, transfers)
	}
}

// checkSlack holds the leaders at rest to the slack: a leader whose other replica is on a node that leads less by more than that would have moved,
// unless evening out the table comes first.
func (m *model) checkSlack(t *testing.T, seed uint64) {
	v := newView(&m.t, m.rules)
	for i := range m.t.Partitions {
		p := &m.t.Partitions[i]
		leader := p.member(p.Leader)
		for j := range p.Members {
			o := &p.Members[j]
			if leader == nil || o.Learner || o.Number == p.Leader {
				continue
			}
			leads := func(n keys.NodeID) int { return v.load.tableLeaders[tableNode{p.ID.Table, n}] }
			if in := leads(leader.Node) - leads(o.Node); in > v.slack(m.leaders(p.ID.Table)) {
				t.Errorf("seed %d: node %d leads %d more of table %d than node %d", seed, leader.Node, in, p.ID.Table, o.Node)
			}
		}
	}
}

func (m *model) leaders(table int32) (n int) {
	for i := range m.t.Partitions {
		if p := &m.t.Partitions[i]; p.ID.Table == table && p.Leader != 0 {
			n++
		}
	}
	return n
}

func (m *model) checkWhole(t *testing.T, seed uint64, p *Partition) {
	want := min(p.Want, len(m.t.Nodes))
	seen := map[keys.NodeID]bool{}
	for _, o := range p.Members {
		if seen[o.Node] {
			t.Errorf("seed %d: O3: two members of %s on node %d", seed, p.ID, o.Node)
		}
		seen[o.Node] = true
	}
	if m.usable(p) != want || len(p.Members) != want || p.Operator != nil {
		t.Errorf("seed %d: %s ends with %+v, operator %v, want %d members", seed, p.ID, p.Members, p.Operator, want)
	}
}

// The checks of the model find a planner that breaks its promises.
func TestModelFindsPlantedFaults(t *testing.T) {
	m := &model{rules: Rules{Repair: true}}
	for i := range 3 {
		m.t.Nodes = append(m.t.Nodes, Node{ID: keys.NodeID(i + 1), Alive: true})
	}
	if err := m.create(1, 2, 3); err != nil {
		t.Fatal(err)
	}
	m.t.Nodes[2].Alive = false
	p := &m.t.Partitions[0]
	m.step(p, stepping("remove", p, p.Members[1].Member).Step)
	if len(m.errs) == 0 {
		t.Error("a step that leaves no majority passed")
	}
	m.errs = nil
	m.step(p, stepping("add-learner", p, *newcomer(p, 1)).Step)
	if len(m.errs) == 0 {
		t.Error("a second member on a node passed")
	}
}
