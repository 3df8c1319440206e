package replica

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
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

// scan calls fill with an iterator over a snapshot of the rows, from a key on. now is in seconds since
// keys.EpochUnixSeconds.
func (r *streamReader) scan(from []byte, fill func(rows *stream.Rows, snap *engine.Snapshot, it *engine.Iter, now uint32) error) (stream.Rows, error) {
	var snap *engine.Snapshot
	if err := r.read(func(v View) error { snap = v.Engine().NewSnapshot(); return nil }); err != nil {
		return stream.Rows{}, err
	}
	applied, err := snap.Applied()
	if err != nil {
		return stream.Rows{}, errors.Join(err, snap.Close())
	}
	defer snap.Close()
	it, err := snap.NewIter(engine.IterOptions{Lower: from})
	if err != nil {
		return stream.Rows{}, err
	}
	rows := stream.Rows{Index: applied.Index, HLC: applied.HLC}
	err = fill(&rows, snap, it, keys.ExpiryNow(r.wall()))
	return rows, cmp.Or(err, it.Error(), it.Close())
}

// Rows implements stream.RowLog.
func (g *Group) Rows(b stream.Backfill, from []byte, maxBytes int) (stream.Rows, error) {
	return g.reader.rows(b, from, maxBytes)
}

func (r *streamReader) rows(b stream.Backfill, from []byte, maxBytes int) (stream.Rows, error) {
	return r.scan(from, func(rows *stream.Rows, _ *engine.Snapshot, it *engine.Iter, now uint32) error {
		for it.First(); it.Valid(); it.Next() {
			if rows.ReadBytes >= maxBytes {
				rows.Next = bytes.Clone(it.Key())
				break
			}
			v, err := it.Value()
			if err != nil {
				return err
			}
			rows.ReadBytes += len(it.Key()) + mutation.ValueHeaderBytes + len(v.Data)
			if b.Takes(v.Timetag, v.Live(now)) {
				v.Data = bytes.Clone(v.Data)
				rows.Mutations = append(rows.Mutations, repairPut(&Repair{Key: bytes.Clone(it.Key()), Put: &v}))
			}
		}
		return nil
	})
}

// Absent implements stream.KeyLog.
func (g *Group) Absent(wanted [][]byte) (stream.Rows, error) { return g.reader.absent(wanted) }

func (r *streamReader) absent(wanted [][]byte) (stream.Rows, error) {
	return r.scan(nil, func(rows *stream.Rows, snap *engine.Snapshot, it *engine.Iter, now uint32) error {
		// The snapshot hides the rows that a split has moved. Their keys are not missing, but the child's.
		owner, split := snap.Owner()
		it.First()
		for _, key := range wanted {
			if split && !owner.Keeps(key) {
				continue
			}
			if it.Find(key) {
				if v, err := it.Value(); err != nil {
					return err
				} else if v.Live(now) {
					continue
				}
			}
			rows.Mutations = append(rows.Mutations, mutation.Mutation{Op: mutation.OpDelete, Key: key})
		}
		return nil
	})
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

func (t *streamTracker) progress(term uint64, s stream.State) stream.Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if progress, ok := t.pending(&s, term); ok {
		return progress
	}
	return s.Progress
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
