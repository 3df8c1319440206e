package replica

import (
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// This file has the operations that change feeds need beyond reading a partition's log.

// newStream returns the state of a stream that a descriptor names for the first time.
func newStream(named *metaapi.Stream, epoch uint32, index uint64) stream.State {
	s := startStream(named.Name, named.Generation, epoch, index)
	if named.Feed != nil {
		s.ChangeFeed = stream.NewChangeFeed(named.Feed.Snapshot)
	}
	return s
}

// resyncedFeed returns the state of a stream in a new generation: fresh, unless it is a feed that
// continues its log (stream.F8).
func resyncedFeed(named *metaapi.Stream, old *stream.State, fresh stream.State) stream.State {
	if named.Feed == nil || named.Feed.Resync == "" || old.ChangeFeed == nil {
		return fresh
	}
	next := old.Resynced(named.Generation)
	if named.Feed.Resync == metaapi.ResyncSkip || old.Generation <= named.Feed.Accepted {
		if old.Stopped() {
			fresh.ChangeFeed = stream.ResyncedChangeFeed()
			return fresh
		}
		next.Progress.Receipt = stream.Receipt{}
	}
	return next
}

// Trail implements stream.TrailLog.
func (g *Group) Trail() stream.Trail {
	applied := g.applied.Load() // read first: the applier publishes the metadata before the index
	return g.meta.Load().links.history.trail(applied)
}

// childStream returns the state that the child of a split starts a stream with. The child takes over
// the backfills, because its parent can no longer read the rows that moved.
func childStream(parent *stream.State, epoch uint32) stream.State {
	s := startStream(parent.Name, parent.Generation, epoch, firstIndex)
	if f := parent.ChangeFeed; f != nil {
		s.ChangeFeed, s.Progress.Backfill = &stream.ChangeFeed{Backfills: f.Backfills}, parent.Progress.Backfill
	}
	return s
}

// ConfirmFeed implements stream.RowLog.
func (g *Group) ConfirmFeed(term uint64, name string, generation uint32, p stream.Progress) {
	if p.Sent.Generation == generation && p.Scanned <= g.applied.Load() {
		g.streams.confirm(name, confirmation{generation: generation, progress: p, term: term})
	}
}

// FeedProgress implements stream.RowLog.
func (g *Group) FeedProgress(term uint64, s stream.State) stream.Progress {
	return g.streams.progress(term, s)
}

func hasFeed(t *metaapi.Table) bool {
	return slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool { return s.Feed != nil })
}

// errSweepUnchecked refuses a conditional sweep in a table that has a change feed. The feed publishes
// each removal as a delete, and cannot tell from the log whether its condition held.
var errSweepUnchecked = errors.New("the sweep must be checked against the stored rows")

// proposeCheckedSweep proposes only the removals that will take effect.
func (g *Group) proposeCheckedSweep(muts []mutation.Mutation, done func(error)) {
	rows := slices.DeleteFunc(slices.Clone(muts), func(m mutation.Mutation) bool { return m.Op != mutation.OpSweep })
	g.underLatches(stripesOf(stream.PartitionOf{}, rows), func() (finish func()) {
		if err := g.prop.appendCheckedSweep(muts, done); err != nil {
			return func() { done(err) }
		}
		return nil
	})
}

// appendCheckedSweep needs the latches of all rows, so writes wait for it: it reads with one iterator.
func (p *proposer) appendCheckedSweep(muts []mutation.Mutation, done func(error)) error {
	p.mu.Lock()
	epoch, err := p.epoch, p.evaluable()
	// A row with a proposed change is left to a later sweep. The engine shows all others.
	muts = slices.DeleteFunc(muts, func(m mutation.Mutation) bool {
		_, proposed := p.overlay[string(m.Key)]
		return proposed && m.Op == mutation.OpSweep
	})
	p.mu.Unlock()
	if err == nil {
		err = p.g.ReadApplied(func(v View) (err error) {
			muts, err = effectiveRemovals(v.Engine(), muts)
			return err
		})
	}
	if err != nil {
		return err
	}
	return p.appendRemovals(muts, done, epoch)
}

// effectiveRemovals drops the removals of rows that are gone or have another timetag.
func effectiveRemovals(eng *engine.Engine, muts []mutation.Mutation) (kept []mutation.Mutation, err error) {
	stored, err := readSwept(eng, muts)
	if err != nil {
		return nil, err
	}
	defer stored.close()
	for _, m := range muts {
		if m.Op == mutation.OpSweep {
			v, found, err := stored.get(m.Key)
			if err != nil {
				return nil, err
			}
			if !found || v.Timetag != m.Timetag {
				continue
			}
		}
		kept = append(kept, m)
	}
	return kept, nil
}

// stopRecoveredFeeds stops the feeds that the descriptor marks as broken in this partition. A forced
// recovery breaks only the streams that the survivor had applied durably, which may not include them.
func (a *applier) stopRecoveredFeeds() {
	for _, named := range a.meta.table.Streams {
		i, ok := a.meta.streams.find(named.Name)
		if !ok || named.Feed == nil || !slices.Contains(named.Feed.Recovered, a.g.id.Partition.Index) {
			continue
		}
		if s := &a.edit().streams[i]; s.Generation == named.Generation && s.Gap == nil {
			*s = afterGap(s, recoveredByForce, a.epoch(), a.index)
			a.batch.PutOwn(ownStream+s.Name, encodeStream(*s))
		}
	}
}
