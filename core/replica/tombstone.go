package replica

import (
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Sweepable returns a filter for the expired rows and tombstones that the sweep may remove at now, in
// seconds since keys.EpochUnixSeconds. A linked table keeps them until HostOptions.Collectable allows
// it (S3), because they must win against older writes of other clusters. An unlinked table needs no
// tombstones. The filter caches one bound per origin: use it for one pass, on one goroutine.
func (g *Group) Sweepable(now uint32) func(v mutation.Value) bool {
	collectable := g.collectable()
	return func(v mutation.Value) bool { return !v.Live(now) && collectable(v.Timetag) }
}

// collectable returns a test of whether all linked clusters have the writes of a timetag's origin
// up to it. Rows without an origin (timetag 0) win against nothing, so they always pass.
func (g *Group) collectable() func(t hlc.Timetag) bool {
	if !g.Linked() {
		return func(hlc.Timetag) bool { return true }
	}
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

// Linked reports whether deletes leave tombstones, according to the applied descriptor.
func (g *Group) Linked() bool { return g.meta.Load().table.Linked }
