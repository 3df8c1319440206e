package replica

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// ErrStaleOrder: the order was made for a configuration other than the applied one, or another
// change is in progress. Nothing was done.
var ErrStaleOrder = errors.New("the membership change does not match the group's current configuration")

// ErrNoQuorum: the change would leave the group without an active majority. Nothing was done.
var ErrNoQuorum = errors.New("the remaining voters would have no quorum")

// ErrBehind: a learner has not caught up yet.
var ErrBehind = errors.New("member is behind")

// AddLearner proposes to add a member that does not vote. confIndex is the configuration that the
// order was made for.
func (g *Group) AddLearner(m Member, confIndex uint64) error {
	return g.changeConf(confAddLearner, m, confIndex)
}

// Promote proposes to make a learner a voter, if it has nearly the whole log.
func (g *Group) Promote(member, confIndex uint64) error {
	return g.changeConf(confPromote, Member{Number: member}, confIndex)
}

// RemoveMember proposes to remove a member. A leader does not remove itself: transfer the leadership first.
// The error wraps load.ErrMissing while the leader may need the member's staged files.
func (g *Group) RemoveMember(member, confIndex uint64) error {
	return g.changeConf(confRemove, Member{Number: member}, confIndex)
}

// promoteLag is the most entries by which a learner may lag when it is promoted, beyond those that
// its distance explains.
const promoteLag = 256

func (g *Group) changeConf(kind confKind, m Member, confIndex uint64) error {
	var copying error
	if kind == confRemove {
		copying = g.loads.stillCopying() // before mu is taken, because it reads the disk
	}
	defer g.host.wakeRaft(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	err := g.checkChange(kind, &m, confIndex)
	if err == nil && copying != nil {
		answers := g.lease.promisedBy(m.Number) > g.host.opts.Lease() || g.rn.Status().Progress[m.Number].RecentActive
		if g.conf.mayProvideFiles(m, answers) {
			err = copying
		}
	}
	if err != nil {
		return fmt.Errorf("%s member %d of %s: %w", kind, m.Number, g.id.Partition, err)
	}
	change := confChange{Kind: kind, Member: m, Term: g.soft.Load().term}
	cc, err := change.raft()
	if err != nil {
		return err
	}
	if err := g.rn.ProposeConfChange(cc); err != nil {
		return fmt.Errorf("%s member %d of %s: %w", kind, m.Number, g.id.Partition, err)
	}
	g.proposedConfAt = g.applied.Load()
	return nil
}

func (g *Group) checkChange(kind confKind, m *Member, confIndex uint64) error {
	s := g.soft.Load()
	if g.rn == nil || g.closed.Load() {
		return ErrClosed
	}
	if s.role != raft.StateLeader || !s.ready {
		return g.refusal()
	}
	g.catchUp() // for RecentActive
	if confIndex != g.conf.Index || g.proposedConfAt != 0 {
		return fmt.Errorf("%w: it is for configuration %d, and the applied one is %d", ErrStaleOrder, confIndex, g.conf.Index)
	}
	if g.rn.BasicStatus().Applied < g.conf.Index {
		// Raft still considers the last change pending, and would replace this one with an empty entry.
		return fmt.Errorf("%w: the last change, at %d, is just being applied", ErrStaleOrder, g.conf.Index)
	}
	old, known := g.conf.find(m.Number)
	switch kind {
	case confAddLearner:
		if known || m.Number == 0 || m.Node == 0 {
			return fmt.Errorf("%w: already a member, or its number or node is missing", ErrStaleOrder)
		}
	case confPromote:
		if !known || !old.Learner {
			return fmt.Errorf("%w: not a learner", ErrStaleOrder)
		}
		*m = old
		return g.caughtUp(m.Number)
	case confRemove:
		if !known || m.Number == g.id.Member {
			return fmt.Errorf("%w: not a member, or the leader itself", ErrStaleOrder)
		}
		*m = old
		return g.quorumWithout(m.Number)
	}
	return nil
}

// mayProvideFiles reports whether a leader that lacks staged files must keep a member. A snapshot has no
// staged files, so a move could delete their last copy (load.L2). A silent voter is not kept, or a
// repair would wait for a lost node. The only other voter is always kept: its removal needs its answer anyway.
func (c conf) mayProvideFiles(m Member, answers bool) bool {
	return !m.Learner && (answers || len(c.state().GetVoters()) == 2)
}

// quorumWithout refuses to remove a member unless a majority of the remaining voters is active.
// Otherwise the group would stall.
func (g *Group) quorumWithout(member uint64) error {
	voters, heard := 0, 0
	g.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id == member || typ != raft.ProgressTypePeer {
			return
		}
		voters++
		if id == g.id.Member || pr.RecentActive {
			heard++
		}
	})
	if heard <= voters/2 {
		return fmt.Errorf("%w: only %d of the %d remaining voters are active", ErrNoQuorum, heard, voters)
	}
	return nil
}

func (g *Group) caughtUp(member uint64) error {
	last, err := g.log.LastIndex()
	if err != nil {
		return err
	}
	err = ErrBehind
	roundTrip, _ := g.host.distances.to((*g.nodes.Load())[member], g.host.opts.Lease())
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == member && pr.State == tracker.StateReplicate && pr.RecentActive && pr.Match+promoteLag+pipelined(roundTrip) >= last {
			err = nil
		}
	})
	return err
}

// TransferLeader transfers leadership to another voter. It first surrenders the lease for the rest
// of the term (replica.P3).
func (g *Group) TransferLeader(to uint64) error {
	defer g.host.wakeRaft(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.soft.Load()
	if g.rn == nil || g.closed.Load() {
		return ErrClosed
	}
	if s.role != raft.StateLeader {
		return g.notLeader(s.leader)
	}
	m, ok := g.conf.find(to)
	if !ok || m.Learner || to == g.id.Member {
		return fmt.Errorf("transfer leadership of %s to member %d: not another voter of the group", g.id.Partition, to)
	}
	if g.impairmentOf(to) >= slowData {
		return fmt.Errorf("transfer leadership of %s to member %d: a disk of node %d is slow: choose another node", g.id.Partition, to, m.Node)
	}
	if g.host.fitness.self() == slowLog { // (replica.P10)
		return fmt.Errorf("transfer leadership of %s: the leader's disk is slow: it hands over by itself once the others can elect a leader", g.id.Partition)
	}
	g.beginHandover(0)
	g.rn.TransferLeader(to)
	return nil
}

// beginHandover surrenders the lease for the rest of the term (replica.P3). The caller holds mu.
func (g *Group) beginHandover(ticks int) {
	g.lease.surrender()
	g.handover.begin(ticks)
	g.rouse()
	g.quiet.checked = false
}

// campaign starts an election at once. The caller holds mu.
func (g *Group) campaign() error {
	g.quiet.checked = false
	g.forgetSeats()
	return g.rn.Campaign()
}

// handover retries a leadership transfer until it succeeds, because a leader without a lease serves
// slowly. Group.mu guards it.
type handover struct {
	wanted bool   // the lease was surrendered in this term
	ticks  int    // without a transfer in progress, since the last attempt
	last   uint64 // target of the last retry
	heir   uint64 // target of the next attempt, 0 = any

	resignation resignation
}

func (h *handover) begin(ticks int) { h.wanted, h.ticks = true, ticks }
func (h *handover) end()            { *h = handover{last: h.last} }

// tick retries once per election timeout, with the most up-to-date active voter. The last target
// may be unable to lead, so it is chosen again only if there is no other.
func (h *handover) tick(rn *raft.RawNode, self uint64, electionTicks int) {
	if !h.wanted || rn.BasicStatus().LeadTransferee != 0 {
		return
	}
	h.ticks++
	if h.ticks < electionTicks {
		return
	}
	var best, match uint64
	rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id == self || typ != raft.ProgressTypePeer || !pr.RecentActive {
			return
		}
		if best == 0 || best == h.last || id != h.last && pr.Match >= match {
			best, match = id, pr.Match
		}
	})
	if best = cmp.Or(h.heir, best); best == 0 {
		return // raft may just have reset RecentActive
	}
	h.ticks = 0
	h.last = best
	h.heir = 0
	rn.TransferLeader(best)
}

// Table returns the JSON table descriptor that is stored with the replica.
func (g *Group) Table() json.RawMessage {
	if t := g.table.Load(); t != nil {
		return *t
	}
	return nil
}

// SetTable proposes a new table descriptor in a log entry, so every member and every reader of the
// log sees it. After a read-only descriptor, local client writes fail with ErrReadOnly.
func (g *Group) SetTable(table json.RawMessage, done func(error)) {
	t, err := parseTable(table)
	old := &g.meta.Load().table
	switch {
	case err != nil: // an unreadable entry would quarantine every replica
		err = fmt.Errorf("set table of %s: %w", g.id.Partition, err)
	case g.closed.Load():
		err = ErrClosed
	case g.host.diskFull.Load() && !g.host.opts.Reserved(g.id.Partition) && t.ReadOnly == old.ReadOnly && maps.Equal(followed(&t), followed(old)):
		err = ErrDiskFull // the few entries of a switchover or failover may use the disk's reserve
	default:
		err = g.prop.appendTable(table, len(t.Streams) > 0, func(r Result) { done(r.Err) })
	}
	if err != nil {
		done(err)
		return
	}
	g.host.wakeRaft(g)
}

// laggingEntries is the lag above which a member appears in Status.Lagging. One with a slow disk
// always does.
const laggingEntries = 4096

// Status is a snapshot of the group's state.
func (g *Group) Status() Status {
	st := Status{ID: g.id, Applied: g.applied.Load()}
	if g.host.opts.Reserved(g.id.Partition) {
		st.Trail = g.wholeTrail()
	}
	s := g.soft.Load()
	st.Term = s.term
	st.Leader = s.leader
	st.Role = roleName(s.role)
	failure := g.Failure() // set before the lease is revoked; the replica no longer serves
	if failure != nil {
		st.Quarantined = failure.Error()
	} else {
		st.Serving = s.ready && g.leaseCheck() == nil
	}
	if st.Serving {
		st.Timelines, st.Follows = g.LiveTimelines(), followed(&g.meta.Load().table)
	} else {
		st.History = g.Timelines()
	}
	owner, _ := g.eng.opened.Load().Owner()
	st.SplitCount = owner.Count
	st.Foreign = owner.Foreign
	st.HoldsChild = g.meta.Load().birth != nil
	st.Unborn = g.Unborn()
	st.LogBytes = g.log.Bytes()
	st.FirstIndex, _ = g.log.FirstIndex()
	st.LastIndex, _ = g.log.LastIndex()
	st.LastTerm, _ = g.log.Term(st.LastIndex)
	eng := g.eng.opened.Load()
	if g.eng.mu.TryRLock() { // an ingest or a snapshot holds it while it waits for the disk
		eng = g.eng.current
		g.eng.mu.RUnlock()
	}
	if eng != nil {
		st.SizeBytes, st.Newest = g.size.read(eng, g.host.aside.open.Load()), eng.Applied().HLC
	}
	if t := g.logTime.Load(); t.endsAt(st.LastIndex, st.LastTerm) {
		st.Newest = max(st.Newest, t.newest)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	st.Members = append(st.Members, g.conf.Members...)
	st.ReceivedBytes, st.RefusedBytes = g.snapReceiver.received.Load(), g.snapReceiver.refusedBytes(g.host.opts.Mono())
	st.MovedBytes = g.host.mover.copiedOf(g.id)
	st.ConfIndex = g.conf.Index
	st.Epoch = g.conf.Epoch
	st.Condition = g.condition(&st, failure)
	if m, ok := g.conf.find(g.id.Member); s.role != raft.StateLeader && (!ok || m.Learner) {
		st.Role = "learner"
	}
	if g.rn == nil {
		return st
	}
	st.Commit = g.rn.BasicStatus().GetCommit()
	if s.role == raft.StateLeader {
		g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			if id != g.id.Member && (pr.State != tracker.StateReplicate || pr.Match+laggingEntries < st.Commit || g.impairmentOf(id) >= slowData) {
				st.Lagging = append(st.Lagging, id)
			}
		})
	}
	return st
}

func roleName(r raft.StateType) string {
	switch r {
	case raft.StateLeader:
		return "leader"
	case raft.StateCandidate, raft.StatePreCandidate:
		return "candidate"
	case raft.StateFollower:
	}
	return "follower"
}

// maintain runs the group's periodic work, and truncates the log as far as is safe.
func (g *Group) maintain() {
	if g.inbox.len() > 0 { // a quiet group runs no round that would drain the applier's responses
		g.host.wakeRaft(g)
	}
	if !g.host.spreadsTicks.Load() {
		g.tickStreams()
	}
	g.queueBirth()
	if g.checkpoints.expire(hlc.Of(g.host.opts.Wall()), g.host.opts.Mono()) {
		g.host.cutting.push(g)
	}
	if err := g.log.Check(); err != nil {
		g.quarantine(err)
	}
	g.checkEngine(g.eng.opened.Load().Err())
	g.markStopped()
	if (g.Failure() != nil || g.soft.Load().leader == 0) && g.readLogTime() {
		g.rouse() // its status changes
	}
	if err := g.loads.sweep(); err != nil {
		g.logger.Warn("cannot clean up staged files", "error", err)
	}
	g.evictEntries()
	truncated, _ := g.log.Truncated()
	o := &g.host.opts
	if applied := g.applied.Load(); g.closed.Load() || (applied < truncated+o.TruncateEntries && g.log.Bytes() < o.TruncateBytes) {
		return
	}
	durable, err := g.eng.durableApplied()
	if errors.Is(err, ErrClosed) {
		return
	}
	if err != nil {
		g.quarantine(fmt.Errorf("read durable applied index: %w", err))
		return
	}
	if index := g.truncationIndex(durable.Index); index > truncated {
		// gofail: var crashBeforeTruncation struct{}
		// crash()
		g.host.opts.Log.Truncate(g.log, index)
		g.rouse() // its status changes
	}
}

// evictEntries drops from memory the entries that only a recovery will read again.
func (g *Group) evictEntries() {
	if applied := g.applied.Load(); applied > g.evicted.Load() {
		if index := g.unneededByMembers(min(applied, g.meta.Load().streams.held())); g.evicted.Swap(index) < index {
			g.host.opts.Log.Evict(g.log, index)
		}
	}
}

// truncationIndex returns the index up to which the log may be truncated; no other code decides
// this. The entries must be durable in the engine, and not needed by a stream, a snapshot in
// progress, a snapshot's receiver, or a member that lags by at most LogKeepBytes.
func (g *Group) truncationIndex(durable uint64) uint64 {
	return g.unneededByMembers(min(durable, g.streams.heldTo(durable)))
}

// unneededByMembers lowers index to what snapshots and lagging members still need.
func (g *Group) unneededByMembers(index uint64) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.snapSender.generating {
		index = min(index, g.snapSender.pin)
	}
	if g.rn == nil || g.soft.Load().role != raft.StateLeader {
		return min(index, g.snapSender.neededByReceivers(nil, g.lease.promisedBy))
	}
	index = min(index, g.snapSender.neededByReceivers(g.rn, g.lease.promisedBy))
	known := index
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id != g.id.Member && pr.State != tracker.StateSnapshot && g.log.BytesAfter(pr.Match) <= g.host.opts.LogKeepBytes {
			known = min(known, pr.Match) // members that lag further neither pin the log nor affect others
		}
	})
	return known
}

func isNotExist(err error) bool { return errors.Is(err, os.ErrNotExist) }

// Queues are the current lengths of a group's queues. Each is bounded; see HostOptions.
type Queues struct {
	Inbox      int // messages
	Writes     int // not handed to raft yet
	WriteBytes int
	Inflight   int // entries that were handed to raft and are not applied
	Orphans    int // entries of an earlier term whose outcome is unknown
	Reads      int // waiting for a quorum, or for their read index to be applied
}

// Queues returns the current lengths of the group's queues.
func (g *Group) Queues() Queues {
	q := Queues{Inbox: g.inbox.len(), Reads: g.reads.len()}
	p := g.prop
	p.mu.Lock()
	q.Writes = p.writes
	q.WriteBytes = p.bytes
	q.Inflight = len(p.inflight)
	q.Orphans = len(p.orphans)
	p.mu.Unlock()
	return q
}
