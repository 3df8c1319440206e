package replica

import (
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// While a table publishes or receives anything, the leader of each of its partitions proposes one entry about once a second, whether or not
// there are writes. It carries a closed timestamp (S0), by which readers tell a partition that is idle from one that is behind, and on its
// way the progress that sinks have confirmed, or that a stream has been given up to here, or gets what is before here from a log archive.

// tickApartNanos is the least time between two such entries: maintainEvery, with room for a timer that comes early.
const tickApartNanos = int64(maintainEvery) / 2

const (
	// leastFreed is how much of the log a progress must let go to be proposed on a full disk, of which the entry takes some.
	leastFreed = 64 << 10
	// fullNanos is for how long a leader's disk is full, and no stream frees any of it, before their log is let go. If another member had room it would
	// lead by then.
	fullNanos = int64(time.Minute)
)

// tickStreams proposes the entry if it is due.
func (g *Group) tickStreams() {
	state := g.meta.Load()
	if len(state.streams) == 0 && len(state.table.Inbound) == 0 {
		return
	}
	// A log archive ends where a table was dropped: it would lead to later moments, at which another table may have had the name.
	if state.table.Status == metaapi.TableDropped {
		return
	}
	term, ok := g.Serving()
	if !ok {
		return
	}
	at := tickTime{term: term, mono: g.host.opts.Mono(), wall: g.host.opts.Wall(), diskFull: g.host.diskFull.Load()}
	muts, ok := g.streams.beginTick(state, at)
	if !ok {
		return
	}
	if err := g.prop.appendTick(term, muts, func(Result) { g.streams.endTick() }); err != nil {
		g.streams.endTick() // the next one will do: what it is to carry is known then as well
		return
	}
	g.host.wakeRaft(g)
}

// appendTick appends an entry of its own, which closes the moment at which it is appended: whatever is appended later is stamped later, by this
// leader or by one that has applied the entry (S0).
func (p *proposer) appendTick(term uint64, muts []mutation.Mutation, done func(Result)) error {
	return p.appendAlone(mutation.KindData, nil, done, func(e *pendingEntry) error {
		if p.term != term { // muts may hold progress that is valid only then
			return ErrAborted
		}
		ts := p.timestamp()
		e.closed = p.closes(ts)
		e.builder.Add(&mutation.Batch{TS: ts, Mutations: muts})
		return nil
	})
}
