package replica

import (
	"time"
)

// Near its majority, a leader holds a small entry back until the previous entry is committed, so that
// more writes share a sync. Far from its majority, that wait would cost each write a second round trip.

const (
	// A pipeline has one slot for each slotTime of the round trip, up to maxSlots.
	slotTime = time.Millisecond
	maxSlots = 32
	// entriesPerSlot bounds the uncommitted entries.
	entriesPerSlot = 2
	// measureEvery is how often a leader that runs rounds looks up its round trip.
	measureEvery = 100 * time.Millisecond
)

// measure updates the proposer's round trip, if that is due. The caller holds Group.mu.
func (p *proposer) measure(now int64) {
	g := p.g
	if now < p.measureAt || !g.soft.Load().ready {
		return
	}
	p.measureAt = now + int64(measureEvery)
	trip := g.host.distances.toMajority(g.conf.Members, g.id.Member, g.host.opts.Lease())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.roundTrip = trip
}

// mayOverlap reports whether e may be proposed beside the uncommitted entries. The caller holds mu.
func (p *proposer) mayOverlap(e *pendingEntry) bool {
	entries, bytes := 0, 0
	for i := len(p.inflight) - 1; i >= 0 && !p.inflight[i].committed; i-- {
		entries++
		bytes += p.inflight[i].bytes
	}
	o, slots := &p.g.host.opts, int(min(p.roundTrip/slotTime, maxSlots))
	switch {
	case entries == 0, entries < o.MaxInflightEntries && e.builder.Bytes() >= o.OverlapBytes:
		return true
	case entries >= entriesPerSlot*slots, bytes >= o.MaxInflightEntries*o.MaxEntryBytes:
		return false
	case entries < slots:
		return true
	}
	// Further entries are spread over the round trip. Otherwise one burst would fill the pipeline, and
	// later writes would wait for that burst to commit.
	return time.Duration(o.Mono()-p.inflight[len(p.inflight)-1].proposedAt) >= p.roundTrip/time.Duration(slots)
}

// pipelined returns how many entries a pipeline can propose during a member's round trip. A member that
// keeps up lags by that many.
func pipelined(roundTrip time.Duration) uint64 { return entriesPerSlot * uint64(roundTrip/slotTime) }
