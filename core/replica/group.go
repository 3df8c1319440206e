package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// soft is the part of a group's state that can be read without a lock.
type soft struct {
	role   raft.StateType
	term   uint64
	leader uint64
	ready  bool // leader, and an entry of its own term is applied
}

// Group is one member of one partition's raft group. All methods are safe for concurrent use.
//
// It drives raft and the engine, and connects components that own the rest of the state; see the
// package documentation. Lock order: applyMu, restoring, eng.mu, mu, then the components' own locks.
type Group struct {
	// The fields that an idle group touches come first, in adjacent cache lines.
	id         keys.ReplicaID
	host       *Host
	raftQueued atomic.Bool
	closed     atomic.Bool
	awake      atomic.Bool   // it is in Host.ticking
	naps       atomic.Uint64 // times that it has gone to sleep
	mu         sync.Mutex    // guards quiet, lease and the fields from rn down to the next blank line
	quiet      quiet
	lease      lease

	dir     string
	diskDir string // names the disk of dir, see damageReporter.diskOf
	log     *logstore.Log
	logger  *slog.Logger

	// Components that synchronize themselves, or name the lock that they share.
	prop        *proposer
	inbox       inbox
	tasks       applyQueue
	reads       readIndexes
	barrier     barrier
	checkpoints checkpoints
	loads       loader
	verifier    verifier
	held        heldLog
	snapFiles   snapshotFiles
	size        sizeReader
	split       splitState
	purger      purger
	streams     *streamTracker
	reader      streamReader
	meta        atomic.Pointer[metadata] // streams, loads and link policy, as applied
	mark        atomic.Pointer[expectedMark]

	rn             *raft.RawNode
	conf           conf
	handover       handover
	snapSender     snapshotSender
	snapReceiver   snapshotReceiver
	appends        appendQueue
	readErr        error    // log read error that raft met in this round
	proposedConfAt uint64   // applied index when a configuration change was proposed, 0 = none in flight
	beats          []uint64 // members whose heartbeat response was stepped in this round
	committed      uint64   // commit index
	handedOut      uint64   // newest entry given to the applier
	eager          int      // ticks for which the first leader of a new group keeps campaigning

	applyMu     sync.Mutex // held while tasks are applied; guards loads.touched and the fields down to the next blank line
	scratch     mutation.Entry
	doneScratch []appliedEntry
	answers     []inMessage
	unreported  int    // bytes applied since raft was last woken to learn of them
	rowsAt      uint64 // index of the newest entry that may have changed a row, other than sweeping it

	restoring sync.Mutex // held while the log of a snapshot is written, see held.go

	eng guardedEngine

	soft        atomic.Pointer[soft]
	nodes       atomic.Pointer[memberNodes]
	applied     atomic.Uint64
	appliedTerm atomic.Uint64
	evicted     atomic.Uint64          // index up to which the log store need not cache entries
	table       atomic.Pointer[[]byte] // JSON of the table descriptor
	ticks       atomic.Int32
	unapplied   atomic.Bool // committed > handedOut, as of the last round
	applyQueued atomic.Bool
	broken      atomic.Pointer[error]
	noVoteUntil int64 // monotonic ns (replica.P3); set before the group runs
	gate        atomic.Int32
	senders     atomic.Pointer[senderFilter]

	marked          atomic.Bool // its stopMark is written
	logTime         atomic.Pointer[logTime]
	committedAtOpen uint64
	rowsSaved       atomic.Bool // see verifySuspects
}

// newGroup wires up the components of a group that has no engine yet.
func newGroup(h *Host, id keys.ReplicaID, dir string) *Group {
	g := &Group{id: id, host: h, dir: dir, diskDir: h.damage.diskOf(dir), log: h.opts.Log.Log(id)}
	g.logger = h.opts.Logger.With("table", id.Partition.Table, "partition", id.Partition.Index, "member", id.Member)
	g.quiet.init()
	g.prop = newProposer(g)
	g.appends = appendQueue{try: h.opts.Log.TryAppend}
	g.checkpoints = checkpoints{logger: g.logger, remove: h.disk.removeDir, closed: g.closed.Load}

	g.loads = loader{
		staging: staging{disk: h.disk, dir: dir}, touched: touchedSet{staging: &g.loads.staging},
		partition: id.Partition, eng: &g.eng, meta: &g.meta, logger: g.logger, closed: g.closed.Load, diskFull: h.diskFull.Load,
		checkMarker: func() error { return h.dirs.checkMarker(g.diskDir) },
		damaged:     func(err error) { h.opts.Damage.Found(g.diskDir, err) },
		list:        func() { h.loading.push(g) },
		wakeApply:   func() { h.wakeApply(g) },
	}
	g.verifier = verifier{
		dir: dir, disk: h.disk, eng: &g.eng, damage: h.damage, logger: g.logger, wall: h.opts.Wall,
		applied: g.applied.Load, closed: g.closed.Load, scrubStaged: g.loads.scrubStaged, engineFailed: g.checkEngine,
	}

	g.split = splitState{index: id.Partition.Index, eng: &g.eng, meta: &g.meta, applied: &g.applied}
	g.purger = purger{
		eng: &g.eng, applyMu: &g.applyMu, meta: &g.meta, logger: g.logger,
		owner: g.split.owner, closed: g.closed.Load, partial: g.loads.ingest.isPartial,
		finished: func() {
			g.rouse()
			h.changed()
		},
	}

	g.reader = streamReader{
		partition: id.Partition, log: g.log, applied: g.applied.Load, closed: g.closed.Load, read: g.ReadApplied, wall: h.opts.Wall,
	}
	g.streams = newStreamTracker(g.log, g.reader.entries)
	g.streams.countAt = g.split.countAt

	g.held = heldLog{disk: h.disk, log: g.log, writeNow: h.writeNow, closed: g.closed.Load}
	g.snapFiles = snapshotFiles{
		id: id, dir: dir, disk: h.disk, eng: &g.eng, held: &g.held, transport: h.opts.Transport, mono: h.opts.Mono, closed: g.closed.Load,
	}
	g.snapSender = snapshotSender{
		disk: h.disk, log: g.log, logger: g.logger, mono: h.opts.Mono, closed: g.closed.Load, diskFull: h.diskFull.Load,
		making: h.making.Load, keepBytes: h.opts.LogKeepBytes, lifeNanos: max(snapshotLifeNanos, h.orphanLife()),
		released: func() uint64 { return min(g.meta.Load().streams.held(), g.applied.Load()) },
		hasSlot: func(ahead int32) bool {
			return h.opts.Reserved(id.Partition) || int(h.sending.Load()+ahead) < h.opts.SnapshotSends
		},
		queue: func(j job) bool {
			j.group = g
			return h.queueJob(j)
		},
	}
	g.snapReceiver = snapshotReceiver{
		id: id, dir: dir, disk: h.disk, mono: h.opts.Mono, closed: g.closed.Load, reserved: h.opts.Reserved, rouse: g.rouse,
	}
	return g
}

var _ Doer = (*Group)(nil)

// ID of this member.
func (g *Group) ID() keys.ReplicaID { return g.id }

func (g *Group) newRaft(applied uint64) (err error) {
	defer func() {
		if r := recover(); r != nil { // raft panics on stores that do not fit together; the other groups of the node must open
			err = fmt.Errorf("start raft of %s: %w", g.id, g.raftFailure(r))
		}
	}()
	o := &g.host.opts
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        g.id.Member,
		ElectionTick:              o.ElectionTicks,
		HeartbeatTick:             o.HeartbeatTicks,
		Storage:                   &storage{Log: g.log, g: g},
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             1 << 20,
		MaxCommittedSizePerReady:  4 << 20,
		MaxUncommittedEntriesSize: 64 << 20,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          16 << 20,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{g.logger},
	})
	if err != nil {
		return fmt.Errorf("start raft of %s: %w", g.id, err)
	}
	g.rn, g.quiet.checked = rn, false
	if g.lease.seating.Load() != nil {
		g.forgetSeats()
	}
	g.publish(raft.StateFollower, rn.BasicStatus().GetTerm(), 0, false)
	g.learnNodes()
	return nil
}

func (g *Group) publish(role raft.StateType, term, leader uint64, ready bool) {
	g.soft.Store(&soft{role: role, term: term, leader: leader, ready: ready})
}

func (g *Group) learnNodes() {
	nodes := memberNodes{}
	if old := g.nodes.Load(); old != nil {
		maps.Copy(nodes, *old)
	}
	for _, m := range g.conf.Members {
		nodes[m.Number] = m.Node
	}
	g.nodes.Store(&nodes)
}

// heardFrom records the node of a member that is not in this replica's applied configuration.
func (g *Group) heardFrom(member uint64, node keys.NodeID) {
	old := *g.nodes.Load()
	if old[member] == node || node == 0 {
		return
	}
	if _, known := g.conf.find(member); known {
		return
	}
	nodes := maps.Clone(old)
	nodes[member] = node
	g.nodes.Store(&nodes)
}

// deliver puts messages into the inbox of the group and wakes it.
func (g *Group) deliver(msgs ...inMessage) {
	g.inbox.add(msgs...)
	g.host.wakeRaft(g)
}

// process runs one round of a group: incoming messages, ticks, reads, proposals, and raft's Ready.
// Only the host's raft worker calls it.
func (g *Group) process(out *outbox) {
	var due []completion
	defer func() {
		if r := recover(); r != nil { // raft panics on a violated invariant; stop only this group
			g.quarantine(g.raftFailure(r))
		}
		g.finish(due)
	}()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed.Load() || g.rn == nil {
		return
	}
	g.readErr, g.quiet.checked = nil, false
	g.rouse() // a tick may have put the group to sleep after the worker took it from its queue
	g.appends.flush()
	g.seated() // sets the election timer, if a seat has ended
	now := g.host.opts.Mono()
	if !g.split.child.waiting.Load() { // else vote requests stay queued until the child is filled, soon
		g.inbox.drain(func(in *inMessage) { g.step(in, now) })
	}
	due = g.tick(now, due)
	g.becomeReady()
	g.startReads()
	g.prop.measure(now)
	due = g.propose(now, due)
	for g.rn.HasReady() {
		due = g.handleReady(g.rn.Ready(), now, out, due)
		due = g.propose(now, due) // a commit unblocks the next entry, and no other round may follow
	}
	g.observeCommit()
	g.beats = g.beats[:0]
	g.snapReceiver.dropOffered()
	g.renewLease(g.host.opts.Lease())
}

var errDiverged = errcode.New(errcode.Ahead, "the leader lacks entries that this replica has committed: acknowledged writes were lost, "+
	"because the other replicas were started from old or incomplete disks; see docs/reference/failures.md")

// raftFailure turns a raft panic into an error. Raft also panics if it cannot read entries to apply.
func (g *Group) raftFailure(panicked any) error {
	if panicked == errDiverged {
		return errDiverged
	}
	if err := g.readErr; err != nil {
		return fmt.Errorf("read raft log: %w", err)
	}
	return g.panicError("raft", panicked)
}

// panicError logs the stack of a panic. The error is shown in the status, and so has no stack.
func (g *Group) panicError(in string, panicked any) error {
	g.logger.Error("replica panicked", "in", in, "stack", string(debug.Stack()))
	return fmt.Errorf("%s: %v", in, panicked)
}

func (g *Group) step(in *inMessage, now int64) {
	m := in.msg
	if in.local {
		if m.GetType() == raftpb.MsgSnapStatus || m.GetType() == raftpb.MsgUnreachable {
			g.report(m)
			return
		}
		g.stepLocal(m)
		return
	}
	if !g.acceptable(m, now) {
		if in.dir != "" {
			g.host.disk.removeDir(in.dir)
		}
		return
	}
	// Raft would acknowledge such entries without comparing them, and count towards their quorum.
	if m.GetType() == raftpb.MsgApp && g.log.Contradicts(logstore.Position{Index: m.GetIndex(), Term: m.GetLogTerm()}, m.GetEntries()) &&
		m.GetTerm() >= g.rn.BasicStatus().GetTerm() {
		panic(errDiverged) // see process
	}
	g.beforeStep(m)
	g.heardFrom(m.GetFrom(), in.from)
	if winsTie(g, m) {
		_ = g.rn.Campaign() // the rival may have ignored the first request, while its promise lasted
		return
	}
	if in.dir != "" {
		g.snapReceiver.offer(m.GetSnapshot().GetMetadata().GetIndex(), in.dir)
	}
	if m.GetType() == raftpb.MsgHeartbeatResp {
		if g.lease.redundant(m, in.stamp, g.host.promises.granted(m), g.host.opts.Lease) {
			return
		}
		g.beats = append(g.beats, m.GetFrom())
	}
	if err := g.rn.Step(m); err != nil {
		return // the sender is not in the configuration
	}
	if in.stamp != 0 {
		g.lease.observe(m, g.rn.BasicStatus(), in.stamp, g.host.promises.granted(m))
	}
}

func (g *Group) stepLocal(m *raftpb.Message) {
	if err := g.rn.Step(m); err != nil {
		g.logger.Debug("local message refused", "type", m.GetType().String(), "error", err)
	}
}

func (g *Group) report(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgUnreachable {
		g.rn.ReportUnreachable(m.GetFrom())
		return
	}
	status := raft.SnapshotFinish
	if m.GetReject() {
		status = raft.SnapshotFailure
	}
	g.rn.ReportSnapshot(m.GetFrom(), status)
}

// acceptable filters messages from other members. Vote requests and MsgTimeoutNow are ignored while
// a lease that this member granted before its restart may still be valid (replica.P3).
func (g *Group) acceptable(m *raftpb.Message, now int64) bool {
	if g.mute() || m.GetTo() != g.id.Member || m.GetFrom() == 0 || m.GetFrom() == g.id.Member || g.ignores(m) {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgTimeoutNow:
		return now >= g.noVoteUntil && g.mayLead()
	case raftpb.MsgVote, raftpb.MsgPreVote:
		return now >= g.noVoteUntil
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgSnap, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		return true
	}
	return false // includes MsgTransferLeader and MsgProp, never accepted from the network
}

func (g *Group) tick(now int64, due []completion) []completion {
	n := g.ticks.Swap(0)
	if n == 0 {
		return due
	}
	g.tickApply()
	if g.mute() {
		return due
	}
	if now < g.noVoteUntil && g.soft.Load().role != raft.StateLeader {
		return due
	}
	// Ticks that piled up during a stall count as one, so that a follower does not campaign on them.
	if !g.skipsTick() {
		g.catchUp()
		g.quiet.unheard++
		g.quiet.sinceBeat++
		g.rn.Tick()
	}
	g.standEarly()
	g.reads.expire(now)
	due = append(due, g.prop.expire(now)...)
	if g.soft.Load().role == raft.StateLeader {
		g.handover.tick(g.rn, g.id.Member, g.host.opts.ElectionTicks)
	}
	g.snapSender.expire(now)
	g.snapSender.abortUseless(g.soft.Load(), &g.conf)
	if g.barrier.expired(now) { // nothing is logged: a cut is invalid unless its release says otherwise
		g.logger.Warn("cut was not released in time; resuming writes")
		g.endBarrier("")
	}
	return due
}

// eagerTicks is how long the first member of a new group campaigns without waiting for an election
// timeout. One attempt is not enough, because other nodes create their members slightly later.
const eagerTicks = 100

// standEarly campaigns on every second tick until the new group has a leader.
func (g *Group) standEarly() {
	if g.eager == 0 {
		return
	}
	g.eager--
	if g.soft.Load().leader != 0 || g.rn.BasicStatus().GetTerm() > firstIndex+1 {
		g.eager = 0
	} else if g.eager%2 == 0 && g.soft.Load().role != raft.StateLeader {
		_ = g.rn.Campaign() // raft refuses only a pointless campaign
	}
}

// becomeReady lets a leader evaluate writes once it has applied an entry of its own term (replica.P2).
func (g *Group) becomeReady() {
	s := g.soft.Load()
	if s.role != raft.StateLeader || s.ready || g.appliedTerm.Load() != s.term {
		return
	}
	// An ingest may hold eng.mu, and other groups need this worker. Another round follows once the
	// ingest is applied.
	if !g.eng.mu.TryRLock() {
		return
	}
	applied := g.eng.current.Applied()
	g.eng.mu.RUnlock()
	g.host.clock.Push(applied.HLC)
	g.host.clock.Push(applied.MaxTimetag.Timestamp())
	g.prop.lead(s.term, max(applied.HLC, applied.MaxTimetag.Timestamp()))
	g.publish(s.role, s.term, s.leader, true)
	// The leader needs a lease to serve. ReadIndex sends heartbeats now instead of at the next
	// tick. No read waits for request number 0.
	g.rn.ReadIndex(readIndexContext(0))
	g.renewLease(g.host.opts.Lease())
	g.host.changed()
}

func (g *Group) propose(now int64, due []completion) []completion {
	for g.appends.empty() { // else the log store is backed up: writes wait in their bounded queue
		e := g.prop.next(now)
		if e == nil {
			return due
		}
		if err := g.rn.Propose(e.data); err != nil {
			// Raft did not append the entry: a leadership transfer is pending, or too much is
			// uncommitted.
			return append(due, g.prop.refuse(e, ErrBusy)...)
		}
	}
	return due
}

func (g *Group) handleReady(rd raft.Ready, now int64, out *outbox, due []completion) []completion {
	due = g.observeSoft(rd, now, due)
	if s := g.soft.Load(); s.role == raft.StateLeader {
		for _, e := range rd.Entries {
			if e.GetTerm() == s.term && len(e.GetData()) > 0 && e.GetType() == raftpb.EntryNormal {
				g.prop.appended(e.GetData(), e.GetIndex(), e.GetTerm())
			}
		}
	}
	g.reads.confirmed(rd.ReadStates, g.applied.Load)
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			g.storeAppend(m)
		case raft.LocalApplyThread:
			entries := m.GetEntries()
			g.handedOut = entries[len(entries)-1].GetIndex()
			g.prop.commit(g.handedOut, now)
			g.enqueueApply(applyTask{entries: entries, responses: m.GetResponses()})
		default:
			g.send(m, out)
		}
	}
	return due
}

func (g *Group) observeSoft(rd raft.Ready, now int64, due []completion) []completion {
	old := g.soft.Load()
	next := *old
	if rd.SoftState != nil {
		next.role, next.leader = rd.RaftState, rd.Lead
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		next.term, g.committed = rd.GetTerm(), rd.GetCommit()
	}
	if next == *old {
		return due
	}
	g.quiet.missed = g.quiet.missed[:0] // these messages belong to the old role and term
	g.forgetSeats()
	if old.role == raft.StateLeader && (next.role != raft.StateLeader || next.term != old.term) {
		due = g.stepDown(&next, now, due)
	}
	if next.role == raft.StateLeader && (old.role != raft.StateLeader || next.term != old.term) {
		next.ready = false
		g.lease.reset(g.host.opts.Lease())
		g.handover.end()
		g.logger.Info("became leader", "term", next.term)
		// gofail: var crashAsNewLeader struct{}
		// crash()
	}
	next.ready = next.ready && next.role == raft.StateLeader
	g.soft.Store(&next)
	g.host.changed()
	return due
}

func (g *Group) stepDown(next *soft, now int64, due []completion) []completion {
	g.lease.revoke()
	next.ready = false
	g.proposedConfAt = 0
	g.endBarrier("")
	err := g.notLeader(next.leader)
	g.reads.fail(err)
	g.logger.Info("stepped down", "term", next.term, "leader", next.leader)
	return append(due, g.prop.stop(err, now+g.host.orphanLife())...)
}

// send puts a message for another member into the round's outbox.
func (g *Group) send(m *raftpb.Message, out *outbox) {
	if g.mute() {
		return
	}
	if m.GetType() == raftpb.MsgSnap {
		if !g.snapSender.send(m, (*g.nodes.Load())[m.GetTo()]) {
			g.reportSnapshot(m.GetTo(), false)
		}
		return
	}
	if g.idle(m) || !g.mayLead() && (m.GetType() == raftpb.MsgPreVote || m.GetType() == raftpb.MsgVote) {
		return // a member that cannot apply must not lead
	}
	if node, ok := (*g.nodes.Load())[m.GetTo()]; ok && node != 0 {
		if m.GetType() == raftpb.MsgHeartbeat {
			g.quiet.sinceBeat = 0
		}
		g.host.promises.state(m)
		out.add(node, transport.Envelope{Group: g.id.Partition, Msg: m, Stamp: g.lease.stamp(m, g.host.opts.Lease)})
	}
}

// idle reports whether a message carries only a commit index. Dropping those halves the messages of
// a busy group; the member learns the index from the next append or heartbeat, and need not apply
// sooner. Probes are never idle, nor is the empty append that follows a heartbeat response, by
// which a member detects lost entries. Nor is the commit of a configuration change: without it the
// members could need the vote of a leader that has died.
func (g *Group) idle(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 || g.split.announcing() || g.proposedConfAt != 0 {
		return false
	}
	idle := false
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == m.GetTo() {
			idle = pr.State == tracker.StateReplicate && (pr.Match >= m.GetIndex() || !slices.Contains(g.beats, id))
		}
	})
	return idle
}

// storeAppend passes raft's writes to the log store, in order. If a write has a snapshot, the
// applier installs that first, and later writes wait.
func (g *Group) storeAppend(m *raftpb.Message) {
	// A write of only the commit index can have responses too. Their entries were synced earlier.
	w := logstore.Write{Log: g.log, Entries: m.GetEntries(), Sync: len(m.GetEntries()) > 0}
	hs := &raftpb.HardState{Term: new(m.GetTerm()), Vote: new(m.GetVote()), Commit: new(m.GetCommit())}
	if !raft.IsEmptyHardState(hs) {
		w.HardState = hs
	}
	g.host.distances.logged.Add(int64(dataBytes(w.Entries)))
	responses := m.GetResponses()
	w.Done = func(err error) { g.stored(responses, err) }
	if snap := m.GetSnapshot(); !raft.IsEmptySnap(snap) {
		meta := snap.GetMetadata()
		w.Reset = &logstore.Position{Index: meta.GetIndex(), Term: meta.GetTerm()}
		w.Sync = true
		install := g.appends.pushInstall(w)
		g.enqueueApply(applyTask{snapshotDir: g.snapReceiver.take(meta.GetIndex()), snapshot: meta, install: install})
		return
	}
	g.appends.push(w)
}

// stored is the log store's callback after the sync. Only then may the dependent responses be sent.
func (g *Group) stored(responses []*raftpb.Message, err error) {
	if err != nil {
		g.quarantine(fmt.Errorf("write raft log: %w", err))
		return
	}
	if len(responses) == 0 {
		return
	}
	var local [8]inMessage
	own := local[:0]
	for _, m := range responses {
		if m.GetTo() == g.id.Member {
			own = append(own, inMessage{msg: m, local: true})
			continue
		}
		if g.mute() || g.Failure() != nil { // a repair relies on the end of the log that it has reported
			continue
		}
		if node, ok := (*g.nodes.Load())[m.GetTo()]; ok && node != 0 {
			g.host.opts.Transport.Send(node, []transport.Envelope{{Group: g.id.Partition, Msg: m}})
		}
	}
	if len(own) == 0 {
		return
	}
	g.inbox.add(own...)
	if len(own) > 1 || !g.canWait(own[0].msg) {
		g.host.wakeRaft(g)
	}
}

// canWait reports whether raft can learn of a stored append with the group's next round. A follower
// needs that only to apply the entries, once they are committed. It must be called after the message
// is in the inbox: observeCommit looks in the opposite order.
func (g *Group) canWait(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgStorageAppendResp && m.GetSnapshot() == nil &&
		g.soft.Load().role == raft.StateFollower && !g.unapplied.Load()
}

// observeCommit notes whether committed entries wait for their append to be stored.
func (g *Group) observeCommit() {
	waiting := g.committed > g.handedOut
	g.unapplied.Swap(waiting)
	if waiting && g.inbox.len() > 0 {
		g.host.wakeRaft(g)
	}
}

// finish runs the completions that are due. The caller holds no locks.
func (g *Group) finish(due []completion) {
	for i := range due {
		c := &due[i]
		if c.readOnly {
			g.answerUnderLease(c.done, c.result.Err)
			continue
		}
		c.done(c.result)
	}
}

// quarantine stops this replica until the process restarts or the replica is replaced. Its files
// stay on disk as evidence.
func (g *Group) quarantine(err error) {
	if errors.Is(err, engine.ErrClosed) { // the replica is closing, not damaged
		g.shut(ErrClosed)
		return
	}
	if !g.broken.CompareAndSwap(nil, &err) {
		return
	}
	g.logger.Error("replica quarantined: it has stopped and will be rebuilt from its peers, if it has any", "error", err)
	g.host.damage.noteQuarantine(g.id, g.dir, err)
	g.shut(ErrClosed)
	g.rouse() // its status changes
	g.host.changed()
}

// Failure returns the reason why this replica is quarantined, or nil.
func (g *Group) Failure() error {
	if err := g.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// shut fails all waiting and future calls.
func (g *Group) shut(err error) {
	g.closed.Store(true)
	g.lease.revoke()
	g.leaveSeats()
	g.endBarrier("")
	due := g.prop.stop(err, 0)
	due = append(due, g.prop.expire(1)...)
	g.reads.fail(err)
	g.finish(due)
}

func (g *Group) notLeader(leader uint64) error {
	e := &NotLeaderError{Member: leader}
	if leader == g.id.Member {
		e.Member = 0
	}
	if nodes := g.nodes.Load(); nodes != nil && e.Member != 0 {
		e.Node = (*nodes)[e.Member]
	}
	return e
}

// refusal returns the reason why this member cannot serve as leader now.
func (g *Group) refusal() error {
	if g.closed.Load() {
		return ErrClosed
	}
	s := g.soft.Load()
	if s.role != raft.StateLeader {
		return g.notLeader(s.leader)
	}
	if !s.ready {
		return ErrNotReady
	}
	return ErrNoLease
}
