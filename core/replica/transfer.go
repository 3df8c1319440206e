package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/transport"
)

// A snapshot transfer can take hours. This file decides when one may start and when it is aborted.

const (
	// refusalPause is how long a leader waits after a receiver has refused its snapshot.
	refusalPause = int64(time.Second)
	// busyPause replaces refusalPause if the receiver only lacks a free slot, which stays unused meanwhile.
	busyPause = int64(100 * time.Millisecond)
	// refusalMemory is how long a receiver reports that a snapshot did not fit.
	refusalMemory = int64(30 * time.Second)
	// failureLogEvery bounds how often a group logs failed transfers, and likewise waiting ones.
	failureLogEvery = int64(time.Minute)
)

// maySend reports whether a transfer could start now, if ahead others start first. A transfer that
// had to queue would pin its checkpoint and the log while it waits. It runs under Group.mu.
func (g *Group) maySend(ahead int32) bool {
	h := g.host
	free := h.opts.Reserved(g.id.Partition) || int(h.sending.Load()+ahead) < h.opts.SnapshotSends
	return free && h.opts.Mono() >= g.snaps.retryAt
}

func refusedByReceiver(err error) bool {
	return errors.As(err, new(*transport.RefusedError)) || errors.As(err, new(*transport.RemoteError))
}

// transferFailed logs a failure and delays the next attempt. It runs under Group.mu.
func (g *Group) transferFailed(j job, err error) {
	now := g.host.opts.Mono()
	refusal, refused := errors.AsType[*transport.RefusedError](err)
	busy := refused && refusal.Reason == transport.ReasonBusy
	if busy {
		g.snaps.retryAt = now + busyPause
	} else if refusedByReceiver(err) || errors.Is(err, errPostponed) {
		g.snaps.retryAt = now + refusalPause
	}
	log := g.logger.With("to_member", j.send.GetTo(), "node", j.node, "index", j.out.index)
	switch waiting := busy || errors.Is(err, errPostponed); {
	case waiting && now >= g.snaps.informAt:
		g.snaps.informAt = now + failureLogEvery
		log.Info("a snapshot is waiting to be sent", "reason", err)
	case !waiting && now >= g.snaps.warnAt:
		g.snaps.warnAt = now + failureLogEvery
		log.Warn("send snapshot", "error", err)
	default:
		log.Debug("send snapshot", "error", err)
	}
}

// abortUselessTransfers aborts transfers that the receiver would discard, since they block the one
// that it needs, and transfers whose pinned log has filled the disk. It runs under Group.mu.
func (g *Group) abortUselessTransfers() {
	for _, f := range g.snaps.feeding {
		_, member := g.conf.find(f.member)
		switch s := g.soft.Load(); {
		case f.abort == nil || f.moved != 0:
		case g.closed.Load():
			f.abort(ErrClosed)
		case s.role != raft.StateLeader || s.term != f.term:
			f.abort(errors.New("the sender lost its leadership"))
		case !member:
			f.abort(errors.New("the receiver was removed from the group"))
		case g.host.diskFull.Load() && g.log.BytesAfter(f.index) > g.host.opts.LogKeepBytes:
			f.abort(fmt.Errorf("%w: the log written during the transfer cannot be kept; raise snapshot.bytes_per_second", ErrDiskFull))
		}
	}
}

// intake is the state of the snapshots that a replica receives.
type intake struct {
	received atomic.Uint64 // bytes, over all transfers
	pending  atomic.Int64  // bytes that the current transfer has yet to write

	// Guarded by Group.mu.
	receiving    bool              // there is at most one transfer
	offered      map[uint64]string // index -> directory; empty between raft rounds
	refused      uint64            // size of the last snapshot that did not fit
	refusedUntil int64             // monotonic ns
}

// offer keeps the directory of a received snapshot while raft decides whether to install it.
func (in *intake) offer(d *disk, index uint64, dir string) {
	if earlier := in.take(index); earlier != "" {
		d.removeDir(earlier)
	}
	if in.offered == nil {
		in.offered = map[uint64]string{}
	}
	in.offered[index] = dir
}

func (in *intake) take(index uint64) string {
	dir := in.offered[index]
	delete(in.offered, index)
	return dir
}

// dropOffered removes the snapshots that raft did not accept.
func (in *intake) dropOffered(d *disk) {
	for index := range in.offered {
		d.removeDir(in.take(index))
	}
}

// refusedBytes is Status.RefusedBytes.
func (in *intake) refusedBytes(now int64) uint64 {
	if now >= in.refusedUntil {
		return 0
	}
	return in.refused
}

// SnapshotProgress is for transport.Options.OnSnapshotProgress.
func (h *Host) SnapshotProgress(sh transport.SnapshotHeader, bytes int) {
	if g := h.Group(sh.Group); g != nil && g.id.Member == sh.ToMember {
		g.intake.received.Add(uint64(bytes))
		g.intake.pending.Add(-int64(bytes))
	}
}

// diskRoom returns the free space on the replica's disk, and how much of it running transfers need.
func (g *Group) diskRoom() (room, claimed uint64) {
	dir := filepath.Dir(g.dir)
	for _, other := range g.host.all() {
		if filepath.Dir(other.dir) == dir {
			claimed += uint64(max(0, other.intake.pending.Load()))
		}
	}
	return g.host.opts.Room(dir), claimed
}

// checkRoom refuses a snapshot that would fill the disk, before a byte is copied. It runs under Group.mu.
func (g *Group) checkRoom(size, room, claimed uint64) error {
	g.intake.refused = 0
	if g.host.opts.Reserved(g.id.Partition) || size+claimed <= room {
		return nil
	}
	if size > room && room > 0 { // an already full disk is not a problem of this replica's size
		g.intake.refused, g.intake.refusedUntil = size, g.host.opts.Mono()+refusalMemory
		g.rouse() // its status changes
	}
	return fmt.Errorf("receive snapshot of %s: %w: it has %d bytes, %s has room for %d: free space or add a node",
		g.id, ErrDiskFull, size, filepath.Dir(g.dir), room-min(room, claimed))
}
