package replica

import (
	"cmp"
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
// While its heartbeats are shared (beatset.go), a group sends ordinary ones only to announce a commit
// index, and then sleeps. quiet copies the state that it needs, once after each round.
type quiet struct {
	checked bool // the fields down to commit are up to date; a round clears it
	settled bool // nothing waits for a tick, and a leader's members have its whole log
	leads   bool
	leader  uint64
	term    uint64
	commit  uint64

	peers []quietPeer // of a settled leader: all other members; of a settled follower: the leader

	sinceBeat int   // of a leader: ticks since heartbeats were last sent
	unheard   int   // of a follower: ticks since the leader's last message
	skipped   int   // of those, the ticks that raft has not seen
	heardAt   int64 // of a follower: the host's tick during which that message came

	// Of a leader whose heartbeats are shared.
	busy    int   // ticks since it was last found settled
	untold  int   // ticks for which commit has not changed
	toldAt  int64 // when commit was first announced, on the lease clock; 0 = not yet
	offerIn int   // ticks until it offers the missing seats again

	vacancy vacancy

	// Of a follower.
	unapplied int    // ticks for which entries have waited for the applier
	applyTo   uint64 // index up to which they may wait no longer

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

// miss notes a heartbeat or response that raft has not seen.
func (q *quiet) miss(member uint64) {
	if !slices.Contains(q.missed, member) {
		q.missed = append(q.missed, member)
	}
}

// heardLeader restarts a follower's count of ticks.
func (g *Group) heardLeader() {
	q := &g.quiet
	q.unheard = 0
	q.skipped = 0
	q.heardAt = g.host.sets.ticks.Load()
	q.vacancy = vacancy{}
}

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
// quiet. Code that ends this state outside a round must clear quiet.checked, and rouse the group.
func (g *Group) checkSettled() bool {
	if g.rn == nil || g.mute() || g.eager > 0 || g.handover.wanted || !g.appends.empty() || !g.snapSender.idle() ||
		g.barrier.pending() || g.reads.len() > 0 || g.prop.needsRounds() || g.host.opts.Mono() < g.noVoteUntil {
		return false
	}
	st, q := g.rn.BasicStatus(), &g.quiet
	if q.leader != st.Lead || q.term != st.GetTerm() {
		q.peers = q.peers[:0]
	}
	q.leads = st.RaftState == raft.StateLeader
	if q.commit != st.GetCommit() {
		q.untold, q.toldAt = 0, 0
	}
	q.leader = st.Lead
	q.term = st.GetTerm()
	q.commit = st.GetCommit()
	switch {
	case q.leads:
		return st.LeadTransferee == 0 && g.soft.Load().ready && g.prepareBeats()
	case st.RaftState != raft.StateFollower || st.Lead == 0:
		return false
	case len(q.peers) == 0 || q.peers[0].node == 0:
		reply := message(raftpb.MsgHeartbeatResp, g.id.Member, q.leader, q.term)
		g.host.promises.state(reply)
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
	m.Type = &box.kind
	m.From = &box.from
	m.To = &box.to
	m.Term = &box.term
	m.Commit = &box.commit
	return m
}

// tickResult is what has become of a tick outside a round.
type tickResult int

const (
	needsRound tickResult = iota
	ticked
	asleep // the group needs no more until it is roused
)

// tickQuietly handles a tick without a round, if it can. now is lease time.
func (g *Group) tickQuietly(out *outbox, now int64) tickResult {
	if !g.lockQuiet() {
		return needsRound
	}
	defer g.mu.Unlock()
	q := &g.quiet
	applying, done := g.tickApply(), false
	switch {
	case q.leads && g.seatFollowers():
		done = g.announceCommit(out, now)
	case q.leads:
		if !g.beatQuietly(out, now) {
			return needsRound
		}
	case g.seated():
		done = true
	case q.unheard >= 2*g.host.opts.HeartbeatTicks: // at most two thirds of an election timeout
		return needsRound
	default:
		q.unheard++
		q.skipped++
	}
	if !done || applying {
		return ticked
	}
	g.sleep()
	return asleep
}

// announceCommit is the tick of a settled leader whose heartbeats are shared. It reports whether all
// members know the commit index. It first waits for a further entry, which would tell them.
func (g *Group) announceCommit(out *outbox, now int64) (known bool) {
	q, every := &g.quiet, g.host.opts.HeartbeatTicks
	q.busy = 0
	g.extendLease(now)
	if !slices.ContainsFunc(q.peers, func(p quietPeer) bool { return q.toldAt == 0 || g.lease.promise(p.member).stamp < q.toldAt }) {
		return true
	}
	q.untold++
	if q.untold >= 2*every && q.untold%every == 0 {
		now = g.host.opts.Lease() // a heartbeat with an older index may have been sent during this tick
		q.toldAt = cmp.Or(q.toldAt, now)
		g.sendBeats(out, now)
	}
	return false
}

// skipsTick reports whether raft can do without the tick of a round. A leader's entries in flight need
// no heartbeat, unless they stay there: one may have been lost.
func (g *Group) skipsTick() bool {
	if s := g.soft.Load(); s.role != raft.StateLeader {
		return g.seated() || s.leader == 0 && g.awaitsSlowVotes(s.term)
	}
	q := &g.quiet
	q.busy++
	if g.seatFollowers() && q.busy <= g.host.opts.HeartbeatTicks {
		return true
	}
	q.toldAt = 0 // raft may now forget which members are active, so they answer once more
	return false
}

// beatQuietly sends the heartbeats that are due. If a member's promise has expired, it leaves the
// tick to raft, which decides whether the leader still has a quorum. Without a lease, raft gets
// every tick: a leader that hears nobody prevents an election until it steps down.
func (g *Group) beatQuietly(out *outbox, now int64) bool {
	q := &g.quiet
	if q.sinceBeat+1 < g.host.opts.HeartbeatTicks && g.lease.valid(g.host.opts.Lease) {
		q.sinceBeat++
		return true
	}
	if slices.ContainsFunc(q.peers, func(p quietPeer) bool { return p.node == 0 || g.lease.promisedBy(p.member) <= now }) {
		return false
	}
	g.sendBeats(out, now)
	g.extendLease(now)
	return true
}

func (g *Group) sendBeats(out *outbox, now int64) {
	for _, p := range g.quiet.peers {
		out.add(p.node, transport.Envelope{Group: g.id.Partition, Msg: p.msg, Stamp: now})
	}
	g.quiet.sinceBeat = 0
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
	q.miss(member)
	if response {
		g.lease.ack(member, e.Stamp, g.host.promises.granted(m))
		g.extendLease(now)
		return nil, true
	}
	g.heardLeader()
	q.applyTo = max(q.applyTo, m.GetCommit())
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
		g.heardLeader()
		q.missed = q.missed[:0]
		if kind == raftpb.MsgHeartbeat {
			q.applyTo = max(q.applyTo, m.GetCommit())
		}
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
