package linksim

import (
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// promoteOne fails over at one survivor, and then tries that at the other too, which must change nothing.
// After the failback, the writes move on to each cluster that can take them.
func (x *world) promoteOne() {
	lost := x.lost
	writer := x.sites[1]
	follower := x.sites[2]
	if !x.copies && x.Chance(0.5) {
		writer, follower = follower, writer
	}
	x.operate(writer, handover.KindFailover, handover.Spec{Link: linkName(writer, lost), Now: x.Chance(0.5)}, func() {
		failBack := func() {
			x.later(x.Between(0, 5*time.Second), func() {
				x.restart()
				follower.mayLose = x.copies // the writer cannot fetch the rows that only a copy has
				x.onEachLink(handover.KindFailback, "", []*site{writer}, func() {
					x.lost = nil
					x.res.Back = true
					lost.mayLose = false
					if x.copies {
						x.passWrites(writer, lost)
					} else {
						x.passWrites(writer, follower, lost)
					}
				})
			})
		}
		x.pending++
		spec := handover.Spec{Link: linkName(follower, lost), Now: true}
		(&runner{x: x, at: follower, kind: handover.KindFailover, spec: spec, done: failBack, failed: failBack}).start()
	})
}

// passWrites switches over from each cluster to the next.
func (x *world) passWrites(sites ...*site) {
	if x.res.Switched = len(sites) == 1; x.res.Switched {
		return
	}
	spec := handover.Spec{Link: linkName(sites[0], sites[1]), To: linkplane.Name(sites[1].id)}
	x.operate(sites[1], handover.KindSwitchover, spec, func() { x.passWrites(sites[1:]...) })
}

// watchWriters is the checker "writers". Without a strict fence, a cluster that is cut off does not count.
func (x *world) watchWriters() {
	var writers []int
	for _, s := range x.sites {
		if s.guard != nil && s.guard.mayWrite() || s.guard == nil && s.plane.Writer() && x.answers(s) {
			writers = append(writers, int(s.id))
		}
	}
	if len(writers) > 1 {
		x.Fail(CheckWriters, "clusters %v accept writes", writers)
	}
	x.After(10*time.Millisecond, x.watchWriters)
}

// refuses implements linkrole.Table.Idle.
func (s *site) refuses(k *linkrole.Link) bool {
	for i := range s.table.Partitions {
		g, _ := s.Leader(keys.PartitionID{Table: s.table.ID, Index: i})
		if g == nil || g.Status().Follows[s.plane.RemoteID(k.Remote)] != k.ThirdFailover.ID {
			return false
		}
	}
	return true
}
