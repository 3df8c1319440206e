package replica

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Two nodes exchange one heartbeat for all groups that one leads and the other follows (replica.P9).
// The leader's node numbers each change of that set, and repeats it until it is answered:
//
//	heartbeat  set, the last number that was answered, the changes since, the time of sending
//	answer     set, the number reached, the seats that the follower has given up, that time, a promise
//
// An answer is true by itself, so loss, duplication and reordering do no harm. A node that does not
// know the set says so, and its groups return to ordinary heartbeats. An older release never answers.

// seat is the place of a follower in a set, on its own node or on its leader's.
type seat struct {
	set    *beatSet
	number uint64 // of the change that added it
	group  *Group
	member uint64 // the follower
	voter  bool

	confirmed atomic.Bool  // the follower has taken it
	final     atomic.Int64 // the set's mark when the seat ended, at least 1; 0 until then
}

func (s *seat) ended() bool { return s.final.Load() != 0 }

// mark returns the mark of the set as far as it holds for this seat, 0 if none does. It needs no lock.
func (s *seat) mark() int64 {
	mark := s.set.mark.Load() // first: a seat ends before the mark passes it
	if final := s.final.Load(); final != 0 {
		return final
	}
	if !s.confirmed.Load() {
		return 0
	}
	return mark
}

// beatSet is one node's side of a set. beatSets.mu guards all but mark.
type beatSet struct {
	id    uint64 // random, so that no other process or set has it
	node  keys.NodeID
	leads bool
	// mark is the end of the followers' promise at the leader's node, on the lease clock. At the
	// followers' node, it is the number of the tick during which that node last answered.
	mark   atomic.Int64
	number uint64           // of the last change that was answered
	seats  map[uint64]*seat // by number

	changes []seatChange // at the leader's node: those after number
	unused  int          // at the leader's node: ticks without seats or a request for one

	givenUp map[uint64]bool // at the followers' node: seats that the leader has yet to remove
}

// beatSets holds the sets of a host. Its lock is taken after Group.mu, and nothing is sent under it.
type beatSets struct {
	host  *Host
	ticks atomic.Int64 // the number of the next tick, from 1

	mu        sync.Mutex // guards what follows, and the sets
	sets      []*beatSet
	sinceBeat int
}

func (b *beatSets) find(node keys.NodeID, leads bool) *beatSet {
	for _, s := range b.sets {
		if s.node == node && s.leads == leads {
			return s
		}
	}
	return nil
}

func (b *beatSets) add(id uint64, node keys.NodeID, leads bool) *beatSet {
	s := &beatSet{id: id, node: node, leads: leads, seats: map[uint64]*seat{}, givenUp: map[uint64]bool{}}
	b.sets = append(b.sets, s)
	return s
}

// end takes a seat out of its set, and has the group look at its timers again.
func (s *beatSet) end(number uint64) {
	if st := s.seats[number]; st != nil {
		delete(s.seats, number)
		st.final.Store(max(1, st.mark()))
		st.group.rouse()
	}
}

// leave ends a seat, and has the other node told.
func (s *beatSet) leave(number uint64) {
	if s.seats[number] == nil {
		return
	}
	s.end(number)
	if s.leads {
		s.changes = append(s.changes, seatChange{remove: number})
	} else {
		s.givenUp[number] = true
	}
}

func (b *beatSets) leave(seats []*seat) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, st := range seats {
		st.set.leave(st.number)
	}
}

// dissolve ends a set with all its seats. The other node learns of it by an answer, or by silence.
func (b *beatSets) dissolve(s *beatSet) {
	for _, number := range slices.Sorted(maps.Keys(s.seats)) {
		s.end(number)
	}
	b.sets = slices.DeleteFunc(b.sets, func(other *beatSet) bool { return other == s })
}

// offer adds a follower of a leader to the set for its node. It returns nil until that node has answered.
func (b *beatSets) offer(g *Group, follower Member, term uint64) *seat {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.find(follower.Node, true)
	if s == nil {
		s = b.add(b.host.opts.Rand(), follower.Node, true)
	}
	s.unused = 0
	if s.mark.Load() == 0 {
		return nil
	}
	s.changes = append(s.changes, seatChange{partition: g.id.Partition, leader: g.id.Member, follower: follower.Number, term: term})
	st := &seat{set: s, number: s.number + uint64(len(s.changes)), group: g, member: follower.Number, voter: !follower.Learner}
	s.seats[st.number] = st
	return st
}

// maxSeatChanges bounds the changes in one heartbeat.
const maxSeatChanges = 4096

// beat dissolves the sets whose promise has expired, and sends the heartbeats that are due.
func (b *beatSets) beat(out *outbox, now int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := &b.host.opts
	b.sinceBeat = (b.sinceBeat + 1) % o.HeartbeatTicks
	for i := len(b.sets) - 1; i >= 0; i-- {
		s := b.sets[i]
		if !s.leads {
			continue
		}
		if len(s.seats)+len(s.changes) == 0 {
			s.unused++
		}
		if until := s.mark.Load(); until != 0 && until <= now || s.unused > 3*o.ElectionTicks {
			b.dissolve(s)
		} else if b.sinceBeat == 0 {
			beat := setBeat{set: s.id, after: s.number, changes: s.changes[:min(len(s.changes), maxSeatChanges)]}
			out.add(s.node, beat.envelope(now))
		}
	}
}

// endTick counts a tick. It dissolves the sets whose followers could campaign at the next one.
func (b *beatSets) endTick() {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := b.ticks.Add(1)
	for i := len(b.sets) - 1; i >= 0; i-- {
		if s := b.sets[i]; !s.leads && next-s.mark.Load() >= int64(b.host.opts.ElectionTicks-1) {
			b.dissolve(s)
		}
	}
}

// answer handles a heartbeat at the followers' node. ok is false for one that was overtaken.
func (b *beatSets) answer(from keys.NodeID, beat *setBeat) (_ setAnswer, ok bool) {
	groups := make([]*Group, len(beat.changes))
	for i, c := range beat.changes { // Host.mu is taken before this lock
		groups[i] = b.host.Group(c.partition)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.find(from, false)
	if s == nil || s.id != beat.set || s.number < beat.after {
		if beat.after != 0 {
			return setAnswer{set: beat.set, unknown: true}, true
		}
		if s != nil {
			b.dissolve(s)
		}
		s = b.add(beat.set, from, false)
	}
	if beat.after+uint64(len(beat.changes)) < s.number {
		return setAnswer{}, false
	}
	for i := int(s.number - beat.after); i < len(beat.changes); i++ {
		s.number++
		if c := &beat.changes[i]; c.remove != 0 {
			s.end(c.remove)
			delete(s.givenUp, c.remove)
		} else if groups[i] == nil || !groups[i].takeSeat(s, c) {
			s.givenUp[s.number] = true
		}
	}
	s.mark.Store(b.ticks.Load())
	return setAnswer{set: s.id, number: s.number, givenUp: slices.Sorted(maps.Keys(s.givenUp))}, true
}

// answered handles an answer at the leader's node. Its promise counts from sentAt.
func (b *beatSets) answered(from keys.NodeID, a *setAnswer, sentAt, promise int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.find(from, true)
	switch {
	case s == nil || s.id != a.set:
		return
	case a.unknown:
		b.dissolve(s)
		return
	case a.number < s.number || a.number-s.number > uint64(len(s.changes)):
		return
	}
	for _, number := range a.givenUp {
		s.leave(number)
	}
	for ; s.number < a.number; s.changes = s.changes[1:] {
		s.number++
		if s.seats[s.number] != nil {
			s.seats[s.number].confirmed.Store(true)
		}
	}
	s.mark.Store(max(s.mark.Load(), sentAt+promise))
	b.host.distances.observe(from, sentAt, b.host.opts.Lease())
}
