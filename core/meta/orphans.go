package meta

import (
	"maps"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// An orphan is a replica of a child whose split was undone: its parent and the control plane have gone on
// from older disks. It is set aside, and recorded in the row of its first ancestor.
//
// A later split makes a partition with the same id, whose epochs and indexes say nothing about the orphan's.
// So each split numbers its children's members in a range of its own, their lineage.
//
// So does each new table. If it has the id of a table that was lost with those disks, that one's replicas
// are orphans too, and so is the half that a parent gives up to a child that already runs.

func lineageOf(member uint64) uint64 { return member / salvage.LineageSize }

// inLineage returns the number that a parent's member has in the child.
func inLineage(lineage, member uint64) uint64 {
	if lineage == 0 {
		return member
	}
	return lineage*salvage.LineageSize + member%salvage.LineageSize
}

// firstLineage is that of a table's original partitions.
func (s *state) firstLineage(t *metaapi.Table) uint64 {
	if s.version.Finalized < metaapi.Version4 {
		return 0
	}
	return uint64(t.CreateUnix)
}

// newLineage uses the clock, because a counter would be rolled back with the disks.
func (tx *tx) newLineage(t *metaapi.Table) uint64 {
	if tx.state().version.Finalized < metaapi.Version4 {
		return 0
	}
	lineage := uint64(tx.now.Unix())
	for _, p := range tx.state().partitionsOf(t) {
		lineage = max(lineage, lineageOf(p.NextMember)+1)
	}
	return lineage
}

// disowns reports whether a member number comes from another split or table than p.
func (p *partition) disowns(number uint64) bool {
	return len(p.Members) > 0 && lineageOf(number) != lineageOf(p.Members[0].Number) && p.member(number) == nil
}

// unclaimed reports whether a replica is from a split that its table does not know, or from a lost table.
func (s *state) unclaimed(id keys.ReplicaID) bool {
	t, p := s.tables[id.Partition.Table], s.partitions[id.Partition]
	return t != nil && (p == nil && s.placed(t) || p != nil && p.disowns(id.Member))
}

// ofLostTable tells the two kinds of orphans apart. A split's lineage is above its table's.
func (s *state) ofLostTable(id keys.ReplicaID) bool {
	first := s.ancestorAt(id.Partition, s.tables[id.Partition.Table].OriginalCount())
	return first != nil && first.disowns(id.Member) && s.unclaimed(id) &&
		(first.ID == id.Partition || lineageOf(id.Member) < lineageOf(first.Members[0].Number))
}

// asideRow returns the partition that records an orphan, and its setAside.Child there.
func (s *state) asideRow(id keys.PartitionID) (p *partition, child int32) {
	if p = s.ancestorAt(id, s.tables[id.Table].OriginalCount()); p.ID == id {
		return p, 0
	}
	return p, id.Index
}

// ancestorAt returns the partition that has the keys of id at a lower or equal count.
func (s *state) ancestorAt(id keys.PartitionID, count int32) *partition {
	return s.partitions[keys.PartitionID{Table: id.Table, Index: id.Index % count}]
}

// orderOrphan decides about an unclaimed replica. One without a row is left alone until a leader serves its
// keys, because its parent may turn out to have kept the split (see splitter.catchUp).
func (pt *partitionTracker) orderOrphan(node keys.NodeID, r *metaapi.ReplicaReport, reply *metaapi.HeartbeatReply) (decided bool) {
	id, t := r.ID(), pt.state.tables[r.Partition.Table]
	owner := pt.state.ancestorAt(r.Partition, t.PartitionCount)
	leader, aside := pt.leaderReport(owner), r.Condition.Retired && r.Condition.Code.SetsAside()
	preparing := t.Split != nil && t.Split.Phase == metaapi.SplitPreparing // its row may be about to come
	if !aside && !pt.state.ofLostTable(id) && pt.state.partitions[r.Partition] == nil && (preparing || leader == nil || leader.Split.Count > t.PartitionCount) {
		return false
	}
	left, canRetire := pt.noteLeftover(node, r), pt.nodes.keepsCopies(node)
	row, child := pt.state.asideRow(r.Partition)
	discarded := row.asideOf(child, r.Member).Discarded
	switch {
	case isEmpty(r) && (r.Condition.Retired || !canRetire), discarded && leader != nil && pt.verifiedFor(owner, math.MaxUint64, left):
		reply.Remove, reply.Copies.Discard = append(reply.Remove, metaapi.RemoveReplica(id)), append(reply.Copies.Discard, id)
	case aside:
		return !discarded
	default:
		reply.Hold = append(reply.Hold, id)
		if canRetire {
			reply.Copies.Retire = append(reply.Copies.Retire, salvage.Retire{Replica: id, Aside: errcode.Ahead})
		}
	}
	return true
}

// orphans lists, in order, the replicas that orderOrphan has decided about and that still exist.
func (pt *partitionTracker) orphans() (list []keys.ReplicaID) {
	for partition, all := range pt.leftovers {
		for number := range all {
			if id := (keys.ReplicaID{Partition: partition, Member: number}); pt.state.unclaimed(id) {
				list = append(list, id)
			}
		}
	}
	slices.SortFunc(list, compareReplicas)
	return list
}

// hasOrphans includes the recorded ones on silent nodes.
func (pt *partitionTracker) hasOrphans(t *metaapi.Table) bool {
	return slices.ContainsFunc(pt.orphans(), func(id keys.ReplicaID) bool { return id.Partition.Table == t.ID }) ||
		slices.ContainsFunc(pt.state.partitionsOf(t), func(p *partition) bool {
			return slices.ContainsFunc(p.Aside, func(a setAside) bool { return a.Child != 0 && !pt.asideIsGone(p.ID, a) })
		})
}

// keepsLostTable reports whether the expiry of t would delete replicas of another table.
func (pt *partitionTracker) keepsLostTable(t *metaapi.Table) bool {
	return slices.ContainsFunc(pt.state.partitionsOf(t), func(p *partition) bool {
		return slices.ContainsFunc(p.Aside, func(a setAside) bool {
			return !a.Discarded && pt.state.ofLostTable(admin.SetAside{Member: a.Member, Child: a.Child}.Of(p.ID))
		})
	}) || slices.ContainsFunc(pt.orphans(), func(id keys.ReplicaID) bool { return id.Partition.Table == t.ID && pt.state.ofLostTable(id) })
}

// noteOrphans is noteAside for orphans.
func (tx *tx) noteOrphans() {
	pt, found := tx.l.parts, map[keys.PartitionID][]setAside{}
	for _, id := range pt.orphans() {
		node := pt.leftovers[id.Partition][id.Member].node
		p, child := pt.state.asideRow(id.Partition)
		r := pt.nodes.report(id.Partition, &member{Member: metaapi.Member{Number: id.Member, Node: node}})
		if r != nil && !isEmpty(r) && (r.Condition.Retired || !pt.nodes.keepsCopies(node)) && p.asideOf(child, id.Member).Member == 0 {
			found[p.ID] = append(found[p.ID], setAside{Member: id.Member, Child: child, Node: node, Code: errcode.Ahead})
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(found), comparePartitions) {
		if tx.full() || tx.staged(partitionRow(id)) {
			tx.l.dirty = true
			continue
		}
		p := pt.state.partitions[id].clone()
		for _, a := range found[id] {
			tx.addAside(p, a)
		}
		tx.putPartition(p)
	}
}
