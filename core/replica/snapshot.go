package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
)

// snapshotSender tracks the snapshots that a leader sends, or a follower in its place. Group.mu
// guards it, because raft asks for a snapshot within a round.
type snapshotSender struct {
	disk             *disk
	log              *logstore.Log
	logger           *slog.Logger
	mono             func() int64
	closed, diskFull func() bool
	released         func() uint64          // the applied index up to which no stream needs the log
	hasSlot          func(ahead int32) bool // for a transfer on this node, if so many others start first
	making           func() int32           // checkpoints that this node is making for snapshots
	queue            func(job) bool
	keepBytes        uint64 // HostOptions.LogKeepBytes
	lifeNanos        int64  // of an unused checkpoint

	out                       *outgoing
	generating                bool
	pin                       uint64 // while generating: the log may be truncated only up to this index
	feeding                   []*feeding
	retryAt, warnAt, informAt int64 // monotonic ns, see failed
	delegations               delegations
}

func (s *snapshotSender) idle() bool { return s.out == nil && !s.generating && len(s.feeding) == 0 }

// feeding tracks a member from the start of its snapshot transfer until it has caught up.
type feeding struct {
	member uint64
	index  uint64 // later entries are retained: the snapshot's index, then the member's Match
	moved  int64  // monotonic ns of the transfer's end or the member's last response; 0 while sending
	keep   int64  // the most bytes of log to retain

	again bool                    // the member has not caught up from the previous snapshot
	term  uint64                  // in which the snapshot is sent
	abort context.CancelCauseFunc // of the transfer, nil until it starts
	acked int64                   // lease.promisedBy(member) when moved was set
}

// feedingNanos is how long the log is retained for a member that is silent after its snapshot. A
// member that responds to heartbeats may take any time to install the snapshot and its log.
const feedingNanos = int64(120e9)

// outgoing is a checkpoint that is sent to members as a snapshot.
type outgoing struct {
	index, term uint64
	state       *raftpb.ConfState
	dir         string
	refs        int   // transfers under way
	madeAt      int64 // monotonic ns
}

// snapshotLifeNanos is how long an unused checkpoint is kept for the next member that needs one.
const snapshotLifeNanos = int64(10e9)

// snapshot returns the snapshot for raft to send. If none is ready, it returns nil and may
// start making one.
func (s *snapshotSender) snapshot() *raftpb.Snapshot {
	if !s.maySend(0) {
		return nil
	}
	first, err := s.log.FirstIndex()
	if out := s.out; err == nil && out != nil && out.index+1 >= first {
		return out.snapshot()
	}
	if !s.generating && s.maySend(s.making()) {
		s.beginGenerating()
		s.generating = s.queue(job{make: true})
	}
	return nil
}

// beginGenerating pins the log that the next checkpoint's streams will need. Streams only advance, and
// a new one needs only later entries.
func (s *snapshotSender) beginGenerating() {
	s.generating, s.pin = true, s.released()
}

// makeSnapshot writes a checkpoint, and reads the snapshot's metadata from it (replica.P4).
func (g *Group) makeSnapshot() {
	out, err := g.snapFiles.make()
	g.verifier.verifyAfter(err)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.snapSender.generating = false
	if err != nil {
		g.logger.Warn("cannot create a snapshot", "error", err)
		return
	}
	if old := g.snapSender.out; old != nil && old.refs == 0 {
		g.host.disk.removeDir(old.dir)
	}
	g.snapSender.out = out
}

// send starts the transfer for a MsgSnap of raft, and reports whether it could.
func (s *snapshotSender) send(m *raftpb.Message, node keys.NodeID) bool {
	to, index := m.GetTo(), m.GetSnapshot().GetMetadata().GetIndex()
	if s.out == nil || s.out.index != index || node == 0 {
		return false
	}
	if !s.out.has(to) { // the member was added after the checkpoint, and would reject it
		s.dropOut()
		return false
	}
	previous := func(old *feeding) bool { return old.member == to && old.moved != 0 }
	f := &feeding{member: to, index: index, term: m.GetTerm(), again: slices.ContainsFunc(s.feeding, previous)}
	if !s.queue(job{send: m, node: node, out: s.out, feeding: f}) {
		return false
	}
	s.out.refs++ // the job cannot decrement it first: that needs Group.mu
	s.feeding = append(slices.DeleteFunc(s.feeding, previous), f)
	return true
}

func (o *outgoing) snapshot() *raftpb.Snapshot {
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(o.index), Term: new(o.term), ConfState: o.state}}
}

// has reports whether a member is in the checkpoint's configuration.
func (o *outgoing) has(member uint64) bool {
	return slices.Contains(o.state.GetVoters(), member) || slices.Contains(o.state.GetLearners(), member)
}

// dropOut retires the checkpoint, so that the next snapshot gets a new one. Running transfers
// continue, and the last of them removes the files.
func (s *snapshotSender) dropOut() {
	if s.out.refs == 0 {
		s.disk.removeDir(s.out.dir)
	}
	s.out = nil
}

// release ends a transfer's use of a checkpoint.
func (s *snapshotSender) release(out *outgoing) {
	out.refs--
	if out.refs == 0 && s.out != out {
		s.disk.removeDir(out.dir)
	}
}

// ended records the end of a transfer. bytes is how much log to retain for the member from now on:
// the log written during the transfer, plus the size of the snapshot.
func (s *snapshotSender) ended(f *feeding, now, bytes int64, err error) {
	f.moved, f.keep = now, bytes
	if err != nil {
		s.feeding = slices.DeleteFunc(s.feeding, func(other *feeding) bool { return other == f })
	}
}

// neededByReceivers returns the index up to which no receiver of a snapshot needs the log. Truncating
// further would force another snapshot, again and again under heavy writes. A receiver is tracked
// until it has acknowledged its snapshot and lags by at most LogKeepBytes, like an ordinary member.
// It is also dropped if it lags by more than feeding.keep, when another snapshot is cheaper.
// leader is nil unless this member leads.
func (s *snapshotSender) neededByReceivers(leader *raft.RawNode, promisedBy func(member uint64) int64) uint64 {
	now, match := s.mono(), map[uint64]uint64{}
	if leader != nil && len(s.feeding) > 0 {
		leader.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) { match[id] = pr.Match })
	}
	needed := uint64(math.MaxUint64)
	s.feeding = slices.DeleteFunc(s.feeding, func(f *feeding) bool {
		if f.moved != 0 {
			at, member := match[f.member]
			if at > f.index {
				f.index, f.moved = at, now
			}
			if acked := promisedBy(f.member); acked != f.acked {
				f.acked, f.moved = acked, now
			}
			behind, keep := int64(s.log.BytesAfter(f.index)), int64(s.keepBytes)
			if !member || now-f.moved > feedingNanos || s.diskFull() || behind > f.keep || at >= f.index && behind <= keep {
				return true
			}
		}
		needed = min(needed, f.index)
		return false
	})
	return needed
}

func (g *Group) reportSnapshot(to uint64, ok bool) {
	g.deliver(inMessage{local: true, msg: &raftpb.Message{Type: raftpb.MsgSnapStatus.Enum(), From: new(to), Reject: new(!ok)}})
}

func (g *Group) sendSnapshot(ctx context.Context, j job) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	g.mu.Lock()
	j.feeding.abort = abort
	g.snapSender.abortUseless(g.soft.Load(), &g.conf)
	g.mu.Unlock()
	bytes, err := j.delegate(ctx)
	if errors.Is(err, errNotDelegated) {
		bytes, err = g.transfer(ctx, j)
	}
	g.mu.Lock()
	keep := int64(g.log.BytesAfter(j.feeding.index)) + max(bytes, int64(g.host.opts.LogKeepBytes))
	g.snapSender.ended(j.feeding, g.host.opts.Mono(), keep, err)
	g.snapSender.release(j.out)
	if err != nil {
		g.snapSender.failed(j, err)
	}
	g.mu.Unlock()
	g.reportSnapshot(j.send.GetTo(), err == nil)
}

// transfer sends a checkpoint. A damaged one is discarded, and the replica verified.
func (g *Group) transfer(ctx context.Context, j job) (bytes int64, err error) {
	h, err := g.snapFiles.header(j)
	if err != nil {
		return 0, err
	}
	// gofail: var crashBeforeSnapshotSend struct{}
	// crash()
	damaged, err := g.snapFiles.send(ctx, j, h)
	if !damaged {
		return h.TotalBytes, err
	}
	g.mu.Lock()
	if g.snapSender.out == j.out {
		g.snapSender.dropOut()
	}
	g.mu.Unlock()
	err = fmt.Errorf("a snapshot of replica %s is damaged: %w", g.id, err)
	if g.Verify(whileOpen(ctx, g.closed.Load)) == nil {
		g.host.opts.Damage.Found(g.diskDir, err)
	}
	return h.TotalBytes, err
}

// expire removes a checkpoint that is unused and has expired.
func (s *snapshotSender) expire(now int64) {
	if s.out != nil && s.out.refs == 0 && now-s.out.madeAt >= s.lifeNanos {
		s.dropOut()
	}
}
