package replica

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
)

// seating is a group's seats in one term and configuration: a follower's own, or those of a leader's
// followers. Only left changes, so that reads and a hung group's host can use it without Group.mu.
type seating struct {
	seats  []*seat
	leads  bool
	whole  bool // no member lacks a seat
	quorum int  // of a leader: how many other voters make a majority with it
	left   atomic.Bool
}

// covers reports whether the sets stand in for all of the group's heartbeats. s may be nil.
func (s *seating) covers() bool {
	return s != nil && s.whole && !s.left.Load() &&
		!slices.ContainsFunc(s.seats, func(st *seat) bool { return st.ended() || !st.confirmed.Load() })
}

// promises reports whether the seats give a leader a lease at now. s may be nil.
func (s *seating) promises(now int64) bool {
	if s == nil || !s.leads {
		return false
	}
	if s.quorum == 0 {
		return !s.left.Load()
	}
	n := 0
	for _, st := range s.seats {
		if st.voter && now < st.mark() {
			n++
		}
	}
	return n >= s.quorum
}

// of returns the seat of a leader's follower, or nil. s may be nil.
func (s *seating) of(member uint64) *seat {
	if s != nil && s.leads {
		for _, st := range s.seats {
			if st.member == member {
				return st
			}
		}
	}
	return nil
}

// leaveSeats takes the group out of all sets. Promises that were made stay valid. It needs no lock.
func (g *Group) leaveSeats() {
	if s := g.lease.seating.Load(); s != nil && !s.left.Swap(true) {
		g.host.sets.leave(s.seats)
	}
	g.rouse()
}

// forgetSeats is for a group whose role, term, leader or members have changed. The caller holds mu.
func (g *Group) forgetSeats() {
	g.leaveSeats()
	g.lease.setSeating(nil)
	g.quiet.toldAt, g.quiet.offerIn = 0, 0
}

// takeSeat puts a follower into its leader's set, which counts as a heartbeat. The caller holds
// beatSets.mu, so a group that is in a round refuses, and is asked again later.
func (g *Group) takeSeat(s *beatSet, c *seatChange) bool {
	if !g.mu.TryLock() {
		return false
	}
	defer g.mu.Unlock()
	if g.rn == nil || g.mute() || g.id.Member != c.follower || (*g.nodes.Load())[c.leader] != s.node || g.host.opts.Mono() < g.noVoteUntil {
		return false
	}
	if st := g.rn.BasicStatus(); st.RaftState != raft.StateFollower || st.Lead != c.leader || st.GetTerm() != c.term {
		return false
	}
	st := &seat{set: s, number: s.number, group: g, member: c.follower}
	st.confirmed.Store(true)
	if old := g.lease.seating.Swap(&seating{seats: []*seat{st}, whole: true}); old != nil {
		old.seats[0].set.leave(old.seats[0].number)
	}
	if g.closed.Load() { // only now: a later shut finds the seat
		return false
	}
	s.seats[st.number] = st
	g.heardLeader()
	g.quiet.miss(c.leader)
	return true
}

// seated reports whether a follower has a seat, so that its election timer stands still. Once the seat
// has ended, it sets the timer to the ticks since the last promise. The caller holds mu.
func (g *Group) seated() bool {
	s, q := g.lease.seating.Load(), &g.quiet
	if s == nil || s.leads {
		return false
	}
	if !s.seats[0].ended() {
		return true
	}
	g.lease.seating.Store(nil)
	since := g.host.sets.ticks.Load() - max(s.seats[0].mark(), q.heardAt)
	g.ticks.Store(0) // those are among them
	q.skipped = int(min(since, int64(g.host.opts.ElectionTicks-1)))
	q.unheard = q.skipped
	return false
}

// seatFollowers reports whether all followers of a leader have seats, and offers the missing ones. It
// is called once per tick, under mu.
func (g *Group) seatFollowers() bool {
	old := g.lease.seating.Load()
	q := &g.quiet
	s := g.soft.Load()
	q.vacancy = (vacancy{})
	if old.covers() {
		return true
	}
	q.toldAt = 0 // a follower that has restarted has forgotten the commit index
	q.offerIn--
	if q.offerIn > 0 || !s.ready {
		return false
	}
	q.offerIn = g.host.opts.ElectionTicks
	next, voters := &seating{leads: true, whole: true}, 0
	for _, m := range g.conf.Members {
		if !m.Learner {
			voters++
		}
		if m.Number == g.id.Member {
			continue
		}
		st := old.of(m.Number)
		if st == nil || st.ended() {
			st = g.host.sets.offer(g, m, s.term)
		}
		next.whole = next.whole && st != nil
		if st != nil {
			next.seats = append(next.seats, st)
		}
	}
	next.quorum = voters / 2
	g.lease.setSeating(next)
	if g.closed.Load() { // shut may have found the old seats
		g.leaveSeats()
	}
	g.renewLease(g.host.opts.Lease())
	return false
}
