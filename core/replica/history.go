package replica

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// ownHistory names the metadata key that holds a history as JSON. It is part of the on-disk format.
const ownHistory = "history"

// history lists the holes of the partition's own log (S6). Every table keeps one, because a disk
// image may be older than the table's first link. In data from a release without it, the log before
// the upgrade counts as having no holes.
type history struct {
	Term  uint64       `json:"term"` // of the newest entry with a timestamp
	Holes stream.Holes `json:"holes"`
	// Timelines are the newest ones of the log, from cluster version 3 on.
	Timelines stream.Timelines `json:"timelines,omitzero"`
	// Branch is where the next timeline will begin: the first entry of a later term than the newest
	// timeline's. 0 = there is no such entry.
	Branch uint64 `json:"branch,omitempty"`
	// Salvaged is the time up to which a salvage may have lost rows, of any cluster.
	Salvaged hlc.Timestamp `json:"salvaged,omitempty"`
}

func (a *applier) setHistory(h history) {
	a.edit().links.history = h
	a.batch.PutOwn(ownHistory, mustJSON(h))
}

// noteTerm records the hole before the first entry of a term. It runs before the entry is applied.
func (a *applier) noteTerm(e *mutation.Entry) {
	if a.meta.links.history.Term == e.Term {
		return
	}
	hole := stream.Hole{After: a.applied.HLC, Before: e.HLC, Index: a.index}
	if len(e.Batches) > 0 {
		hole.Before = e.Batches[0].TS
	}
	h := a.meta.links.history
	h.Term, h.Holes = e.Term, h.Holes.Add(hole)
	a.setHistory(h)
}

// noteLoad ends the newest hole before the timetag of the active load, and before the closed
// timestamp that the load holds back. That timetag is chosen before the load's first entry is.
func (a *applier) noteLoad() {
	l, active := a.meta.loads.active()
	h := a.meta.links.history
	if !active || l.ByReference || l.Timetag == 0 || len(h.Holes) == 0 {
		return
	}
	if last, closed := len(h.Holes)-1, l.Timetag.Timestamp()-1; h.Holes[last:].Contain(closed) {
		h.Holes = slices.Clone(h.Holes)
		h.Holes[last].Before = closed
		a.setHistory(h)
	}
}
