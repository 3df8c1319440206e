package replica

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/rules/closing"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// While a table publishes or receives, each of its leaders proposes a tick entry about once a
// second, even without writes. The entry carries a closed timestamp (S0), by which readers tell an
// idle partition from a lagging one. It also records, for each stream, the progress that its sink
// has confirmed, a gap, or that earlier entries must come from a log archive.

// tickApartNanos is the minimum time between tick entries. It is below maintainEvery, so that an
// early timer does not skip one.
const tickApartNanos = int64(maintainEvery) / 2

const (
	// leastFreed is how much log a stream's progress must release to justify an entry on a full disk.
	leastFreed = 64 << 10
	// fullNanos is how long a leader's disk must be full, with no stream releasing log, before
	// their retained log is discarded. By then a member with free space would have taken over.
	fullNanos = int64(time.Minute)
)

const (
	// manyReplicas is from how many on a node spreads its tick entries. At one instant they would share a
	// sync, but the work that they cause here and at their targets could outlast a leader's lease.
	manyReplicas = 128
	// tickSlots is the number of parts of maintainEvery. A partition with fewer than busyEntries since its last tick
	// has one in idleSlots: with the age of a report, its lag stays below the 3 s that a link's status notes.
	tickSlots, idleSlots, busyEntries = 5, 9, 16
	// standbySlots is the period of a standby, whose ticks close no client's write.
	standbySlots = int(closing.StandbyEvery * tickSlots / maintainEvery)
	// uncutNanos is how long a table that ticks with its cuts waits for one. It exceeds their default interval, and
	// with a slot stays well below the 10 s after which a target calls its source silent.
	uncutNanos = int64(5500 * time.Millisecond)
)

// spreadTicks proposes the tick entries in place of StepMaintain while the node has many replicas.
func (h *Host) spreadTicks(ctx context.Context) error {
	defer h.spreadsTicks.Store(false)
	slot := 0
	return every(ctx, maintainEvery/tickSlots, func() {
		groups := h.all()
		h.spreadsTicks.Store(len(groups) >= manyReplicas)
		if len(groups) < manyReplicas {
			return
		}
		slot++
		for _, g := range groups {
			if ticksIn(&g.meta.Load().table, slot, g.streams.sinceTick(h.opts.Mono(), g.applied.Load())) {
				g.tickStreams()
			}
		}
	})
}

// ticksIn gives all partitions of a table the same slots, because they share requests to Kafka.
func ticksIn(t *metaapi.Table, slot int, since sinceTick) bool {
	period := tickSlots
	switch {
	case ticksWithCuts(t):
		if since.nanos < uncutNanos {
			return false
		}
	case tablemode.Of(t) == tablemode.Draining:
	case t.ReadOnly != "" && len(t.Inbound) > 0:
		period = standbySlots
	case since.entries < busyEntries:
		period = idleSlots
	}
	return (slot+int(t.ID))%period == 0
}

// ticksWithCuts reports whether a node with many replicas puts a table's tick entries before its barriers. They
// then share a sync and a request to Kafka, and a consistent point has a fresh closed timestamp.
func ticksWithCuts(t *metaapi.Table) bool {
	return len(t.Streams) > 0 && !slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool { return !s.OnlyCuts })
}

// tickStreams proposes a tick entry if one is due.
func (g *Group) tickStreams() {
	state := g.meta.Load()
	if len(state.streams) == 0 && len(state.table.Inbound) == 0 {
		return
	}
	// The log archive of a dropped table must end at the drop: at later times its name may belong
	// to another table.
	if state.table.Status == metaapi.TableDropped {
		return
	}
	term, ok := g.Serving()
	if !ok {
		return
	}
	at := tickTime{term: term, mono: g.host.opts.Mono(), wall: g.host.opts.Wall(), diskFull: g.host.diskFull.Load(), version3: g.usesTimelines(), applied: g.applied.Load()}
	muts, ok := g.streams.beginTick(state, at)
	if !ok {
		return
	}
	if err := g.prop.appendTick(term, muts, func(Result) { g.streams.endTick() }); err != nil {
		g.streams.endTick() // the next tick entry will carry the same information
		return
	}
	g.host.wakeRaft(g)
}

// appendTick appends a tick entry, which advances the closed timestamp to its own (S0). Later
// entries get larger timestamps, from this leader or from one that has applied the entry.
func (p *proposer) appendTick(term uint64, muts []mutation.Mutation, done func(Result)) error {
	return p.appendAlone(mutation.KindData, nil, done, func(e *pendingEntry) error {
		if p.term != term { // muts may have progress that is valid only in that term
			return ErrAborted
		}
		ts := p.timestamp()
		e.closed = p.closes(ts)
		e.builder.Add(&mutation.Batch{TS: ts, Mutations: muts})
		return nil
	})
}
