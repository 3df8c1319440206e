package replica

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

// The replica's side of the load of an initial sync; see package fill.

func (p *metadata) toFill() fill.Partition {
	return fill.Partition{Table: &p.table, Seeds: slices.Collect(maps.Values(p.links.seeds)), Positions: len(p.links.positions)}
}

// neverWritten reports whether a partition has never had a row. Rows without an origin leave no timetag behind.
func neverWritten(applied engine.Applied, newIter func(engine.IterOptions) (*engine.Iter, error)) (_ bool, err error) {
	if applied.MaxTimetag != 0 {
		return false, nil
	}
	it, err := newIter(engine.IterOptions{})
	if err != nil {
		return false, err
	}
	it.First()
	empty := !it.Valid()
	return empty, cmp.Or(it.Error(), it.Close())
}

// mayStartFill reports whether the start of a sync's load has an effect (fill.F1).
func (a *applier) mayStartFill(id string) (bool, error) {
	if !a.meta.toFill().Admits(id) {
		return false, nil
	}
	if err := a.flushBatch(); err != nil {
		return false, err
	}
	return neverWritten(a.applied, a.eng.NewIter)
}

// checkFill deletes a sync's load that the current entry has made unsafe (fill.F1).
func (a *applier) checkFill() {
	s, active := a.meta.loads.active()
	if active && s.Sync && s.Phase != load.Ingesting && (a.g.rowsAt == a.index || a.edited && !a.meta.toFill().Admits(s.ID)) {
		a.forgetLoad(s.ID)
	}
}

// finishFill notes in each sync's record that no row is left to copy.
func (a *applier) finishFill() {
	seeds := a.edit().links.seeds
	for source, s := range seeds {
		s.Next = keys.OwnPrefix
		seeds[source] = s
		a.batch.PutOwn(ownSeed+source.String(), mustJSON(&s))
	}
}

// settledAt reports whether an ingest that is appended now will take effect (fill.F3). The caller holds mu.
func (p *proposer) settledAt(s *load.State) bool {
	now, _ := p.g.Load(s.ID)
	return len(p.inflight)+len(p.queue) == 0 && now.Phase == load.Sealed && now.SameStart(s)
}
