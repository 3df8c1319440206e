package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/keys"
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
// had to queue would pin its checkpoint and the log while it waits.
func (s *snapshotSender) maySend(ahead int32) bool {
	return s.hasSlot(ahead) && s.mono() >= s.retryAt
}

func refusedByReceiver(err error) bool {
	return errors.As(err, new(*transport.RefusedError)) || errors.As(err, new(*transport.RemoteError))
}

// failed logs a failure and delays the next attempt.
func (s *snapshotSender) failed(j job, err error) {
	now := s.mono()
	refusal, refused := errors.AsType[*transport.RefusedError](err)
	busy := refused && refusal.Reason == transport.ReasonBusy
	if busy {
		s.retryAt = now + busyPause
	} else if refusedByReceiver(err) || errors.Is(err, errPostponed) {
		s.retryAt = now + refusalPause
	}
	log := s.logger.With("to_member", j.send.GetTo(), "node", j.node, "index", j.out.index)
	switch waiting := busy || errors.Is(err, errPostponed); {
	case waiting && now >= s.informAt:
		s.informAt = now + failureLogEvery
		log.Info("a snapshot is waiting to be sent", "reason", err)
	case !waiting && now >= s.warnAt:
		s.warnAt = now + failureLogEvery
		log.Warn("send snapshot", "error", err)
	default:
		log.Debug("send snapshot", "error", err)
	}
}

// abortUseless aborts transfers that the receiver would discard, since they block the one
// that it needs, and transfers whose pinned log has filled the disk.
func (s *snapshotSender) abortUseless(self *soft, c *conf) {
	for _, f := range s.feeding {
		_, member := c.find(f.member)
		switch {
		case f.abort == nil || f.moved != 0:
		case s.closed():
			f.abort(ErrClosed)
		case self.role != raft.StateLeader || self.term != f.term:
			f.abort(errors.New("the sender lost its leadership"))
		case !member:
			f.abort(errors.New("the receiver was removed from the group"))
		case s.diskFull() && s.log.BytesAfter(f.index) > s.keepBytes:
			f.abort(fmt.Errorf("%w: the log written during the transfer cannot be kept; raise snapshot.bytes_per_second", ErrDiskFull))
		}
	}
}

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

// diskRoom returns the free space in a data directory, and how much of it running transfers need.
func (h *Host) diskRoom(dir string) (room, claimed uint64) {
	for _, g := range h.all() {
		if filepath.Dir(g.dir) == dir {
			claimed += uint64(max(0, g.snapReceiver.pending.Load()))
		}
	}
	return h.opts.Room(dir), claimed
}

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
