package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
)

// quiet lets an idle group tick and exchange heartbeats without a raft round (replica.P8). The
// messages are ordinary ones, so leases and failure detection work as in a busy group, and other
// members see no difference. catchUp replays the skipped messages and ticks to raft before they can
// matter. Group.mu guards it.
//
// A node visits each group 30 times a second, so cache misses dominate the cost. quiet therefore
// copies the state that it needs, once after each round.
type quiet struct {
	checked  bool // the fields down to commit are up to date; a round clears it
	settled  bool // nothing waits for a tick, and a leader's members have its whole log
	leads    bool
	applying bool // the applier has entries left to apply
	leader   uint64
	term     uint64
	commit   uint64

	peers []quietPeer // of a settled leader: all other members; of a settled follower: the leader

	sinceBeat int // of a leader: ticks since heartbeats were last sent
	unheard   int // of a follower: ticks since the leader's last message
	skipped   int // of those, the ticks that raft has not seen

	missed []uint64 // members whose heartbeats or responses raft has not seen
	memory struct { // backs the slices in a group of three
		missed [2]uint64
		peers  [2]quietPeer
	}
}

type quietPeer struct {
	member uint64
	node   keys.NodeID
	msg    *raftpb.Message // the heartbeat or response for it; never modified
}

func (q *quiet) init() { q.missed, q.peers = q.memory.missed[:0], q.memory.peers[:0] }

// lockQuiet locks the group if it is settled and no round is due. A group whose worker hangs
// therefore stops sending and answering heartbeats.
func (g *Group) lockQuiet() bool {
	if g.raftQueued.Load() || g.closed.Load() || !g.mu.TryLock() {
		return false
	}
	if q := &g.quiet; !q.checked {
		q.checked, q.settled = true, g.checkSettled()
	}
	if !g.quiet.settled {
		g.mu.Unlock()
		return false
	}
	return true
}

// checkSettled reports whether a tick would only advance timers and send heartbeats, and fills in
// quiet. Code that ends this state outside a round must clear quiet.checked.
func (g *Group) checkSettled() bool {
	if g.rn == nil || g.mute() || g.eager > 0 || g.handover.wanted || !g.appends.empty() || !g.snaps.idle() ||
		g.barrier.pending() || g.reads.len() > 0 || g.prop.needsRounds() || g.host.opts.Mono() < g.noVoteUntil {
		return false
	}
	st, q := g.rn.BasicStatus(), &g.quiet
	if q.leader != st.Lead || q.term != st.GetTerm() {
		q.peers = q.peers[:0]
	}
	q.leads, q.applying = st.RaftState == raft.StateLeader, true
	q.leader, q.term, q.commit = st.Lead, st.GetTerm(), st.GetCommit()
	switch {
	case q.leads:
		return st.LeadTransferee == 0 && g.soft.Load().ready && g.prepareBeats()
	case st.RaftState != raft.StateFollower || st.Lead == 0:
		return false
	case len(q.peers) == 0 || q.peers[0].node == 0:
		reply := message(raftpb.MsgHeartbeatResp, g.id.Member, q.leader, q.term)
		g.host.statePromise(reply)
		q.peers = append(q.peers[:0], quietPeer{member: q.leader, node: (*g.nodes.Load())[q.leader], msg: reply})
	}
	return q.peers[0].node != 0
}

// prepareBeats builds a leader's heartbeats, and reports whether every member has the whole log.
func (g *Group) prepareBeats() bool {
	nodes, q := *g.nodes.Load(), &g.quiet
	commit, complete := q.commit, true
	q.peers = q.peers[:0]
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		complete = complete && pr.State == tracker.StateReplicate && pr.Match == commit && pr.Next == commit+1
		if complete && id != g.id.Member {
			m := message(raftpb.MsgHeartbeat, g.id.Member, id, q.term)
			*m.Commit = commit
			q.peers = append(q.peers, quietPeer{member: id, node: nodes[id], msg: m})
		}
	})
	return complete
}

// message returns a message in one allocation, with a commit index of 0.
func message(kind raftpb.MessageType, from, to, term uint64) *raftpb.Message {
	box := &struct {
		msg                    raftpb.Message
		kind                   raftpb.MessageType
		from, to, term, commit uint64
	}{kind: kind, from: from, to: to, term: term}
	m := &box.msg
	m.Type, m.From, m.To, m.Term, m.Commit = &box.kind, &box.from, &box.to, &box.term, &box.commit
	return m
}

// tickQuietly handles a tick without a round, and reports whether it could. now is lease time.
func (g *Group) tickQuietly(out *outbox, now int64) bool {
	if !g.lockQuiet() {
		return false
	}
	defer g.mu.Unlock()
	q := &g.quiet
	if q.applying = q.applying && g.applied.Load() < g.handedOut; q.applying {
		g.host.wakeApply(g)
	}
	if q.leads {
		return g.beatQuietly(out, now)
	}
	// Two missed heartbeats are at most two thirds of an election timeout.
	if q.unheard >= 2*g.host.opts.HeartbeatTicks {
		return false
	}
	q.unheard++
	q.skipped++
	return true
}

// beatQuietly sends the heartbeats that are due. If a member's promise has expired, it leaves the
// tick to raft, which decides whether the leader still has a quorum.
func (g *Group) beatQuietly(out *outbox, now int64) bool {
	q := &g.quiet
	if q.sinceBeat+1 < g.host.opts.HeartbeatTicks {
		q.sinceBeat++
		return true
	}
	if slices.ContainsFunc(q.peers, func(p quietPeer) bool { return p.node == 0 || g.lease.promisedBy(p.member) <= now }) {
		return false
	}
	for _, p := range q.peers {
		out.add(p.node, transport.Envelope{Group: g.id.Partition, Msg: p.msg, Stamp: now})
	}
	q.sinceBeat = 0
	g.extendLease(now)
	return true
}

// receiveQuietly handles a heartbeat or its response without a round, and reports whether it could.
// It returns the reply, if there is one. now is lease time.
func (g *Group) receiveQuietly(from keys.NodeID, e *transport.Envelope, now int64) (reply *raftpb.Message, ok bool) {
	m := e.Msg
	response := m.GetType() == raftpb.MsgHeartbeatResp
	if !response && m.GetType() != raftpb.MsgHeartbeat || len(m.GetContext()) > 0 || m.GetTo() != g.id.Member || !g.lockQuiet() {
		return nil, false
	}
	defer g.mu.Unlock()
	q, member := &g.quiet, m.GetFrom()
	i := slices.IndexFunc(q.peers, func(p quietPeer) bool { return p.member == member && p.node == from })
	if i < 0 || m.GetTerm() != q.term || response != q.leads || !response && m.GetCommit() > q.commit {
		return nil, false
	}
	if !slices.Contains(q.missed, member) {
		q.missed = append(q.missed, member)
	}
	if response {
		g.lease.ack(member, e.Stamp, g.host.promiseIn(m))
		g.extendLease(now)
		return nil, true
	}
	q.unheard, q.skipped = 0, 0
	return q.peers[i].msg, true
}

// beforeStep calls catchUp, if needed, before raft gets a message from another member. A message from
// the leader resets the election timer anyway, and a leader needs to catch up only for its next tick.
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

// catchUp replays to raft the messages and ticks that bypassed it. A follower's election timer then has
// the value that it would have had anyway, so it keeps the promise in its last response (replica.P3).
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
