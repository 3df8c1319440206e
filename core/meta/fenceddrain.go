package meta

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// fencedDrain is a failover that still applies the last writes of the source that it has fenced off.
// It is not stored: the job runs on the leader, and asks the next leader again.
type fencedDrain struct {
	link  string
	fence int64
}

// KeepApplying lets the appliers of a link run despite the fence with that number, until stop is
// called. The table must not open for writes before that.
func (s *Service) KeepApplying(link string, fence int64) (stop func()) {
	d, stop := &fencedDrain{link, fence}, func() {}
	s.view(func(l *leading) outcome {
		l.drains, l.tables = append(l.drains, d), l.tables+1
		stop = func() {
			s.locked(func() {
				l.drains, l.tables = slices.DeleteFunc(l.drains, func(o *fencedDrain) bool { return o == d }), l.tables+1
			})
		}
		return done
	})
	return stop
}

// withDrains returns a table's descriptor for the nodes: t itself, unless one of its links is drained.
func (l *leading) withDrains(t *metaapi.Table) *metaapi.Table {
	for i, in := range t.Inbound {
		k := l.state.links[in.Link]
		if k != nil && k.HasFencedPeer() && slices.ContainsFunc(l.drains, func(d *fencedDrain) bool { return *d == fencedDrain{k.Name, k.FailoverID} }) {
			t = new(*t)
			t.Inbound = slices.Clone(t.Inbound)
			t.Inbound[i].Paused = k.Paused
		}
	}
	return t
}
