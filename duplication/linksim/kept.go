package linksim

import (
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/sim"
)

// keptEvery is the time between two looks at the rows of all clusters.
const keptEvery = 250 * time.Millisecond

// watchRows runs checkKept for the rest of the run.
func (x *world) watchRows() {
	for _, s := range x.sites {
		x.checkKept(s)
	}
	x.After(keptEvery, x.watchRows)
}

// checkKept fails if a row that a cluster had is gone or older, unless a client has deleted or
// overwritten it, it has expired, or the operator has confirmed the loss.
func (x *world) checkKept(s *site) {
	if s.unlinked || s.mayLose {
		clear(s.had)
		return
	}
	rows, err := s.Rows(s.table)
	if err != nil || s.dividing() {
		return // some partition has no leader: the next look compares with the same rows
	}
	for _, key := range slices.Sorted(maps.Keys(s.had)) {
		had := s.had[key]
		deleted := x.model.unsure[key] > 0 || x.model.gone[key] > had.Timetag
		if rows[key].Timetag < had.Timetag && !deleted && !x.expired(had) {
			x.Fail(CheckKept, "cluster %d had %v of key %q, and has %v now", s.id, had, key, rows[key])
			return
		}
	}
	maps.DeleteFunc(rows, func(_ string, r sim.Row) bool { return r.Timetag.Deleted() })
	s.had = rows
}

// expired reports whether a row has expired by the clock of any node.
func (x *world) expired(r sim.Row) bool {
	return slices.ContainsFunc(x.sites, func(s *site) bool {
		return slices.ContainsFunc(s.All(), func(n *sim.Node) bool {
			return keys.Expired(r.ExpireTS, max(keys.ExpiryNow(n.Wall()), keys.ExpiryNow(n.Steady())))
		})
	})
}
