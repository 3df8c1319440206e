package links

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// fencedDrain is a failover that still applies the last writes of the source that it has fenced off.
// It is not stored: the job runs on the leader, and asks the next leader again.
type fencedDrain struct {
	link       string
	failoverID int64
}

// KeepApplying lets the appliers of a link run despite the fence of one failover, until stop is called. The table must not
// open for writes before that. KeepApplying does nothing unless this member leads, and stop acts on the same Leader,
// even if that leadership has ended.
func (s *Service) KeepApplying(link string, failoverID int64) (stop func()) {
	d, stop := &fencedDrain{link, failoverID}, func() {}
	s.Host.View(func(l *Leader) {
		l.drains = append(l.drains, d)
		l.ResendTables()
		stop = func() {
			s.Host.Locked(func(*Leader) {
				l.drains = slices.DeleteFunc(l.drains, func(o *fencedDrain) bool { return o == d })
				l.ResendTables()
			})
		}
	})
	return stop
}

// WithDrains returns a table's descriptor for the nodes. A fence pauses a link in the stored descriptor, but while
// KeepApplying lasts, only an operator's pause remains. Without such a link, it returns t itself.
func (l *Leader) WithDrains(t *metaapi.Table) *metaapi.Table {
	for i, in := range t.Inbound {
		k := l.Links[in.Link]
		if k != nil && k.HasFencedPeer() && slices.ContainsFunc(l.drains, func(d *fencedDrain) bool { return *d == fencedDrain{k.Name, k.FailoverID} }) {
			t = new(*t)
			t.Inbound = slices.Clone(t.Inbound)
			t.Inbound[i].Paused = k.Paused
		}
	}
	return t
}
