package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
)

// quiet lets a group tick and exchange heartbeats without a round of raft while they carry no news
// (P8). The messages are ordinary ones, so leases and failure detection work as in a busy group, and
// other members cannot tell. Raft is told what it missed before that can matter: see catchUp.
// Group.mu guards it.
type quiet struct {
	checked bool // settled is up to date; each round clears it
	settled bool // nothing waits for a tick, and a leader's members have its whole log

	// Of a leader.
	beats     []quietBeat // one for each other member, while settled
	sinceBeat int         // ticks since heartbeats were last sent

	// Of a follower.
	reply   *raftpb.Message // to the heartbeats of one leader and term; never modified
	unheard int             // ticks since the leader's last message
	skipped int             // of those, the ticks that raft has not seen

	missed []uint64 // members whose heartbeats or responses raft has not seen
}

type quietBeat struct {
	node keys.NodeID
	msg  *raftpb.Message // never modified
}

func (q *quiet) miss(member uint64) {
	if !slices.Contains(q.missed, member) {
		q.missed = append(q.missed, member)
	}
}

// lockQuiet locks the group if no round is due. A group whose worker hangs therefore falls silent.
func (g *Group) lockQuiet() bool {
	if g.raftQueued.Load() || !g.mu.TryLock() {
		return false
	}
	if g.rn == nil || g.closed.Load() || g.mute() {
		g.mu.Unlock()
		return false
	}
	return true
}

// isSettled reports whether a tick would do nothing but count and send heartbeats.
func (g *Group) isSettled() bool {
	q := &g.quiet
	if !q.checked {
		q.checked = true
		q.settled = g.eager == 0 && g.appends.empty() && g.reads.len() == 0 && !g.prop.hasOrphans() &&
			g.host.opts.Mono() >= g.noVoteUntil && (g.soft.Load().role != raft.StateLeader || g.prepareBeats())
	}
	// These change between rounds.
	return q.settled && !g.handover.wanted && g.snaps.out == nil && len(g.snaps.feeding) == 0
}

// prepareBeats builds a leader's heartbeats, and reports whether every member has the whole log.
func (g *Group) prepareBeats() bool {
	st, nodes, q := g.rn.BasicStatus(), *g.nodes.Load(), &g.quiet
	commit := st.GetCommit()
	complete := st.RaftState == raft.StateLeader && st.LeadTransferee == 0 && g.soft.Load().ready
	q.beats = q.beats[:0]
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		complete = complete && pr.State == tracker.StateReplicate && pr.Match == commit && pr.Next == commit+1
		if complete && id != g.id.Member {
			m := message(raftpb.MsgHeartbeat, g.id.Member, id, st.GetTerm())
			m.Commit = &commit
			q.beats = append(q.beats, quietBeat{node: nodes[id], msg: m})
		}
	})
	return complete
}

func message(kind raftpb.MessageType, from, to, term uint64) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: &from, To: &to, Term: &term}
}

// tickQuietly handles a tick without a round, and reports whether it could.
func (g *Group) tickQuietly(out *outbox, now int64) bool {
	if !g.lockQuiet() {
		return false
	}
	defer g.mu.Unlock()
	if !g.isSettled() {
		return false
	}
	if !g.tasks.empty() {
		g.host.wakeApply(g)
	}
	s, q := g.soft.Load(), &g.quiet
	if s.role == raft.StateLeader {
		return !g.barrier.expired(now) && g.beatQuietly(out)
	}
	// Two missed heartbeats are at most two thirds of an election timeout.
	if s.role != raft.StateFollower || s.leader == 0 || q.unheard >= 2*g.host.opts.HeartbeatTicks {
		return false
	}
	q.unheard++
	q.skipped++
	return true
}

// beatQuietly sends the heartbeats that are due. A member whose promise has run out is left to raft,
// which decides whether the leader still has a quorum.
func (g *Group) beatQuietly(out *outbox) bool {
	q := &g.quiet
	if q.sinceBeat+1 < g.host.opts.HeartbeatTicks {
		q.sinceBeat++
		return true
	}
	now := g.host.opts.Lease()
	for _, b := range q.beats {
		if b.node == 0 || g.lease.promisedBy(b.msg.GetTo()) <= now {
			return false
		}
	}
	for _, b := range q.beats {
		out.add(b.node, transport.Envelope{Group: g.id.Partition, Msg: b.msg, Stamp: now})
	}
	q.sinceBeat = 0
	g.renewLease(now)
	return true
}

// receiveQuietly handles a heartbeat or its response without a round, and reports whether it could.
// It returns the reply, if there is one.
func (g *Group) receiveQuietly(from keys.NodeID, e *transport.Envelope) (reply *raftpb.Message, ok bool) {
	m := e.Msg
	kind := m.GetType()
	if kind != raftpb.MsgHeartbeat && kind != raftpb.MsgHeartbeatResp || len(m.GetContext()) > 0 ||
		m.GetTo() != g.id.Member || !g.lockQuiet() {
		return nil, false
	}
	defer g.mu.Unlock()
	if kind == raftpb.MsgHeartbeatResp {
		return nil, g.noteResponse(e)
	}
	reply = g.answerBeat(from, m)
	return reply, reply != nil
}

func (g *Group) noteResponse(e *transport.Envelope) bool {
	m := e.Msg
	answers := func(b quietBeat) bool { return b.msg.GetTo() == m.GetFrom() && b.msg.GetTerm() == m.GetTerm() }
	if g.soft.Load().role != raft.StateLeader || !g.isSettled() || !slices.ContainsFunc(g.quiet.beats, answers) {
		return false
	}
	g.quiet.miss(m.GetFrom())
	g.lease.ack(m.GetFrom(), e.Stamp, g.host.promiseIn(m))
	g.renewLease(g.host.opts.Lease())
	return true
}

// answerBeat returns the response to a heartbeat that tells a follower nothing new, or else nil.
func (g *Group) answerBeat(from keys.NodeID, m *raftpb.Message) *raftpb.Message {
	st, q := g.rn.BasicStatus(), &g.quiet
	if st.RaftState != raft.StateFollower || st.Lead == 0 || st.Lead != m.GetFrom() || st.GetTerm() != m.GetTerm() ||
		st.GetCommit() < m.GetCommit() {
		return nil
	}
	if q.reply.GetTo() != st.Lead || q.reply.GetTerm() != st.GetTerm() {
		if (*g.nodes.Load())[st.Lead] != from {
			return nil
		}
		q.reply = message(raftpb.MsgHeartbeatResp, g.id.Member, st.Lead, st.GetTerm())
		g.host.statePromise(q.reply)
	}
	q.miss(st.Lead)
	q.unheard, q.skipped = 0, 0
	return q.reply
}

// beforeStep prepares raft for a message from another member. One from the leader resets the election
// timer anyway, and a leader needs what it missed only for its next tick.
func (g *Group) beforeStep(m *raftpb.Message) {
	s, q := g.soft.Load(), &g.quiet
	kind := m.GetType()
	switch current := m.GetTerm() == s.term; {
	case current && s.role == raft.StateLeader:
	case current && (kind == raftpb.MsgApp || kind == raftpb.MsgHeartbeat):
		q.missed, q.unheard, q.skipped = q.missed[:0], 0, 0
	default:
		g.catchUp()
	}
}

// catchUp tells raft of the messages and ticks that it missed. A follower's election timer then
// stands where it would without the shortcut, so it keeps the promise in its last response (P3).
func (g *Group) catchUp() {
	s, q := g.soft.Load(), &g.quiet
	kind := raftpb.MsgHeartbeat
	if s.role == raft.StateLeader {
		kind = raftpb.MsgHeartbeatResp
	}
	for _, member := range q.missed {
		g.stepLocal(message(kind, member, g.id.Member, s.term))
	}
	q.missed = q.missed[:0]
	for ; q.skipped > 0; q.skipped-- {
		g.rn.Tick()
	}
}
