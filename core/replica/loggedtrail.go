package replica

import (
	"cmp"
	"math"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// A stopped replica does not apply its log, but a recovery does. So the history that it reports includes
// its committed entries.

var timelineKey = keys.Own(ownTimeline)

// loggedTrail continues the history of a state through the committed entries of its log. It ends before
// unreadable entries that may begin a timeline.
func loggedTrail(h history, at engine.Applied, log *logstore.Log) stream.Trail {
	return continueTrail(h, at, log.HardState().GetCommit(), func(from uint64) []salvage.Entry {
		entries, _ := readableEntries(log, from)
		return entries
	})
}

// continueTrail returns the trail that a state would have after the entries up to end.
func continueTrail(h history, at engine.Applied, end uint64, read func(from uint64) []salvage.Entry) stream.Trail {
	for more := true; more && at.Index < end; {
		entries := read(at.Index + 1)
		for _, e := range entries {
			named := h.Branch == 0 && !h.Timelines.IsZero()
			if e.Index > end || e.Index != at.Index+1 && (!named || e.Term != at.Term) {
				return h.trail(at.Index)
			}
			if named && e.Term != at.Term {
				h.Branch = e.Index
			}
			if id := timelineOf(e); id != 0 && id == h.Timelines.At(e.Index).ID { // h is newer than at
				h.Branch = 0
			} else if id != 0 {
				h.Timelines, h.Branch = h.Timelines.Add(stream.Timeline{ID: id, From: cmp.Or(h.Branch, e.Index)}), 0
			}
			at.Index, at.Term = e.Index, e.Term
		}
		more = len(entries) > 0
	}
	return h.trail(at.Index)
}

// PendingTrail identifies the history that the replica would commit as a leader. Unless its unapplied
// entries may begin a timeline, it reads nothing and returns the zero trail: terms then order the logs.
func (g *Group) PendingTrail() stream.Trail {
	applied := g.applied.Load()
	h := g.meta.Load().links.history
	at := engine.Applied{Index: max(applied, h.Branch, h.Timelines.At(math.MaxUint64).From)}
	at.Term, _ = g.log.Term(at.Index)
	last, _ := g.log.LastIndex()
	if term, _ := g.log.Term(last); term == at.Term && h.Branch == 0 && !h.Timelines.IsZero() || !g.usesTimelines() {
		return stream.Trail{}
	}
	return continueTrail(h, at, last, func(from uint64) []salvage.Entry {
		entries, _ := g.log.Entries(from, last+1, salvage.PageBytes) // a leader may have replaced them
		return salvageEntries(entries)
	})
}

// timelineOf returns the timeline that an entry begins, or 0.
func timelineOf(e salvage.Entry) (id stream.TimelineID) {
	if _, value, found := lastOwnPut(e, timelineKey); found {
		id, _ = stream.ParseTimelineID(string(value))
	}
	return id
}

// stoppedTrail needs a group that applies nothing meanwhile.
func (g *Group) stoppedTrail() stream.Trail {
	h, at := g.meta.Load().links.history, g.eng.opened.Load().Applied()
	if applied := g.applied.Load(); applied != at.Index { // it has failed between the two
		return h.trail(applied)
	}
	return loggedTrail(h, at, g.log)
}
