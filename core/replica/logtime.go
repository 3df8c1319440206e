package replica

import (
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// logTime is the newest timestamp of a log that ends at an entry. A recovery keeps the entries that
// are not applied too, so its plan shows that time. Status must not wait for the disk to read it.
type logTime struct {
	index, term uint64
	newest      hlc.Timestamp
	trail       *stream.Trail // once the replica has stopped
}

func (t *logTime) endsAt(index, term uint64) bool {
	return t != nil && t.index == index && t.term == term
}

// readLogTime reports whether it has found a new one.
func (g *Group) readLogTime() bool {
	var t logTime
	t.index, _ = g.log.LastIndex()
	t.term, _ = g.log.Term(t.index)
	stopped := g.Failure() != nil
	if old := g.logTime.Load(); old.endsAt(t.index, t.term) && (old.trail != nil || !stopped) {
		return false
	}
	if stopped && g.applyMu.TryLock() { // else the next round tries again
		t.trail = new(g.stoppedTrail())
		g.applyMu.Unlock()
	}
	for i := t.index; i > g.applied.Load() && t.newest == 0; i-- {
		entries, err := g.log.Entries(i, i+1, 1)
		if err != nil || len(entries) == 0 {
			break // the applied time is a lower bound
		}
		var entry mutation.Entry
		if e := entries[0]; isNormal(e) && mutation.Decode(e.GetData(), &entry) == nil && entry.Term == e.GetTerm() {
			t.newest = entry.HLC
		}
	}
	g.logTime.Store(&t)
	return t.newest != 0 || t.trail != nil
}
