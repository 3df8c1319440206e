package metagroup

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/memberlog"
)

// A majority that starts from old disks repeats terms, so raft cannot tell its log from the lost one.
// Members therefore compare their timelines in each roll call. See DESIGN.md.

// guarded is a Group that can be kept apart from another history.
type guarded interface {
	AcceptFrom(func(member uint64, leads bool, own stream.Trail) bool)
	Hold(reason error)
	PendingTrail() stream.Trail
}

var _ guarded = (*replica.Group)(nil)

func summarize(g Group, st replica.Status, confirmed bool) *memberlog.Summary {
	s := &memberlog.Summary{
		Timelines: st.Trail.Timelines.Bytes(), Applied: st.Trail.Index, Last: max(st.LastIndex, st.Applied),
		Replaying: !confirmed && st.Quarantined == "" && st.Applied < st.Commit,
	}
	if g, ok := g.(guarded); ok && !s.Replaying && st.Quarantined == "" && st.Applied < st.LastIndex {
		pending := g.PendingTrail()
		s.Pending, s.PendingTo = pending.Timelines.Bytes(), pending.Index
	}
	return s
}

// agrees reports whether a replica may listen to a member. One whose unapplied entries differ may still
// vote and follow, because any deposed leader can have such entries.
func agrees(own stream.Trail, s *memberlog.Summary, leads bool) bool {
	if s == nil {
		return true
	}
	pending, _ := stream.DecodeTimelines(s.Pending) // empty if malformed
	return !own.Forks(trailOf(s)) && (!leads || !own.Forks(stream.Trail{Timelines: pending, Index: s.PendingTo}))
}

// trailOf returns the zero trail, which agrees with all others, if the log is unknown.
func trailOf(s *memberlog.Summary) stream.Trail {
	if s != nil {
		if timelines, err := stream.DecodeTimelines(s.Timelines); err == nil {
			return stream.Trail{Timelines: timelines, Index: s.Applied}
		}
	}
	return stream.Trail{}
}

func replaying(s *memberlog.Summary) bool { return s != nil && s.Replaying }

// estranged reports whether a call and its answer come from different histories of one group.
func estranged(q *metaapi.RollCall, a *metaapi.RollCallReply) bool {
	return q.Epoch == a.Epoch && trailOf(q.Log).Forks(trailOf(a.Log))
}

// abandoned is why the group goes on without what this member has applied, "" if nothing shows that.
// st is the status of its replica. Both that and self must be older than the answers.
func abandoned(self *metaapi.RollCall, st replica.Status, answers map[keys.NodeID]*metaapi.RollCallReply) string {
	const cause = "a majority was started from old disks, and went on without changes that this member had applied"
	own := trailOf(self.Log)
	voters := slices.DeleteFunc(slices.Clone(st.Members), func(m replica.Member) bool { return m.Learner })
	lacking := 0
	led := st.Serving
	why := ""
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		a := answers[node]
		if a.Log == nil || a.Epoch != self.Epoch || !a.Confirmed {
			continue
		}
		theirs := trailOf(a.Log)
		forked := own.Forks(theirs)
		if (forked || a.Log.Last < own.Index) && slices.Contains(voters, replica.Member{Number: a.Member, Node: node}) {
			lacking++
		}
		switch end := min(own.Index, theirs.Index); {
		case !a.Serving:
		case forked:
			why = cause
		case own.Timelines.At(end) != theirs.Timelines.At(end):
			why = fmt.Sprintf("its replica is over %d elections apart from the leader's, too far to compare them", memberlog.KeptTimelines)
		default:
			led = true
		}
	}
	if 2*lacking > len(voters) { // every majority has a member with each committed entry
		return cause
	}
	if led { // each history has its own voters and leader, and neither may delete the other
		return ""
	}
	return why
}

// compare stops the replica if its history was abandoned. Otherwise it deletes the answers from another
// history, whose roll and configuration say nothing about this one. It returns the nodes that gave them.
func (m *Member) compare(self *metaapi.RollCall, st replica.Status, answers map[keys.NodeID]*metaapi.RollCallReply) (apart []keys.NodeID) {
	for _, a := range answers {
		m.noteLog(a.Member, a.Formed, a.Log)
	}
	if m.abandoned == "" {
		if m.abandoned = abandoned(self, st, answers); m.abandoned != "" {
			m.withdraw()
			self.Confirmed = false
		}
	}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		if m.abandoned == "" && estranged(self, answers[node]) {
			apart = append(apart, node)
			delete(answers, node)
		}
	}
	return apart
}

// withdraw stops the replica. It also forgets the others' sequences: they are from the lost history, and
// would have those members replaced at their next start.
func (m *Member) withdraw() {
	if g, ok := m.opts.Host.Find().(guarded); ok {
		g.Hold(errors.New(m.abandoned))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.roll
	next.Members = map[uint64]metaapi.KnownMember{}
	for number, known := range m.roll.Members {
		next.Members[number] = metaapi.KnownMember{Incarnation: known.Incarnation}
	}
	m.roll = &next
	m.stale = true
	m.confirmed = false
	m.waits = m.abandoned
}

func (m *Member) noteLog(member uint64, formed bool, s *memberlog.Summary) {
	if formed && !replaying(s) {
		m.logs.Store(member, s)
	}
}

// admit lets the replica take part. It ignores members until their history is known to agree with its
// own: one that was cut off while this disk was rolled back is still active, and could win an election.
func (m *Member) admit() {
	g := m.opts.Host.Find()
	if g, ok := g.(guarded); ok {
		g.AcceptFrom(func(member uint64, leads bool, own stream.Trail) bool {
			theirs, known := m.logs.Load(member)
			return known && agrees(own, theirs.(*memberlog.Summary), leads)
		})
	}
	g.Admit()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.confirmed = true
}
