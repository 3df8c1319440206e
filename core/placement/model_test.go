package placement

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// model carries steps out as raft groups would, and checks after each one what placement promises.
type model struct {
	t     Topology
	rules Rules
	log   []string
	// slow: learners need an extra round to catch up.
	slow bool
	errs []string
}

func (m *model) failf(format string, args ...any) {
	m.errs = append(m.errs, fmt.Sprintf(format, args...))
}

// round plans once and lets every operator make one step. It says whether anything moved.
func (m *model) round() bool {
	moved := false
	m.elect()
	for _, op := range Plan(&m.t, m.rules) {
		p := m.partition(op.Partition)
		if p.Operator != nil {
			m.failf("O4: second operator for %s", p.ID)
		}
		if op.Add != nil {
			m.checkTarget(p, op.Add)
			p.NextMember = max(p.NextMember, op.Add.Number+1)
		}
		p.Operator = &op
		m.log = append(m.log, "plan "+op.String())
		moved = true
	}
	m.checkIncoming()
	for i := range m.t.Partitions {
		moved = m.advance(&m.t.Partitions[i]) || moved
	}
	return moved
}

func (m *model) advance(p *Partition) bool {
	if p.Operator == nil {
		return m.catchUp(p)
	}
	d := NewPlanner(&m.t, m.rules).Next(p)
	switch d.Verdict {
	case Done:
		p.Operator = nil
	case Changed:
		p.Operator = d.Replacement
		m.log = append(m.log, "change "+d.Replacement.String())
	case Stepping:
		m.log = append(m.log, fmt.Sprintf("%s %s %d@%d", p.ID, d.Step.Kind, d.Step.Member.Number, d.Step.Member.Node))
		m.step(p, d.Step)
	default:
		return m.catchUp(p)
	}
	m.catchUp(p)
	return true
}

func (m *model) catchUp(p *Partition) bool {
	moved := false
	for i := range p.Members {
		if o := &p.Members[i]; o.Lagging && m.node(o.Node).Alive {
			o.Lagging, moved = false, true
		}
	}
	return moved
}

func (m *model) step(p *Partition, s metaapi.Step) {
	if m.usable(p) < p.voters()/2+1 {
		m.failf("step %s of %s without a quorum", s.Kind, p.ID)
	}
	defer func(before spread.Sites) {
		if after := m.sites(p); m.bound(p) && before.Excess() == 0 && after.Excess() > 0 {
			m.failf("O8: %s of %s leads from %v to %v", s.Kind, p.Operator, before, after)
		}
	}(m.sites(p))
	switch s.Kind {
	case metaapi.StepAddLearner:
		for _, o := range p.Members {
			if o.Node == s.Member.Node {
				m.failf("O3: %s already has member %d on node %d", p.ID, o.Number, o.Node)
			}
		}
		p.Members = append(p.Members, Member{Member: s.Member, Lagging: m.slow})
	case metaapi.StepPromote:
		o := p.member(s.Member.Number)
		if o == nil || !o.Learner || o.Lagging {
			m.failf("promote of %d in %s: %+v", s.Member.Number, p.ID, o)
			return
		}
		o.Learner = false
	case metaapi.StepRemove:
		if p.Leader == s.Member.Number {
			m.failf("O2: leader %d of %s removed", p.Leader, p.ID)
		}
		p.Members = slices.DeleteFunc(p.Members, func(o Member) bool { return o.Number == s.Member.Number })
	case metaapi.StepTransferLeader:
		if o := p.member(s.Member.Number); o == nil || o.Learner || !m.node(o.Node).Alive || o.Lost {
			m.failf("transfer of %s to %d", p.ID, s.Member.Number)
		}
		p.Leader = s.Member.Number
	}
	if healthy := m.usable(p); healthy < p.voters()/2+1 {
		m.failf("O2: %s has %d usable of %d voters after %s of %d", p.ID, healthy, p.voters(), s.Kind, s.Member.Number)
	}
}

// usable counts the voters that could answer the leader now.
func (m *model) usable(p *Partition) int {
	n := 0
	for _, o := range p.Members {
		if !o.Learner && !o.Lost && m.node(o.Node).Alive {
			n++
		}
	}
	return n
}

// elect does what raft does when a leader's node dies.
func (m *model) elect() {
	for i := range m.t.Partitions {
		p := &m.t.Partitions[i]
		if l := p.member(p.Leader); l != nil && m.node(l.Node).Alive && !l.Lost && m.usable(p) >= p.voters()/2+1 {
			continue
		}
		p.Leader = 0
		if m.usable(p) < p.voters()/2+1 {
			continue
		}
		for _, o := range p.Members {
			if !o.Learner && !o.Lost && m.node(o.Node).Alive {
				p.Leader = o.Number
				break
			}
		}
	}
}

func (m *model) checkTarget(p *Partition, add *metaapi.Member) {
	if o := p.member(add.Number); o != nil && o.Learner && o.Node == add.Node {
		return // a learner that was left behind
	}
	if n := m.node(add.Node); !n.takes() && (!n.takesAtNeed(false) || !m.bound(p) && slices.ContainsFunc(m.t.Nodes, func(o Node) bool { return o.takes() && p.on(o.ID) == nil })) {
		m.failf("%s: node %d cannot take a replica", p.ID, add.Node)
	}
	if o := p.on(add.Node); o != nil {
		m.failf("O3: %s already has member %d on node %d", p.ID, o.Number, o.Node)
	}
}

func (m *model) checkIncoming() {
	in := map[keys.NodeID]int{}
	for _, p := range m.t.Partitions {
		if p.Operator != nil && p.Operator.Add != nil {
			if o := p.member(p.Operator.Add.Number); o == nil || o.Learner {
				in[p.Operator.Add.Node]++
			}
		}
	}
	for node, n := range in {
		if n > limit(m.rules.MaxIncoming) {
			m.failf("O4: node %d takes in %d replicas", node, n)
		}
	}
}

func (m *model) partition(id keys.PartitionID) *Partition {
	for i := range m.t.Partitions {
		if m.t.Partitions[i].ID == id {
			return &m.t.Partitions[i]
		}
	}
	return nil
}

func (m *model) node(id keys.NodeID) *Node {
	for i := range m.t.Nodes {
		if m.t.Nodes[i].ID == id {
			return &m.t.Nodes[i]
		}
	}
	return &Node{Gone: true}
}

// create adds a table as a new cluster would: placed, then led by the member that placement meant to lead.
func (m *model) create(table, partitions int32, replicas int) error {
	placed, err := Place(&m.t, m.rules, table, 0, partitions, replicas)
	if err != nil {
		return err
	}
	for index, nodes := range placed {
		p := Partition{ID: keys.PartitionID{Table: table, Index: int32(index)}, Want: replicas, Leader: 1, NextMember: uint64(len(nodes) + 1)}
		for i, n := range nodes {
			p.Members = append(p.Members, Member{Member: metaapi.Member{Number: uint64(i + 1), Node: n}})
		}
		m.t.Partitions = append(m.t.Partitions, p)
	}
	return nil
}
