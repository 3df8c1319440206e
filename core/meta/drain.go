package meta

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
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
		if idle, cut := l.links.Monitor.DrainProgress(t, s); idle && (cut && age > links.FinalCutUntil || age > links.LateCutUntil) {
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
