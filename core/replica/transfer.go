package replica

import (
	"errors"
	"fmt"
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
