package meta

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// splitter drives a started split (metaapi.Table.Split) to its end. It decides from rows and
// reports alone, so it needs no job, and resumes after a rebuild of the control plane (meta.M11).
type splitter struct {
	*tenure
	nodes *liveness
	parts *partitionTracker
}

// dividingPerNode bounds the splits that a node takes part in at a time. Each makes it flush and
// checkpoint an engine while clients wait.
const dividingPerNode = 1

// childOf returns the row of the child that a partition gets in the split from a count, or nil.
func (s *state) childOf(p *partition, from int32) *partition {
	return s.partitions[keys.PartitionID{Table: p.ID.Table, Index: p.ID.Index + from}]
}

// parentOf returns the row of the partition that p was split from, or nil if there is none.
func (s *state) parentOf(p *partition) *partition {
	from := s.tables[p.ID.Table].OriginalCount()
	if p.ID.Index < from {
		return nil
	}
	for 2*from <= p.ID.Index {
		from *= 2
	}
	return s.partitions[keys.PartitionID{Table: p.ID.Table, Index: p.ID.Index - from}]
}

// preparedChildren lists the rows of children that the table's count does not include yet.
func (s *state) preparedChildren(t *metaapi.Table) (list []*partition) {
	if t.Split == nil || t.Split.Phase != metaapi.SplitPreparing {
		return nil
	}
	for _, p := range s.partitionsOf(t) {
		if child := s.childOf(p, t.Split.From); child != nil {
			list = append(list, child)
		}
	}
	return list
}

// awaitsBirth reports whether p is an unborn child or its parent. Neither may change its members,
// because each replica of the child gets its rows from the parent's on the same node.
func (s *state) awaitsBirth(p *partition) bool {
	split := s.tables[p.ID.Table].Split
	if split == nil {
		return false
	}
	child := s.childOf(p, split.From)
	return p.Unborn || child != nil && child.Unborn
}

// standIn returns the partition that serves the keys of p: its parent, until p has a leader.
func (pt *partitionTracker) standIn(p *partition) *partition {
	if seen := pt.seen[p.ID]; p.Unborn && (seen == nil || seen.leader == 0) {
		return cmp.Or(pt.state.parentOf(p), p)
	}
	return p
}

// noteBirth records that a child has a state of its own, and can be repaired like any partition.
func (pt *partitionTracker) noteBirth(p *partition) bool {
	if !p.Unborn || pt.ledBy(p) == 0 {
		return false
	}
	p.Unborn = false
	return true
}

// reconcile moves the split of a table to its next phase when it can.
func (sp *splitter) reconcile(tx *tx, t *metaapi.Table) {
	if tx.staged(tableRow(t.ID)) {
		return
	}
	if t.Split == nil {
		sp.catchUp(tx, t)
		return
	}
	if t.Split.Phase == metaapi.SplitPreparing {
		sp.addChildren(tx, t)
	} else {
		sp.recoverChildren(tx, t)
	}
	if pending, _ := sp.pending(t); len(pending) > 0 || t.Split.Paused && t.Split.Phase == metaapi.SplitPreparing {
		return
	}
	// gofail: var crashBeforeSplitPhase struct{}
	// crash()
	next, split := *t, *t.Split
	next.Split = &split
	switch split.Phase {
	case metaapi.SplitPreparing:
		next.OriginalPartitionCount = t.OriginalCount()
		next.PartitionCount = 2 * split.From
		split.Phase = metaapi.SplitDividing
	case metaapi.SplitDividing:
		next.RefuseScansUnix = tx.now.Unix() + split.ScanRefusalSeconds
		split.Phase = metaapi.SplitPurging
		split.Paused = false
	case metaapi.SplitPurging:
		next.Split = nil
	}
	sp.log.Info("a phase of a partition split has ended", "table", t.Name, "phase", string(t.Split.Phase), "partitions", next.PartitionCount)
	tx.putTable(&next)
}

// catchUp repeats a split that a partition has kept, and that the control plane has lost with its disks.
func (sp *splitter) catchUp(tx *tx, t *metaapi.Table) {
	for id := range sp.parts.unsplit {
		if id.Table != t.ID || sp.countOf(t, sp.state.partitions[id]) <= t.PartitionCount {
			continue
		}
		next := *t
		next.Split = &metaapi.TableSplit{
			From: t.PartitionCount, Phase: metaapi.SplitPreparing, ScanRefusalSeconds: admin.DefaultScanRefusalSeconds, Lineage: tx.newLineage(t),
		}
		if next.Split.Lineage != 0 { // else the other partitions could get orphans as their children
			sp.log.Warn("resuming a partition split that the control plane had lost", "table", t.Name, "from", t.PartitionCount)
			tx.putTable(&next)
		}
		return
	}
}

// addChildren stores a row for each child, with the voters of its parent in the split's lineage.
func (sp *splitter) addChildren(tx *tx, t *metaapi.Table) {
	for _, p := range sp.state.partitionsOf(t) {
		if tx.full() {
			return
		}
		if sp.state.childOf(p, t.Split.From) != nil || p.Operator != nil || tx.staged(partitionRow(p.ID)) || sp.parts.servingLeader(p) == 0 || sp.countOf(t, p) == 0 {
			continue
		}
		child := &partition{ID: keys.PartitionID{Table: t.ID, Index: p.ID.Index + t.Split.From}}
		if sp.countOf(t, p) > t.Split.From { // the child exists, and its replicas will tell its members
			child.NextMember = p.NextMember + spareMembers
			tx.putPartition(child)
			continue
		}
		child = sp.state.newChild(p, child.ID, t.Split.Lineage)
		tx.putPartition(child)
		tx.putPartition(p) // keeps the balancer from starting an operator in this write
	}
}

// newChild returns the row of an unborn child of p.
func (s *state) newChild(p *partition, id keys.PartitionID, lineage uint64) *partition {
	child := &partition{ID: id}
	child.NextMember, child.Unborn = inLineage(lineage, p.NextMember), true
	child.Compared = p.Compared.Child()
	for _, m := range p.Members {
		if !m.Learner && !s.lost(&m) {
			m.Number = inLineage(lineage, m.Number)
			child.Members = append(child.Members, member{Member: m.Member, Generation: m.Generation})
		}
	}
	return child
}

// recoverChildren extends the forced recovery of a parent that has not applied its split to a child
// whose state is lost with the same nodes. The child starts again, in a new epoch, from that parent.
func (sp *splitter) recoverChildren(tx *tx, t *metaapi.Table) {
	for _, p := range sp.state.partitionsOf(t)[:t.Split.From] {
		child := sp.state.childOf(p, t.Split.From)
		if p.Epoch == 0 || sp.countOf(t, p) != t.Split.From || tx.full() {
			continue
		}
		if t.Dividing() && sp.stranded(child) { // the parent accepts its keys meanwhile, so it becomes an orphan
			tx.putPartition(sp.state.newChild(p, child.ID, tx.newLineage(t)))
			sp.parts.forget(child.ID)
			continue
		}
		if !sp.orphaned(child) {
			continue
		}
		c, node := child.clone(), sp.parts.ledBy(p)
		heir := on(child, node)
		if heir == nil || sp.nodes.troubleOf(child, heir) != "" { // the parent accepts the child's keys until it has split
			if slices.ContainsFunc(sp.parts.copiesOf(child), func(c replicaCopy) bool { return !isEmpty(c.ReplicaReport) }) {
				continue // it needs a recovery of its own
			}
			heir = &member{Member: metaapi.Member{Number: c.NextMember, Node: node}, Generation: sp.state.generation(node)}
			c.NextMember++
		}
		c.setOperator(nil, tx.now)
		c.Members = []member{*heir}
		c.ConfIndex = 0
		c.Unborn = true
		c.Recover = heir.Number
		c.Epoch = max(child.Epoch, sp.nodes.epochOf(c.ID)) + 1
		tx.putPartition(c)
		sp.parts.forget(c.ID)
		sp.log.Warn("rebuilding the split child of a partition that was recovered by force; writes to the child since the split are lost", "partition", c.ID.String())
	}
}

// stranded reports whether a child has a state that only a forced recovery could serve, and that can be set aside.
func (sp *splitter) stranded(child *partition) bool {
	return sp.state.repairsDamage() && sp.parts.hasNoQuorum(child) &&
		slices.ContainsFunc(sp.parts.copiesOf(child), func(c replicaCopy) bool { return c.Applied > 0 })
}

// orphaned reports whether a child has no quorum, and no replica with a state on a living node.
func (sp *splitter) orphaned(child *partition) bool {
	return sp.parts.hasNoQuorum(child) && !slices.ContainsFunc(child.all(), func(m *member) bool {
		r := sp.nodes.report(child.ID, m)
		return sp.nodes.alive(m.Node) && !sp.state.lost(m) && (r == nil || r.Applied > 0)
	})
}

// pending lists the partitions that keep a split in its phase, and counts those that take part in it.
func (sp *splitter) pending(t *metaapi.Table) (list []*partition, total int) {
	all := sp.state.partitionsOf(t)
	if t.Split.Phase != metaapi.SplitPurging {
		all = all[:t.Split.From]
	}
	for _, p := range all {
		child, ready := sp.state.childOf(p, t.Split.From), false
		switch t.Split.Phase {
		case metaapi.SplitPreparing:
			ready = child != nil && sp.created(child)
		case metaapi.SplitDividing:
			ready = !child.Unborn && sp.countOf(t, p) >= t.PartitionCount
		case metaapi.SplitPurging:
			ready = sp.purged(t, p) || sp.countOf(t, p) > t.PartitionCount // see catchUp
		}
		if !ready {
			list = append(list, p)
		}
	}
	return list, len(all)
}

// created reports whether the empty replicas of a child exist on all nodes that can have them now.
func (sp *splitter) created(child *partition) bool {
	return !slices.ContainsFunc(child.all(), func(m *member) bool {
		return !m.Confirmed && !sp.state.lost(m) && sp.nodes.alive(m.Node)
	})
}

// purged reports whether p has no foreign rows left. Replicas on dead nodes purge when they return.
func (sp *splitter) purged(t *metaapi.Table, p *partition) bool {
	return sp.countOf(t, p) == t.PartitionCount && !slices.ContainsFunc(p.all(), func(m *member) bool {
		r := sp.nodes.report(p.ID, m)
		return sp.nodes.usable(m) && (r == nil || r.Quarantined == "" && (r.Split.Foreign || r.Split.Count != t.PartitionCount))
	})
}

// countOf returns the partition count that the leader of p has applied, 0 if its newest epoch has no leader.
func (sp *splitter) countOf(t *metaapi.Table, p *partition) int32 {
	if r := sp.parts.leaderReport(p); r != nil && r.Epoch >= sp.parts.last(p.ID).epoch {
		return cmp.Or(r.Split.Count, t.OriginalCount())
	}
	return 0
}

// filled reports whether every voter of a child durably has its own state (replica.P7).
func (sp *splitter) filled(child *partition) bool {
	return !child.Unborn && !slices.ContainsFunc(child.all(), func(m *member) bool {
		r := sp.nodes.report(child.ID, m)
		return !m.Learner && (r == nil || r.Applied == 0 || r.Quarantined != "" || sp.state.lost(m))
	})
}

// orders returns the split orders for the leaders on a node. It also covers tables whose split has
// ended: a forced recovery can take a parent back to before its split.
func (sp *splitter) orders(node keys.NodeID) (list []metaapi.SplitPartition) {
	busy, tables := map[keys.NodeID]int{}, map[int32]bool{}
	for id := range sp.parts.unsplit {
		tables[id.Table] = true
	}
	for _, id := range sp.state.tableIDs() {
		t := sp.state.tables[id]
		if t.OriginalPartitionCount == 0 || t.Split == nil && !tables[id] {
			continue
		}
		for _, p := range sp.state.partitionsOf(t) {
			if order, ok := sp.orderFor(t, p, busy); ok && sp.parts.ledBy(p) == node {
				list = append(list, order)
			}
		}
	}
	return list
}

// orderFor decides the next step of a parent. busy counts the splits admitted so far, by node.
func (sp *splitter) orderFor(t *metaapi.Table, p *partition, busy map[keys.NodeID]int) (order metaapi.SplitPartition, ok bool) {
	r, count := sp.parts.leaderReport(p), sp.countOf(t, p)
	if count == 0 || r.Epoch != p.Epoch { // see undoSplit
		return order, false
	}
	if r.Split.HoldsChild {
		child := sp.state.childOf(p, count/2)
		if child != nil && child.Unborn && !sp.parts.hasNoQuorum(child) {
			occupy(busy, child)
		}
		return metaapi.SplitPartition{Partition: p.ID, Count: count, Release: true}, child != nil && sp.filled(child)
	}
	child := sp.state.childOf(p, count)
	if count >= t.PartitionCount || child == nil {
		return order, false
	}
	order = metaapi.SplitPartition{Partition: p.ID, Count: 2 * count}
	if !child.Unborn { // the parent will purge, so the child must have the rows
		return order, sp.parts.ledBy(child) != 0
	}
	if p.Epoch > 0 && sp.parts.hasNoQuorum(child) { // see recoverChildren
		return order, false
	}
	for _, m := range child.Members {
		if busy[m.Node] >= dividingPerNode {
			return order, false
		}
		order.Members = append(order.Members, m.Member)
	}
	occupy(busy, child)
	return order, t.Split == nil || !t.Split.Paused
}

func occupy(busy map[keys.NodeID]int, child *partition) {
	for _, m := range child.Members {
		busy[m.Node]++
	}
}
