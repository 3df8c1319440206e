package replica

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Sweepable returns a filter for the expired rows and tombstones that the sweep may remove at now, in
// seconds since keys.EpochUnixSeconds. A linked table keeps them until HostOptions.Collectable allows
// it (S3), because they must win against older writes of other clusters. An unlinked table needs no
// tombstones. The filter caches one bound per origin: use it for one pass, on one goroutine.
func (g *Group) Sweepable(now uint32) func(v mutation.Value) bool {
	gone := func(v mutation.Value) bool { return !v.Live(now) }
	if !g.meta.Load().table.Linked {
		return gone
	}
	collectable := g.collectable()
	return func(v mutation.Value) bool { return gone(v) && collectable(v.Timetag) }
}

// collectable returns a test of whether all linked clusters have the writes of a timetag's origin
// up to it. Rows without an origin (timetag 0) win against nothing, so they always pass.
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

// keepUncollectable drops, in place, the removals that S3 forbids: the table may have been linked
// since the rows were scanned.
func (g *Group) keepUncollectable(rows []mutation.Mutation) []mutation.Mutation {
	if !g.meta.Load().table.Linked {
		return rows
	}
	collectable := g.collectable()
	return slices.DeleteFunc(rows, func(m mutation.Mutation) bool { return m.Op == mutation.OpSweep && !collectable(m.Timetag) })
}

// Linked reports whether deletes leave tombstones, according to the applied descriptor.
func (g *Group) Linked() bool { return g.meta.Load().table.Linked }
