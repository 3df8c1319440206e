package meta

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// A parent that another control plane has recovered undivided may have accepted writes to its children's keys,
// which it would purge. So its table goes back to that parent's count, and its children become orphans.
// splitter.catchUp then repeats the split if other parents have kept it.

// recoveredCount returns the partition count in the newest configuration among the replicas of a partition.
// It is 0 if that is unknown, or if the configuration is not from after the given epoch.
func recoveredCount(t *metaapi.Table, after uint64, copies []replicaCopy) (count int32) {
	known := only(copies, func(c replicaCopy) bool {
		return c.Epoch > after && len(c.Members) > 0 && c.Applied > 0 && c.Condition.Code != errcode.Damaged && !c.Condition.Retired
	})
	if len(known) == 0 {
		return 0
	}
	newest := slices.MaxFunc(known, func(a, b replicaCopy) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.ConfIndex, b.ConfIndex))
	})
	for _, c := range copies {
		if c.Epoch >= newest.Epoch && slices.ContainsFunc(newest.Members, func(m metaapi.Member) bool { return m.Number == c.Member && m.Node == c.node }) {
			count = max(count, t.OriginalCount(), c.Split.Count, c.Condition.SplitCount)
		}
	}
	if count <= newest.Partition.Index {
		return 0
	}
	return count
}

func undivided(t metaapi.Table, count int32) *metaapi.Table {
	t.PartitionCount, t.Split = count, nil
	if count == t.OriginalPartitionCount {
		t.OriginalPartitionCount = 0
	}
	return &t
}

// undoSplits handles the parents that a rebuild hears.
func (r *rebuilder) undoSplits() {
	if !r.state.repairsDamage() {
		return
	}
	copies, isOrphan := map[keys.PartitionID][]replicaCopy{}, r.orphans()
	for _, hb := range r.hbs {
		for i := range hb.Replicas {
			if rep := &hb.Replicas[i]; !isOrphan(rep) {
				copies[rep.Partition] = append(copies[rep.Partition], replicaCopy{ReplicaReport: rep, node: hb.Node})
			}
		}
	}
	for _, table := range r.state.tableIDs() {
		t := r.state.tables[table]
		for id := (keys.PartitionID{Table: table}); id.Index < t.PartitionCount; id.Index++ {
			if count := recoveredCount(t, 0, copies[id]); count != 0 && count < t.PartitionCount {
				r.problem("partition %s was recovered without its split: table %q goes back to %d partitions, and the children of undivided partitions will be set aside", id, t.Name, count)
				t = undivided(*t, count)
				r.state.tables[table], r.undone[table] = t, true
			}
		}
	}
}

// undoSplit handles a parent that returns later, before its epoch is adopted. It reports whether there is one.
func (sp *splitter) undoSplit(tx *tx) bool {
	for _, p := range sp.parts.agenda.list() {
		t, seen := sp.state.tables[p.ID.Table], sp.parts.last(p.ID)
		if seen == nil || seen.epoch <= p.Epoch || !sp.state.repairsDamage() {
			continue
		}
		var copies []replicaCopy
		for _, m := range seen.members {
			if r := sp.nodes.report(p.ID, &member{Member: m}); r != nil {
				listed := *r
				listed.Members = seen.members // a follower omits them
				copies = append(copies, replicaCopy{ReplicaReport: &listed, node: m.Node})
			}
		}
		count := recoveredCount(t, p.Epoch, copies)
		if count == 0 || sp.state.childOf(p, count) == nil {
			continue
		}
		sp.log.Warn("undoing a split, because a partition was recovered without it", "partition", p.ID.String(), "partitions", count)
		tx.putTable(undivided(*t, count))
		sp.inheritHoles(tx, t, count)
		for _, child := range slices.Concat(sp.state.partitionsOf(t), sp.state.preparedChildren(t))[count:] {
			tx.delete(partitionRow(child.ID), func(st *state) {
				delete(st.partitions, child.ID)
				sp.parts.forget(child.ID)
			})
		}
		return true
	}
	return false
}

// inheritHoles keeps the lost ranges of children in health, under the partitions that have their keys at count.
func (sp *splitter) inheritHoles(tx *tx, t *metaapi.Table, count int32) {
	all := sp.state.partitionsOf(t)
	for _, p := range all[:count] {
		heir := p.clone()
		for i := p.ID.Index + count; int(i) < len(all); i += count {
			if lost := all[i].Holes; lost != nil {
				both := *cmp.Or(heir.Holes, &holes{Partitions: count})
				both.Partitions = min(both.Partitions, count)
				both.Ranges = salvage.Union(slices.Concat(both.Ranges, lost.Ranges)...).Bounded()
				both.Merges = slices.Concat(both.Merges, lost.Merges)
				heir.Holes = &both
			}
		}
		if heir.Holes != p.Holes {
			tx.putPartition(heir)
		}
	}
}
