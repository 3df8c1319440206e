package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/transport"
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

// snapshotFiles makes and sends the checkpoints of a snapshotSender. That is slow, and needs no Group.mu.
type snapshotFiles struct {
	id        keys.ReplicaID
	dir       string // of the replica
	disk      *disk
	eng       *guardedEngine
	held      *heldLog
	transport Transport
	mono      func() int64
	closed    func() bool
}

func (f *snapshotFiles) make() (*outgoing, error) {
	dir := f.disk.newDir(f.dir, "snap")
	err := f.eng.use(func(e *engine.Engine) error {
		if f.closed() {
			return ErrClosed
		}
		return e.Checkpoint(dir)
	})
	if err != nil {
		return nil, err
	}
	applied, c, held, err := f.disk.inspect(dir)
	if err == nil {
		err = f.held.write(dir, held, applied.Index)
	}
	if err != nil {
		f.disk.removeDir(dir)
		return nil, err
	}
	return &outgoing{index: applied.Index, term: applied.Term, state: c.state(), dir: dir, madeAt: f.mono()}, nil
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
	if out.refs--; out.refs == 0 && s.out != out {
		s.disk.removeDir(out.dir)
	}
}

// fed records the end of a transfer. bytes is how much log to retain for the member from now on:
// the log written during the transfer, plus the size of the snapshot.
func (s *snapshotSender) fed(f *feeding, now, bytes int64, err error) {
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
	g.snapSender.fed(j.feeding, g.host.opts.Mono(), keep, err)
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

// header describes the files of a job's checkpoint.
func (f *snapshotFiles) header(j job) (h transport.SnapshotHeader, err error) {
	msg, err := proto.Marshal(j.send)
	if err != nil {
		return h, err
	}
	h = transport.SnapshotHeader{Group: f.id.Partition, FromMember: f.id.Member, ToMember: j.send.GetTo(), Msg: msg}
	names, err := f.disk.fs.List(j.out.dir)
	if err != nil {
		return h, err
	}
	for _, name := range names {
		info, err := f.disk.fs.Stat(filepath.Join(j.out.dir, name))
		if err != nil {
			return h, err
		}
		if info.IsDir() || name == "LOCK" {
			continue
		}
		h.Files = append(h.Files, transport.FileInfo{Name: name, Bytes: info.Size()})
		h.TotalBytes += info.Size()
	}
	return h, nil
}

// beginReceive returns the directory for an incoming snapshot, if the replica can accept one.
func (g *Group) beginReceive(size uint64) (string, error) {
	if err := g.host.dirs.checkMarker(g.diskDir); err != nil {
		return "", fmt.Errorf("receive snapshot of %s: %w", g.id, err)
	}
	room, claimed := g.host.diskRoom(filepath.Dir(g.dir))
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.closed.Load():
		return "", ErrClosed
	case g.mute():
		return "", fmt.Errorf("receive snapshot of %s: the replica has not started, as its disk or its split is not confirmed yet", g.id)
	case g.host.diskFull.Load() && !g.host.opts.Reserved(g.id.Partition):
		return "", fmt.Errorf("receive snapshot of %s: %w", g.id, ErrDiskFull)
	case g.applied.Load() < g.committedAtOpen && !g.loads.ingest.stuck(): // see checkHistory
		return "", fmt.Errorf("receive snapshot of %s: the replica is still replaying its log", g.id)
	}
	return g.snapReceiver.begin(size, room, claimed)
}

// begin creates the directory for an incoming snapshot. The caller holds Group.mu.
func (r *snapshotReceiver) begin(size, room, claimed uint64) (string, error) {
	if r.receiving {
		return "", fmt.Errorf("receive snapshot of %s: another one is being received", r.id)
	}
	if err := r.checkRoom(size, room, claimed); err != nil {
		return "", err
	}
	dir := r.disk.newDir(r.dir, "db")
	if err := r.disk.fs.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	r.receiving = true
	r.pending.Store(int64(size))
	return dir, nil
}

// endReceive verifies a received snapshot against its MsgSnap, and offers it to raft.
func (g *Group) endReceive(from keys.NodeID, h transport.SnapshotHeader, dir string, err error) {
	g.snapReceiver.pending.Store(0)
	m := &raftpb.Message{}
	if err == nil {
		err = proto.Unmarshal(h.Msg, m)
	}
	if err == nil && g.ignores(m) {
		err = fmt.Errorf("member %d may have another history", m.GetFrom())
	}
	if err == nil {
		err = g.snapReceiver.check(m, dir)
	}
	if err == nil {
		err = g.snapReceiver.verify(dir)
	}
	if err == nil {
		err = g.checkHistory(m, dir)
	}
	g.mu.Lock()
	g.snapReceiver.receiving = false
	g.mu.Unlock()
	if err != nil {
		g.logger.Warn("cannot accept a received snapshot", "from", from, "error", err)
		g.host.disk.removeDir(dir)
		return
	}
	if h.FromMember != m.GetFrom() {
		from = 0 // the snapshot was delegated, and does not tell the leader's node
	}
	// gofail: var crashAfterSnapshotReceived struct{}
	// crash()
	g.deliver(inMessage{msg: m, from: from, dir: dir})
}

// verify reads every block. That counts as progress, or the control plane would give up on a large replica.
func (r *snapshotReceiver) verify(dir string) error {
	open := whileOpen(context.Background(), r.closed)
	return r.disk.verifyCopy(dir, func(bytes int) error {
		r.received.Add(1)
		return open(bytes)
	})
}

func (r *snapshotReceiver) check(m *raftpb.Message, dir string) error {
	applied, c, _, err := r.disk.inspect(dir)
	if err != nil {
		return err
	}
	meta := m.GetSnapshot().GetMetadata()
	if m.GetType() != raftpb.MsgSnap || applied.Index != meta.GetIndex() || applied.Term != meta.GetTerm() {
		return fmt.Errorf("snapshot of index %d term %d contains the state of index %d term %d", meta.GetIndex(), meta.GetTerm(), applied.Index, applied.Term)
	}
	if _, member := c.find(r.id.Member); !member {
		return fmt.Errorf("snapshot of index %d does not list member %d", applied.Index, r.id.Member)
	}
	return nil
}

// installSnapshot swaps the engine. Replacing CURRENT is the commit point; the log is then reset to
// match, now or at the next start (replica.P4). It runs on the applier, so no entry is applied
// meanwhile. See held.go for the log that a snapshot may include.
func (g *Group) installSnapshot(t applyTask) error {
	if t.snapshotDir == "" {
		return fmt.Errorf("install snapshot %d: its files are gone", t.snapshot.GetIndex())
	}
	g.mu.Lock()
	g.appends.beginInstall(t.install)
	g.mu.Unlock()
	if err := g.replaceEngine(t.snapshotDir, g.openEngine); err != nil {
		return fmt.Errorf("install snapshot %d: %w", t.snapshot.GetIndex(), err)
	}
	applied := g.eng.current.Applied()
	c, err := readConf(g.eng.current)
	if err != nil {
		return err
	}
	// gofail: var crashBeforeLogReset struct{}
	// crash()
	g.rowsAt = applied.Index
	g.appliedTerm.Store(applied.Term)
	err = g.loadMetadata()
	g.applied.Store(applied.Index) // after the metadata, see Trail
	if err != nil {
		return err
	}
	g.loads.watch()
	held, err := g.host.disk.hasHeld(t.snapshotDir)
	if err != nil {
		return err
	}
	g.verifier.noteVerified()
	g.logger.Info("snapshot installed", "index", applied.Index, "term", applied.Term, "held_log", held)

	g.mu.Lock()
	g.conf = c
	g.learnNodes()
	if !held {
		g.appends.endInstall(t.install, false)
	}
	g.mu.Unlock()
	if held && !g.host.queueJob(job{group: g, dir: t.snapshotDir, install: t.install}) {
		g.installHeld(t.snapshotDir, t.install)
	}
	g.streams.notify()
	return nil
}

// replaceEngine points CURRENT to dir, and then uses the engine that open returns for it.
func (g *Group) replaceEngine(dir string, open func(dir string) (*engine.Engine, error)) error {
	g.checkpoints.abandon() // readers of the engine may be waiting for them
	g.restoring.Lock()      // waits for a superseded snapshot's log restore, which uses the old engine
	defer g.restoring.Unlock()
	g.eng.mu.Lock()
	defer g.eng.mu.Unlock()
	old := g.eng.current
	g.eng.current = nil
	oldDir, err := g.host.disk.readCurrent(g.dir)
	if err != nil {
		return err
	}
	if err := old.Close(); err != nil {
		return fmt.Errorf("close the old engine: %w", err)
	}
	// gofail: var crashBeforeSnapshotSwap struct{}
	// crash()
	if err := g.host.disk.writeCurrent(g.dir, filepath.Base(dir)); err != nil {
		return err
	}
	// gofail: var crashAfterSnapshotSwap struct{}
	// crash()
	if g.eng.current, err = open(dir); err != nil {
		return err
	}
	g.host.disk.removeDir(filepath.Join(g.dir, oldDir))
	return nil
}

// expire removes a checkpoint that is unused and has expired.
func (s *snapshotSender) expire(now int64) {
	if s.out != nil && s.out.refs == 0 && now-s.out.madeAt >= s.lifeNanos {
		s.dropOut()
	}
}

// inspect reads a checkpoint's applied state, its configuration, and the index up to which its
// streams need no log.
func (d *disk) inspect(dir string) (applied engine.Applied, c conf, held uint64, err error) {
	e, err := d.openReadOnly(dir)
	if err != nil {
		return engine.Applied{}, conf{}, 0, err
	}
	defer e.Close()
	if c, err = readConf(e); err != nil {
		return engine.Applied{}, conf{}, 0, err
	}
	m, err := readMetadata(e)
	if err == nil {
		held = m.streams.held()
	}
	return e.Applied(), c, held, err
}

// raftLogger forwards raft's log messages. Most are only useful for debugging, and are dropped.
type raftLogger struct{ l *slog.Logger }

var _ raft.Logger = raftLogger{}

func (r raftLogger) Debug(v ...any)                   { r.l.Debug(fmt.Sprint(v...)) }
func (r raftLogger) Debugf(format string, v ...any)   {}
func (r raftLogger) Info(v ...any)                    {}
func (r raftLogger) Infof(format string, v ...any)    {}
func (r raftLogger) Warning(v ...any)                 { r.l.Warn("raft: " + fmt.Sprint(v...)) }
func (r raftLogger) Warningf(format string, v ...any) { r.l.Warn("raft: " + fmt.Sprintf(format, v...)) }
func (r raftLogger) Error(v ...any)                   { r.l.Error("raft: " + fmt.Sprint(v...)) }
func (r raftLogger) Errorf(format string, v ...any)   { r.l.Error("raft: " + fmt.Sprintf(format, v...)) }
func (r raftLogger) Fatal(v ...any)                   { panic(strings.TrimSpace(fmt.Sprint(v...))) }
func (r raftLogger) Fatalf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
func (r raftLogger) Panic(v ...any)                   { panic(strings.TrimSpace(fmt.Sprint(v...))) }
func (r raftLogger) Panicf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
