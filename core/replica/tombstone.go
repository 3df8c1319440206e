package replica

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Sweepable says which rows the sweep may remove at now, seconds since keys.EpochUnixSeconds: what has expired or was deleted. Of a linked
// table only what HostOptions.Collectable lets go (S3): until then it is to win against what other clusters wrote before it. A table that is
// linked no more has no use for tombstones. The function is for one goroutine and one pass: what may go is asked for once per origin.
func (g *Group) Sweepable(now uint32) func(v mutation.Value) bool {
	gone := func(v mutation.Value) bool { return !v.Live(now) }
	if !g.meta.Load().table.Linked {
		return gone
	}
	collectable := g.collectable()
	return func(v mutation.Value) bool { return gone(v) && collectable(v.Timetag) }
}

// collectable says whether every cluster that the partition exchanges rows with has what was written up to a timetag. Rows without an origin
// (timetag 0) win against nothing, so nobody has to keep them.
func (g *Group) collectable() func(t hlc.Timetag) bool {
	bounds := map[uint8]hlc.Timestamp{0: hlc.MaxTimestamp}
	return func(t hlc.Timetag) bool {
		bound, ok := bounds[t.Cluster()]
		if !ok {
			bound = g.host.opts.Collectable(g.id.Partition, t.Cluster())
			bounds[t.Cluster()] = bound
		}
		return t.Timestamp() <= bound
	}
}

// keepUncollectable takes the removals out that must not be proposed: a table may have been linked since the rows were looked at. rows is
// changed.
func (g *Group) keepUncollectable(rows []mutation.Mutation) []mutation.Mutation {
	if !g.meta.Load().table.Linked {
		return rows
	}
	collectable := g.collectable()
	return slices.DeleteFunc(rows, func(m mutation.Mutation) bool { return m.Op == mutation.OpSweep && !collectable(m.Timetag) })
}

// Linked says whether deletes leave tombstones, as this replica has applied it.
func (g *Group) Linked() bool { return g.meta.Load().table.Linked }
