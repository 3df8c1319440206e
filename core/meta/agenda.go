package meta

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// agenda lists the partitions that may need a write or an order, so that neither a heartbeat nor a
// reconcile visits the others (meta.M13).
type agenda struct {
	state  *state
	ids    map[keys.PartitionID]bool
	sorted []keys.PartitionID // ids, or nil if they have changed
}

// newAgenda has the partitions that are under way. The others follow with their nodes' heartbeats.
func newAgenda(st *state) *agenda {
	a := &agenda{state: st, ids: map[keys.PartitionID]bool{}}
	for id, p := range st.partitions {
		if p.underWay() {
			a.add(id)
		}
	}
	return a
}

func (a *agenda) add(id keys.PartitionID) {
	if !a.ids[id] {
		a.ids[id], a.sorted = true, nil
	}
}

func (a *agenda) remove(id keys.PartitionID) {
	delete(a.ids, id)
	a.sorted = nil
}

// list returns the rows of its partitions, in order.
func (a *agenda) list() []*partition {
	if a.sorted == nil {
		a.sorted = slices.SortedFunc(maps.Keys(a.ids), comparePartitions)
	}
	list := make([]*partition, 0, len(a.sorted))
	for _, id := range a.sorted {
		if p := a.state.partitions[id]; p != nil {
			list = append(list, p)
		} else {
			a.remove(id)
		}
	}
	return list
}

// underWay reports whether the row itself keeps its partition on the agenda.
func (p *partition) underWay() bool {
	return p.Operator != nil || p.Joining != nil || p.Recover != 0 || p.Unborn ||
		slices.ContainsFunc(p.Members, func(m member) bool { return !m.Confirmed })
}
