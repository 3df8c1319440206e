package replica

import (
	"errors"
)

// A replica behind the gate takes no part in its group: it sends nothing, takes in no messages, and lets no time pass. What it has
// committed it applies. HostOptions.Gated puts replicas there that are opened from disk, Spec.Gated one that is made.
//
// The gate is there because raft relies on the memory of its members: a disk that was lost or set back may have forgotten a vote, or
// entries that others count on. Only others can tell, so a replica waits until somebody who knows has said that its disk is the right one.
const (
	gateOpen int32 = iota
	gateClosed
	gateHeld // for good
)

func gateOf(closed bool) int32 {
	if closed {
		return gateClosed
	}
	return gateOpen
}

// Admit opens the gate: the replica's memory is known to have no gaps. It changes nothing for a replica that runs, or is held.
func (g *Group) Admit() {
	if g.gate.CompareAndSwap(gateClosed, gateOpen) {
		g.host.wakeRaft(g)
	}
}

// Gated says whether the replica waits for Admit.
func (g *Group) Gated() bool { return g.gate.Load() == gateClosed }

// ErrHeld is why a replica does not run that Hold was called on.
var ErrHeld = errors.New("on hold")

// Hold stops a replica until it is removed: its memory may have gaps, so it must neither vote nor acknowledge anything. Its files are
// kept, they may be the last copy. The reason becomes its quarantine. Holding it again does nothing.
func (g *Group) Hold(reason error) {
	if g.gate.Swap(gateHeld) == gateHeld {
		return
	}
	g.quarantine(errors.Join(ErrHeld, reason))
}

// mute says whether nothing may leave this replica.
func (g *Group) mute() bool { return g.gate.Load() != gateOpen || g.child.waiting.Load() }
