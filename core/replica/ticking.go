package replica

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3"
)

// ticking lists the groups that need ticks. An idle group whose heartbeats are shared needs none, so
// that a tick costs nothing for it (replica.P9).
type ticking struct {
	groups []*Group // belongs to Host.Tick

	mu     sync.Mutex // guards roused
	roused []*Group
}

// rouse has the group ticked, until it sleeps again. It needs no lock.
func (g *Group) rouse() {
	if g.awake.Load() || !g.awake.CompareAndSwap(false, true) {
		return
	}
	t := &g.host.ticking
	t.mu.Lock()
	defer t.mu.Unlock()
	t.roused = append(t.roused, g)
}

// sleep ends the ticks of a settled group. The caller is Host.Tick, and holds mu.
func (g *Group) sleep() {
	g.naps.Add(1)
	g.awake.Store(false)
	if g.raftQueued.Load() || !g.lease.seating.Load().covers() { // its rouse has found it awake
		g.rouse()
	}
}

// Idle reports whether the group sleeps. While it does so with the same revision, its Status changes
// at most in byte counts.
func (g *Group) Idle() (revision uint64, idle bool) {
	if g.awake.Load() || g.soft.Load().role == raft.StateLeader && g.leaseCheck() != nil {
		return 0, false
	}
	return g.naps.Load() + g.eng.opened.Load().Reshapes() + g.snapReceiver.received.Load() + g.host.mover.copiedOf(g.id), true
}

// Tick advances every group by one raft tick, regardless of the time since the last call.
func (h *Host) Tick() {
	now, t := h.opts.Lease(), &h.ticking
	h.sets.beat(&h.beats, now)
	h.tickFitness(&h.beats)
	t.mu.Lock()
	t.groups = append(t.groups, t.roused...)
	clear(t.roused)
	t.roused = t.roused[:0]
	t.mu.Unlock()
	t.groups = slices.DeleteFunc(t.groups, func(g *Group) bool { return !h.tickGroup(g, now) })
	h.sets.endTick()
	h.beats.flush(h.opts.Transport)
}

// tickGroup reports whether the group stays in the list.
func (h *Host) tickGroup(g *Group, now int64) bool {
	if g.closed.Load() {
		return false
	}
	result := g.tickQuietly(&h.beats, now)
	if result == needsRound {
		if g.ticks.Add(1) > int32(2*h.opts.HeartbeatTicks) { // its worker hangs: nobody may answer for it
			g.leaveSeats()
		}
		h.wakeRaft(g)
	}
	return result != asleep
}
