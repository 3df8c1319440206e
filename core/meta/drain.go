package meta

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// A dropped table serves no clients, but its leaders keep publishing its standing streams until the
// sinks have the whole log. The log ends with a cut, so that the final state can be restored as one
// point in time. It must end soon after the drop: later, the name may be another table's.
//
// The times count from Table.DropUnix.
const (
	// finalCutFrom allows for the rounding of DropUnix and for the heartbeat that stops the writes.
	finalCutFrom  = 2 * time.Second
	finalCutUntil = 4 * time.Second
	// lateCutUntil is how long a final cut is retried if it has not succeeded, as during an election.
	lateCutUntil  = time.Minute
	finalCutEvery = 500 * time.Millisecond
)

// startDrain marks the standing streams of a table that is being dropped.
func startDrain(t *metaapi.Table) {
	t.Streams = slices.Clone(t.Streams)
	for i := range t.Streams {
		t.Streams[i].Draining = t.Streams[i].Standing
	}
}

// reconcileDropped ends the drains of a dropped table, and only then lets its data expire.
func (l *leading) reconcileDropped(tx *tx, t *metaapi.Table) {
	if !slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool { return s.Draining }) {
		l.expireTable(tx, t)
		return
	}
	age := tx.now.Sub(time.Unix(t.DropUnix, 0))
	tx.endDrains(t, func(s *metaapi.Stream) bool {
		if idle, cut := l.links.drainProgress(t, s); idle && (cut && age > finalCutUntil || age > lateCutUntil) {
			l.log.Info("the log of a dropped table is drained", "table", t.Name, "id", t.ID, "stream", s.Name)
			return true
		}
		if s.RetainSeconds > 0 && int64(age.Seconds()) > s.RetainSeconds && tx.now.Unix() >= t.DropExpireUnix {
			l.log.Error("the last writes to a dropped table were never archived", "table", t.Name, "id", t.ID, "stream", s.Name)
			return true
		}
		return false
	})
}

// endDrains stops publishing the chosen streams of a dropped table. It reports whether there were any.
func (tx *tx) endDrains(t *metaapi.Table, which func(*metaapi.Stream) bool) (ended bool) {
	next := *t
	next.Streams = slices.Clone(t.Streams)
	for i := range next.Streams {
		if s := &next.Streams[i]; s.Draining && which(s) {
			s.Draining, ended = false, true
		}
	}
	if ended {
		tx.putTable(&next)
	}
	return ended
}

// drainProgress reports whether the sink has the whole log, and whether it has the final cut.
func (lm *linkMonitor) drainProgress(t *metaapi.Table, s *metaapi.Stream) (idle, cut bool) {
	out := lm.linkSide(t, metaapi.SideOut, s.Name, t.PartitionCount, false)
	idle = out.States[metaapi.LinkRunning] == out.Partitions && out.BehindEntries == 0
	return idle, !out.Reached.Before(time.Unix(t.DropUnix, 0).Add(finalCutFrom))
}

// wantsFinalCut reports whether a dropped table is to be cut now.
func (lm *linkMonitor) wantsFinalCut(t *metaapi.Table) bool {
	age := lm.opts.Now().Sub(time.Unix(t.DropUnix, 0))
	if t.Status != metaapi.TableDropped || age < finalCutFrom || age > lateCutUntil {
		return false
	}
	return slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool {
		idle, cut := lm.drainProgress(t, &s)
		return s.Draining && (age < finalCutUntil || idle && !cut)
	})
}
