package linksim

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// Profile selects what a run has. The same seed gives another run under another profile.
type Profile string

// The profiles.
const (
	// NoSplits is the default, which pinned seeds rely on.
	NoSplits Profile = ""
	// Splits adds partition splits at any cluster to everything else.
	Splits Profile = "splits"
	// LightSplits has two small clusters, no disaster, and ends soon after its splits.
	LightSplits Profile = "light-splits"
	// switchovers has two small clusters, and a switchover under faults, but neither splits nor upset links.
	switchovers Profile = "switchover"
	// standbys has a writer that is lost, a standby, and a second standby or a read-only copy (standbys.go).
	standbys Profile = "standbys"
	// fills has two clusters, whose first sync uses loads and meets the faults (fills.go).
	fills Profile = "fills"
	// Witnessed has two small clusters, a standby link with a strict fence, and a witness (witness.go).
	Witnessed Profile = "witness"
)

func (p Profile) splits() bool { return p == Splits || p == LightSplits }

// maxPartitions bounds a table's count, and with it the cost of a run.
const maxPartitions = 8

// planSplits schedules one to four splits. core/sim crashes nodes at a random stage of each.
func (x *world) planSplits() {
	for range 1 + x.Rand.IntN(2) {
		s, w := x.sites[x.Rand.IntN(len(x.sites))], x.ways[x.Rand.IntN(len(x.ways))]
		x.later(x.Between(0, x.eventful()*3/4), func() {
			switch n := x.Rand.IntN(6); {
			case n == 0 && x.lost == nil && !x.struck && !w.held():
				x.splitBehindPause(w)
			case n == 1:
				x.resyncWhenDividing(s, s.table.Partitions, w)
				fallthrough
			default:
				x.split(s, func() {})
			}
		})
	}
}

// split doubles a cluster's table, unless it is too large, or busy with a split or a disaster.
func (x *world) split(s *site, done func()) {
	if s.splitting || s.unlinked || s.down || s == x.lost || s.table.Partitions >= maxPartitions {
		done()
		return
	}
	s.splitting = true
	x.res.Upset += fmt.Sprintf("split %d, ", s.id)
	s.Split(s.table, func() {
		s.splitting = false
		x.res.Splits++
		done()
	})
}

// splitBehindPause splits a source twice while one end of its link is paused.
func (x *world) splitBehindPause(w *way) {
	pause := func(by string) { x.setPaused(w, by) }
	if x.Chance(0.5) {
		pause = func(by string) { w.from.out.paused = by; w.from.Described() }
	}
	x.res.Upset += "pause " + w.String() + " across, "
	pause("by an operator")
	x.pending++
	x.split(w.from, func() {
		x.split(w.from, func() {
			x.pending--
			pause("")
		})
	})
}

// resyncWhenDividing asks for a resync at about the time at which the partitions of a cluster split.
func (x *world) resyncWhenDividing(s *site, from int32, w *way) {
	x.After(x.Between(0, 200*time.Millisecond), func() {
		switch {
		case !s.splitting || x.lost != nil || x.quiet:
		case s.table.Partitions == from:
			x.resyncWhenDividing(s, from, w)
		default:
			x.res.Upset += "resync " + w.String() + ", "
			x.resync(w)
		}
	})
}

// anySplit names a cluster that is to be compared and has not finished its split.
func (x *world) anySplit() string {
	if i := slices.IndexFunc(x.rest(), func(s *site) bool { return s.splitting }); i >= 0 {
		return fmt.Sprintf("the split of cluster %d", x.rest()[i].id)
	}
	return ""
}

// dividing reports whether the leaders' rows do not add up to the table, because of a split.
func (s *site) dividing() bool {
	for p := range s.table.Partitions {
		if g, _ := s.leader(p); g != nil && g.Owner().Count != s.table.Partitions {
			return true
		}
	}
	return false
}

// topic returns the topic of a partition. They are added as a split needs them.
func (s *site) topic(partition int32) *topic {
	for int(partition) >= len(s.topics) {
		s.topics = append(s.topics, &topic{})
	}
	return s.topics[partition]
}

// covering returns the source partitions that a holder has reached, given its seed records.
func (w *way) covering(holder int32, seeds []stream.Seeding) []int32 {
	shape := position.Shape{Sources: w.from.linkedAt, Targets: w.to.table.Partitions}
	return shape.Covering(holder, func(p int32) int32 {
		if i := slices.IndexFunc(seeds, func(s stream.Seeding) bool { return s.Source == w.from.source(p) }); i >= 0 {
			return seeds[i].Partitions
		}
		return 0
	})
}

// hasEnded reports whether a holder, or its parent, has confirmed the end of a source partition's
// stream, or of its parent's.
func (x *world) hasEnded(p pair) bool {
	p.source.Partition %= p.from.linkedAt
	for count := p.to.table.Partitions; count > 0; count /= 2 {
		p.holder %= count
		if x.ended[p] == count {
			return true
		}
	}
	return false
}
