package linkrole

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// While a cluster was down, a peer may have failed over from it. So after a start of the whole cluster, the startup
// fence keeps its linked tables from accepting writes until those peers have answered.

// MayBeTakenOver reports whether this cluster accepts writes that the peer of link k could take over by a failover.
func (ls Links) MayBeTakenOver(k *Link) bool { return k.IsActiveSource() && ls.Writer() }

// WithStartupFence returns the descriptor to send to nodes while the clusters in unheard have not answered. If one
// of those may have taken the table over, the table neither accepts writes nor applies any link.
func (ls Links) WithStartupFence(stored *metaapi.Table, unheard map[string]bool) metaapi.Table {
	d := *stored
	k := ls.find(func(k *Link) bool { return unheard[k.Remote] && ls.MayBeTakenOver(k) })
	if k == nil {
		return d
	}
	d.Inbound = slices.Clone(d.Inbound)
	for i := range d.Inbound { // incoming rows would mix with those that a failback must roll back
		d.Inbound[i].Paused = cmp.Or(d.Inbound[i].Paused, "this cluster has just started")
	}
	d.Turn = metaapi.TurnLeaving
	d.ReadOnly = "this cluster has just started and is asking cluster " + k.Remote + " whether it has taken the table over"
	return d
}
