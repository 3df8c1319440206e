package meta

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// neverKnew tells a table that was lost in a rebuild or a rollback from one that exists or has expired.
func (s *state) neverKnew(table int32) bool {
	set := &s.settings
	return table > 0 && s.tables[table] == nil && (table >= set.NextTable || table < set.Rebuilt.Before && !slices.Contains(set.Rebuilt.IDs, table))
}

// unknownTables is admin.Info.UnknownTables.
func (l *leading) unknownTables() (list []admin.UnknownTable) {
	nodes := map[int32][]uint32{}
	for _, id := range l.state.nodeIDs() {
		seen := l.nodes.last(id)
		if seen == nil || l.state.nodes[id].Removed {
			continue
		}
		for rid, r := range seen.reports {
			if table := rid.Partition.Table; l.state.neverKnew(table) && !isEmpty(r) {
				nodes[table] = append(nodes[table], uint32(id))
			}
		}
	}
	for _, table := range slices.Sorted(maps.Keys(nodes)) {
		list = append(list, admin.UnknownTable{ID: table, Nodes: slices.Compact(nodes[table])})
	}
	return list
}

// discardUnknown makes an unknown table count as expired, and reports whether there is such a table.
func (tx *tx) discardUnknown(table int32) bool {
	if !slices.ContainsFunc(tx.l.unknownTables(), func(u admin.UnknownTable) bool { return u.ID == table }) {
		return false
	}
	set := tx.state().settings
	set.Rebuilt.IDs = append(slices.Clone(set.Rebuilt.IDs), table)
	if table >= set.NextTable { // the ids that are skipped stay unknown
		for id := max(set.Rebuilt.Before, 1); id < set.NextTable; id++ {
			set.Rebuilt.IDs = append(set.Rebuilt.IDs, id)
		}
		set.Rebuilt.Before, set.NextTable = table+1, table+1
	}
	tx.putSettings(set)
	name := admin.UnknownTable{ID: table}.Name()
	tx.event("table", name, "discarded", []string{name}, "the replicas of table %s are given up", name)
	return true
}
