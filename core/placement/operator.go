package placement

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Kind is the reason for an operator.
type Kind string

// The kinds.
const (
	KindRepair   Kind = "repair"   // a member is lost or its node is gone
	KindGrow     Kind = "grow"     // fewer voters than the table asks for
	KindShrink   Kind = "shrink"   // more voters than the table asks for
	KindDrain    Kind = "drain"    // a member's node is draining
	KindRelieve  Kind = "relieve"  // the leader's node is impaired, or at the end of a cut
	KindMove     Kind = "move"     // balance of replicas
	KindTransfer Kind = "transfer" // balance of leaders
	KindManual   Kind = "manual"   // asked for by a person
)

// Goal is what a KindMove or KindTransfer evens out. The zero value is racks and counts.
type Goal string

// The goals.
const (
	ForLoad Goal = "load"
	ForDisk Goal = "disk"
)

// Operator is the plan for one partition: add a member (learner, then voter), then remove one; or only one of the two; or transfer
// leadership. It is a value that can be stored and picked up by another planner.
type Operator struct {
	Partition keys.PartitionID `json:"partition"`
	Kind      Kind             `json:"kind"`
	// Add is the member to come, nil = none. Its number is the partition's NextMember at the time of planning.
	Add *metaapi.Member `json:"add,omitempty"`
	// Remove is the number of the member to go, 0 = none.
	Remove uint64 `json:"remove,omitempty"`
	// Transfer is the number of the member that shall lead, 0 = none.
	Transfer uint64 `json:"transfer,omitempty"`
	// For is the goal of a balancing step.
	For Goal `json:"for,omitempty"`
	// Lead: Add takes the leadership over from Remove, so that the load goes where the plan has counted it.
	Lead bool `json:"lead,omitempty"`
	// Why is a sentence for people.
	Why string `json:"why"`
}

// String is one line, the form that transcripts and logs have.
func (o *Operator) String() string {
	s := fmt.Sprintf("%s %s", o.Partition, o.Kind)
	if o.Add != nil {
		s += fmt.Sprintf(" +%d@%d", o.Add.Number, o.Add.Node)
	}
	if o.Remove != 0 {
		s += fmt.Sprintf(" -%d", o.Remove)
	}
	if o.Transfer != 0 {
		s += fmt.Sprintf(" ->%d", o.Transfer)
	}
	return s + ": " + o.Why
}

// Verdict is what becomes of an operator.
type Verdict int

// The verdicts.
const (
	Waiting Verdict = iota // nothing can be done now
	Stepping
	Done    // reached, or nothing is left to do
	Changed // the plan itself has to change: Decision.Replacement takes its place
)

// Decision is what an operator needs now.
type Decision struct {
	Verdict Verdict
	// Step of a Stepping operator; its ConfIndex is the caller's to fill in.
	Step metaapi.Step
	// Replacement of a Changed operator.
	Replacement *Operator
	// Why says what a Waiting operator waits for.
	Why string
}

func waiting(format string, args ...any) Decision {
	return Decision{Verdict: Waiting, Why: fmt.Sprintf(format, args...)}
}

func stepping(kind metaapi.StepKind, p *Partition, m metaapi.Member) Decision {
	return Decision{Verdict: Stepping, Step: metaapi.Step{Partition: p.ID, Kind: kind, Member: m}}
}

// Planner answers questions about one topology. It keeps a reference to it and is not safe for concurrent use.
type Planner struct {
	v *view
	t *Topology
}

// NewPlanner indexes a topology, whose slices must not change while the planner is used.
func NewPlanner(t *Topology, rules Rules) *Planner { return &Planner{v: newView(t, rules), t: t} }

// Refresh replaces the nodes and the rules, and keeps the counts of replicas and leaders.
func (pl *Planner) Refresh(nodes []Node, rules Rules) {
	pl.v.rules = rules
	pl.v.setNodes(nodes)
}

// Next says what the operator of p needs now.
func (pl *Planner) Next(p *Partition) Decision {
	op := p.Operator
	switch {
	case op == nil:
		return Decision{Verdict: Done}
	case op.Transfer != 0:
		return pl.v.nextTransfer(p, op.Transfer)
	case pl.v.moot(p, op), !pl.v.allows(p, op):
		return giveUp(p, op)
	}
	if heir := pl.v.betterConnected(p); heir != nil { // the leader may not even reach the new member
		return stepping(metaapi.StepTransferLeader, p, heir.Member)
	}
	if op.Add != nil {
		if d, joined := pl.v.nextAdd(p, op); !joined {
			return d
		}
	}
	return pl.v.nextRemove(p, op.Remove)
}

func (v *view) nextTransfer(p *Partition, to uint64) Decision {
	m := p.member(to)
	switch {
	case m == nil || p.Leader == to || !v.canLead(m):
		return Decision{Verdict: Done}
	case p.Leader == 0:
		return waiting("no serving leader")
	}
	return stepping(metaapi.StepTransferLeader, p, m.Member)
}

// nextAdd brings the new member in. joined says that it is a voter.
func (v *view) nextAdd(p *Partition, op *Operator) (d Decision, joined bool) {
	m := p.member(op.Add.Number)
	switch {
	case m != nil && !m.Learner && (m.Lost || v.gone(m.Node)):
		return giveUp(p, op), false
	case m != nil && !m.Learner:
		return Decision{}, true
	case v.gone(op.Add.Node), m != nil && m.Lost, m == nil && !v.alive(op.Add.Node):
		return giveUp(p, op), false
	case !v.nodes[op.Add.Node].works() && (m == nil || m.Lagging): // it could not take in the rest
		return giveUp(p, op), false
	case p.Leader == 0:
		return waiting("no serving leader"), false
	case m == nil:
		return stepping(metaapi.StepAddLearner, p, *op.Add), false
	case m.Lagging || !v.alive(m.Node):
		return waiting("member %d on node %d is not caught up", m.Number, m.Node), false
	case !v.majorityAfter(p, m, +1):
		return waiting("promoting member %d would leave too few healthy voters", m.Number), false
	}
	return stepping(metaapi.StepPromote, p, m.Member), false
}

// moot says that the reason for the operator is gone: what it repairs is well again, or the replica count was changed back,
// or a voter was lost, which is more urgent than evening out.
func (v *view) moot(p *Partition, op *Operator) bool {
	switch op.Kind {
	case KindRepair:
		old := p.member(op.Remove)
		return old != nil && !old.Learner && v.healthy(old) && p.voters() <= p.Want
	case KindGrow:
		return !p.votes(op.Add) && p.voters() >= p.Want
	case KindShrink:
		old := p.member(op.Remove)
		return old != nil && !old.Learner && p.voters() <= p.Want || v.shrinkYields(p, op)
	case KindMove, KindDrain, KindManual:
		return v.outranked(p, op)
	case kindSpread:
		return p.voters() <= p.Want && v.outranked(p, op)
	}
	return false
}

// outranked says that a voter other than the one to be removed needs repair first.
func (v *view) outranked(p *Partition, op *Operator) bool {
	return v.find(p, func(m *Member) bool { return m.Number != op.Remove && (v.lostVoter(m) || v.goneVoter(m)) }) != nil
}

// shrinkYields is outranked, unless the next plan would begin with a shrink of the same urgency.
func (v *view) shrinkYields(p *Partition, op *Operator) bool {
	if old := p.member(op.Remove); old != nil && (v.gone(old.Node) || v.surplus(p, v.voterSites(p, 0), old)) {
		return v.removableLoss(p) != nil
	}
	return v.outranked(p, op)
}

// giveUp ends an operator early. A learner that it has added is taken out again; what became a voter is left to the next plan.
func giveUp(p *Partition, op *Operator) Decision {
	if op.Add == nil || p.member(op.Add.Number) == nil || p.votes(op.Add) {
		return Decision{Verdict: Done}
	}
	why := fmt.Sprintf("learner %d on node %d is not needed or not usable any more", op.Add.Number, op.Add.Node)
	return Decision{Verdict: Changed, Replacement: &Operator{Partition: p.ID, Kind: op.Kind, Remove: op.Add.Number, Why: why}}
}

func (v *view) nextRemove(p *Partition, number uint64) Decision {
	m := p.member(number)
	switch {
	case m == nil:
		return Decision{Verdict: Done}
	case p.Leader == 0:
		return waiting("no serving leader")
	case m.Learner:
		return stepping(metaapi.StepRemove, p, m.Member)
	case !v.majorityAfter(p, m, -1):
		return waiting("removing member %d would leave too few healthy voters", m.Number)
	case p.Leader != number:
		return stepping(metaapi.StepRemove, p, m.Member)
	}
	if heir := v.heir(p); heir != nil {
		return stepping(metaapi.StepTransferLeader, p, heir.Member)
	}
	return waiting("member %d is the leader and no other can take over", number)
}

// majorityAfter says whether the healthy voters still are a majority once m has become a voter (+1) or has left (-1): O2.
func (v *view) majorityAfter(p *Partition, m *Member, change int) bool {
	voters, healthy := p.voters()+change, 0
	for i := range p.Members {
		o := &p.Members[i]
		counts := !o.Learner
		if o.Number == m.Number {
			counts = change > 0
		}
		if counts && v.healthy(o) {
			healthy++
		}
	}
	return healthy >= voters/2+1 && (change > 0 || !v.commits(p, 0) || v.commits(p, m.Number))
}

// commits reports whether a partition could commit writes with the disks that it has, once a member has left. 0 = none leaves.
func (v *view) commits(p *Partition, leaving uint64) bool {
	var voters spread.Group
	for i := range p.Members {
		if m := &p.Members[i]; !m.Learner && m.Number != leaving {
			voters = append(voters, spread.Voter{Node: uint32(m.Node), Current: v.healthy(m) && v.impaired(m.Node) == ""})
		}
	}
	return spread.Faults{}.Without(voters, func(uint32) bool { return false }).Commits
}

// heir is the voter that should lead instead of the present leader.
func (v *view) heir(p *Partition) *Member {
	if op := p.Operator; op != nil && op.Lead && op.Add != nil {
		if m := p.member(op.Add.Number); m != nil && m.Number != p.Leader && v.canLead(m) {
			return m
		}
	}
	return v.heirAmong(p, func(*Member) bool { return true })
}

func (v *view) heirAmong(p *Partition, wanted func(*Member) bool) (best *Member) {
	for i := range p.Members {
		m := &p.Members[i]
		if m.Number == p.Leader || !v.canLead(m) || !wanted(m) {
			continue
		}
		if best == nil || v.betterLeader(p.ID.Table, m.Node, best.Node) {
			best = m
		}
	}
	return best
}

// betterLeader orders nodes for a leader: fewer cuts, then the better home site, then fewer leaders of the table, then fewer leaders at all.
func (v *view) betterLeader(table int32, a, b keys.NodeID) bool {
	if x, y := v.cuts(a), v.cuts(b); x != y {
		return x < y
	}
	if x, y := v.preference(table, a), v.preference(table, b); x != y {
		return x > y
	}
	if x, y := v.load.tableLeaders[tableNode{table, a}], v.load.tableLeaders[tableNode{table, b}]; x != y {
		return x < y
	}
	if x, y := v.load.leaders[a], v.load.leaders[b]; x != y {
		return x < y
	}
	return a < b
}
