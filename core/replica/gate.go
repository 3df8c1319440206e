package replica

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// A gated replica takes no part in its group: it neither sends nor accepts messages, and does not
// tick. It still applies committed entries. HostOptions.Gated gates replicas that are opened from
// disk, and Spec.Gated a new one.
//
// Raft relies on its members' durable state, but a lost or rolled-back disk may have forgotten a
// vote or acknowledged entries. Only other nodes can detect that, so a replica waits until they
// have confirmed its disk.
const (
	gateOpen int32 = iota
	gateClosed
	gateHeld // permanently, see Hold
)

func gateOf(closed bool) int32 {
	if closed {
		return gateClosed
	}
	return gateOpen
}

// Admit opens the gate, once the replica's disk is known to have lost nothing. It has no effect on
// a replica that is running or was quarantined by Hold.
func (g *Group) Admit() {
	if g.gate.CompareAndSwap(gateClosed, gateOpen) {
		g.host.wakeRaft(g)
	}
}

// senderFilter is the argument of AcceptFrom.
type senderFilter = func(member uint64, leads bool, own stream.Trail) bool

// AcceptFrom drops the messages of members that accept refuses, given this replica's Status.Trail.
// leads says that the member leads or campaigns. accept must neither block nor call the group.
func (g *Group) AcceptFrom(accept func(member uint64, leads bool, own stream.Trail) bool) {
	g.senders.Store(&accept)
}

func (g *Group) ignores(m *raftpb.Message) bool {
	accept := g.senders.Load()
	if accept == nil {
		return false
	}
	// Raft prefers the higher term, which a lost history may have reached without any timeline.
	if t := m.GetType(); (t == raftpb.MsgVote || t == raftpb.MsgPreVote) && m.GetIndex() < g.applied.Load() {
		last, _ := g.log.LastIndex()
		if term, _ := g.log.Term(last); m.GetLogTerm() > term {
			return true
		}
	}
	return !(*accept)(m.GetFrom(), !raft.IsResponseMsg(m.GetType()), g.wholeTrail())
}

// Gated reports whether the replica waits for Admit.
func (g *Group) Gated() bool { return g.gate.Load() == gateClosed }

// ErrHeld is the failure of a replica that was quarantined by Hold.
var ErrHeld = errcode.New(errcode.Held, "on hold")

// Hold quarantines a replica, with reason, until it is removed. The replica may have lost state, so
// it must neither vote nor acknowledge entries. Its files are kept, because they may be the last
// copy. A second call does nothing.
func (g *Group) Hold(reason error) {
	if g.gate.Swap(gateHeld) == gateHeld {
		return
	}
	g.quarantine(fmt.Errorf("%w: %w", ErrHeld, reason))
}

// mute reports whether the replica must neither send nor accept messages.
func (g *Group) mute() bool { return g.gate.Load() != gateOpen || g.split.child.waiting.Load() }
