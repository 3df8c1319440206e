package replica

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
)

// snapshotReceiver is the state of the snapshots that a replica receives.
type snapshotReceiver struct {
	id       keys.ReplicaID
	dir      string // of the replica
	disk     *disk
	mono     func() int64
	closed   func() bool
	reserved func(keys.PartitionID) bool
	rouse    func() // tells that the replica's status has changed

	received atomic.Uint64 // bytes, over all transfers
	pending  atomic.Int64  // bytes that the current transfer has yet to write

	// Guarded by Group.mu.
	receiving    bool              // there is at most one transfer
	offered      map[uint64]string // index -> directory; empty between raft rounds
	refused      uint64            // size of the last snapshot that did not fit
	refusedUntil int64             // monotonic ns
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

// diskRoom returns the free space in a data directory, and how much of it running transfers need.
func (h *Host) diskRoom(dir string) (room, claimed uint64) {
	for _, g := range h.all() {
		if filepath.Dir(g.dir) == dir {
			claimed += uint64(max(0, g.snapReceiver.pending.Load()))
		}
	}
	return h.opts.Room(dir), claimed
}

// refusalMemory is how long a receiver reports that a snapshot did not fit.
const refusalMemory = int64(30 * time.Second)

// checkRoom refuses a snapshot that would fill the disk, before a byte is copied. It runs under Group.mu.
func (r *snapshotReceiver) checkRoom(size, room, claimed uint64) error {
	r.refused = 0
	if r.reserved(r.id.Partition) || size+claimed <= room {
		return nil
	}
	if size > room && room > 0 { // an already full disk is not a problem of this replica's size
		r.refused, r.refusedUntil = size, r.mono()+refusalMemory
		r.rouse()
	}
	return fmt.Errorf("receive snapshot of %s: %w: it has %d bytes, %s has room for %d: free space or add a node",
		r.id, ErrDiskFull, size, filepath.Dir(r.dir), room-min(room, claimed))
}

// refusedBytes is Status.RefusedBytes.
func (r *snapshotReceiver) refusedBytes(now int64) uint64 {
	if now >= r.refusedUntil {
		return 0
	}
	return r.refused
}

// SnapshotProgress is for transport.Options.OnSnapshotProgress.
func (h *Host) SnapshotProgress(sh transport.SnapshotHeader, bytes int) {
	if g := h.Group(sh.Group); g != nil && g.id.Member == sh.ToMember {
		g.snapReceiver.received.Add(uint64(bytes))
		g.snapReceiver.pending.Add(-int64(bytes))
	}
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

// verify reads every block. That counts as progress, or the control plane would give up on a large replica.
func (r *snapshotReceiver) verify(dir string) error {
	open := whileOpen(context.Background(), r.closed)
	return r.disk.verifyCopy(dir, func(bytes int) error {
		r.received.Add(1)
		return open(bytes)
	})
}

// offer keeps the directory of a received snapshot while raft decides whether to install it.
func (r *snapshotReceiver) offer(index uint64, dir string) {
	if earlier := r.take(index); earlier != "" {
		r.disk.removeDir(earlier)
	}
	if r.offered == nil {
		r.offered = map[uint64]string{}
	}
	r.offered[index] = dir
}

func (r *snapshotReceiver) take(index uint64) string {
	dir := r.offered[index]
	delete(r.offered, index)
	return dir
}

// dropOffered removes the snapshots that raft did not accept.
func (r *snapshotReceiver) dropOffered() {
	for index := range r.offered {
		r.disk.removeDir(r.take(index))
	}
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
