package meta

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// neverKnew tells a table that was lost in a rebuild or a rollback from one that exists or has expired.
func (s *state) neverKnew(table int32) bool {
	set := &s.settings
	return table > 0 && s.tables[table] == nil && (table >= set.NextTable || table < set.Rebuilt.Before && !slices.Contains(set.Rebuilt.IDs, table))
}

// Apache's clients compute 7919 times a table's id in 32 bits, so ids are skipped sparingly.
const tableScatter, maxScatteredTable = 900, 100_000

// newTableID avoids the ids of tables that the control plane has lost with its disks (meta.M5). Any node that this
// leader has not heard may have such tables. The clock decides how many ids are skipped for them, because the lost
// history may have skipped some too.
func (tx *tx) newTableID(set *settings) int32 {
	l, id := tx.l, set.NextTable
	for _, u := range l.unknownTables() {
		id = max(id, u.ID+1)
	}
	unheard := func(node keys.NodeID) bool {
		seen := l.nodes.last(node)
		return !l.state.nodes[node].Removed && (seen == nil || !seen.heard)
	}
	rebuilt := set.NextTable == set.Rebuilt.Before // so absent nodes are not even listed
	if id < maxScatteredTable && (rebuilt || set.NextTable == l.firstTable && slices.ContainsFunc(l.state.nodeIDs(), unheard)) {
		id += spareTables + int32(tx.now.UnixMilli()%tableScatter)
	}
	l.state.skipTables(set, id)
	set.NextTable++
	return id
}

// maxExpiredTables bounds knownTables. A node that returns with an older expired table has an unknown one.
const maxExpiredTables = 1000

// skipTables raises NextTable. The ids that it skips stay unknown.
func (s *state) skipTables(set *settings, next int32) {
	if next <= set.NextTable {
		return
	}
	known := slices.Clone(set.Rebuilt.IDs)
	for id := max(set.Rebuilt.Before, 1); id < set.NextTable; id++ {
		known = append(known, id)
	}
	old := max(0, len(known)-maxExpiredTables)
	known = append(slices.DeleteFunc(known[:old], func(id int32) bool { return s.tables[id] == nil }), known[old:]...)
	set.Rebuilt, set.NextTable = knownTables{Before: next, IDs: known}, next
}

// doubtExpired makes the expired tables of a new node unknown. This control plane has given it no replica,
// so they may be lost tables whose ids were used again.
func (tx *tx) doubtExpired(hb *metaapi.Heartbeat) {
	s, expired := tx.state(), map[int32]bool{}
	for i := range hb.Replicas {
		if id := hb.Replicas[i].Partition.Table; id > 0 && s.tables[id] == nil && !s.neverKnew(id) {
			expired[id] = true
		}
	}
	if len(expired) > 0 {
		set := s.settings
		s.skipTables(&set, set.NextTable+1)
		set.Rebuilt.IDs = slices.DeleteFunc(set.Rebuilt.IDs, func(id int32) bool { return expired[id] })
		tx.putSettings(set)
	}
}

// omitLostTables keeps two tables with one id from being rebuilt as one. The older one's replicas become orphans.
func (r *rebuilder) omitLostTables() {
	created := map[int32]int64{}
	for _, hb := range r.hbs {
		for i := range hb.Replicas {
			if rep := &hb.Replicas[i]; rep.Partition.Index < 2 && !rep.Condition.Code.SetsAside() { // no split makes those
				created[rep.Partition.Table] = max(created[rep.Partition.Table], int64(lineageOf(rep.Member)))
			}
		}
	}
	for i, hb := range r.hbs {
		rest := *hb
		for _, t := range hb.Tables {
			if 0 < t.CreateUnix && t.CreateUnix < created[t.ID] {
				r.problem("node %d has table %q, whose id %d a newer table has too: its replicas will be set aside", hb.Node, t.Name, t.ID)
				rest.Tables = slices.DeleteFunc(slices.Clone(rest.Tables), func(o metaapi.Table) bool { return o.ID == t.ID })
				rest.Replicas = slices.DeleteFunc(slices.Clone(rest.Replicas), func(o metaapi.ReplicaReport) bool { return o.Partition.Table == t.ID })
			}
		}
		r.hbs[i] = &rest
	}
}

// unknownTables is admin.Info.UnknownTables.
func (l *leading) unknownTables() (list []admin.UnknownTable) {
	replicas := map[int32][]admin.UnknownReplica{}
	for _, id := range l.state.nodeIDs() {
		seen := l.nodes.last(id)
		if seen == nil || l.state.nodes[id].Removed {
			continue
		}
		for rid, r := range seen.reports {
			if table := rid.Partition.Table; l.state.neverKnew(table) && !isEmpty(r) {
				replicas[table] = append(replicas[table], admin.UnknownReplica{Index: rid.Partition.Index, MergedReplica: admin.MergedReplica{
					Node: uint32(id), Addr: l.state.address(id).String(), Member: rid.Member, Epoch: r.Epoch,
				}})
			}
		}
	}
	for _, table := range slices.Sorted(maps.Keys(replicas)) {
		u := admin.UnknownTable{ID: table, Replicas: replicas[table]}
		for _, r := range u.Replicas {
			u.Nodes = slices.Compact(append(u.Nodes, r.Node))
		}
		slices.SortFunc(u.Replicas, func(a, b admin.UnknownReplica) int { return compareReplicas(a.Of(table), b.Of(table)) })
		list = append(list, u)
	}
	return list
}

// discardUnknown makes an unknown table count as expired, and reports whether there is such a table.
func (tx *tx) discardUnknown(table int32) bool {
	if !slices.ContainsFunc(tx.l.unknownTables(), func(u admin.UnknownTable) bool { return u.ID == table }) {
		return false
	}
	set := tx.state().settings
	tx.state().skipTables(&set, table+1)
	set.Rebuilt.IDs = append(slices.Clone(set.Rebuilt.IDs), table)
	tx.putSettings(set)
	name := admin.UnknownTable{ID: table}.Name()
	tx.event("table", name, "discarded", []string{name}, "the replicas of table %s are given up", name)
	return true
}
