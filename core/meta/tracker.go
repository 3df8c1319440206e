package meta

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// partitionTracker holds the reported state of partitions: leaders, configurations and missing
// replicas. Routing, health and the fate of reported replicas follow from it.
type partitionTracker struct {
	*tenure
	nodes  *liveness
	agenda *agenda

	seen    map[keys.PartitionID]*partitionSeen       // within an epoch, terms and configurations only move forwards (meta.M7)
	missing map[keys.ReplicaID]time.Time              // since when a confirmed replica has been missing from reports
	version uint64                                    // of the routing; grows with each change
	rows    uint64                                    // grows with each change of a row that the meaning of reports depends on
	led     map[keys.NodeID]map[keys.PartitionID]bool // by node: at least the partitions that it is seen to serve
	unsplit map[keys.PartitionID]bool                 // partitions whose leader has a step of a split left, or is ahead of its table
	unrest  time.Time                                 // last change of a leader that no operator asked for

	leftovers map[keys.PartitionID]map[uint64]leftover // by member number
	verifying map[keys.PartitionID]*verification
}

func newPartitionTracker(t *tenure, nodes *liveness, version uint64) *partitionTracker {
	return &partitionTracker{
		tenure: t, nodes: nodes, version: version, unrest: t.since, agenda: newAgenda(t.state), rows: 1,
		led: map[keys.NodeID]map[keys.PartitionID]bool{}, unsplit: map[keys.PartitionID]bool{},
		seen: map[keys.PartitionID]*partitionSeen{}, missing: map[keys.ReplicaID]time.Time{},
		leftovers: map[keys.PartitionID]map[uint64]leftover{}, verifying: map[keys.PartitionID]*verification{},
	}
}

// partitionSeen is this leader's view of a partition.
type partitionSeen struct {
	leader  uint64 // the leader with the highest reported term; 0 = none
	node    keys.NodeID
	term    uint64
	serving bool
	stopped time.Time // when serving last ended
	lagging []uint64
	// members is the newest reported configuration, from the entry at confIndex.
	members   []metaapi.Member
	confIndex uint64
	epoch     uint64
	applied   uint64 // the highest applied index that any replica has reported
	copy      copySeen
	verified  verification
	load      metaapi.Load // from the last leader that measured it
}

// last returns the latest view of a partition, or nil. Callers must not modify it.
func (pt *partitionTracker) last(id keys.PartitionID) *partitionSeen { return pt.seen[id] }

func (pt *partitionTracker) forget(id keys.PartitionID) {
	delete(pt.seen, id)
	delete(pt.unsplit, id)
	pt.rows++
}

func (pt *partitionTracker) changed()                            { pt.version, pt.rows = pt.version+1, pt.rows+1 }
func (pt *partitionTracker) routingVersion() uint64              { return pt.version }
func (pt *partitionTracker) calmFor(now time.Time) time.Duration { return now.Sub(pt.unrest) }

// absorbNode evaluates the reports of a node's last heartbeat.
func (pt *partitionTracker) absorbNode(id keys.NodeID, node *nodeSeen) {
	for r := range pt.toJudge(node) {
		pt.absorbReport(id, r)
	}
	for _, gone := range node.hb.Gone {
		pt.agenda.add(gone.Partition)
	}
	if node.hb.Base == 0 {
		pt.noticeOmitted(id, node)
	}
	if node.hb.Base == 0 || len(node.hb.Gone) > 0 {
		pt.forgetLeftovers(id, node)
	}
	if !sameReplicas(&node.hb) {
		pt.noticeSilentLeaders(id, node)
	}
}

// toJudge yields the reports of a node that may mean something new: those that have changed, or all if
// the rows have.
func (pt *partitionTracker) toJudge(node *nodeSeen) iter.Seq[*metaapi.ReplicaReport] {
	if node.judged != pt.rows {
		return maps.Values(node.reports)
	}
	return slices.Values(node.news)
}

// noticeOmitted puts the partitions on the agenda whose replica a complete heartbeat lacks.
func (pt *partitionTracker) noticeOmitted(from keys.NodeID, node *nodeSeen) {
	for id, p := range pt.state.partitions {
		for i := range p.Members {
			if m := &p.Members[i]; m.Node == from && node.reports[keys.ReplicaID{Partition: id, Member: m.Number}] == nil {
				pt.agenda.add(id)
			}
		}
	}
}

// absorbReport records the report of a replica. Lost members are ignored. A member that is not
// stored counts if it has a newer configuration, as after a rebuild without its node.
func (pt *partitionTracker) absorbReport(from keys.NodeID, r *metaapi.ReplicaReport) {
	p := pt.state.partitions[r.Partition]
	if p == nil || p.disowns(r.Member) {
		return
	}
	if r.Quarantined != "" {
		pt.agenda.add(p.ID)
	}
	m := p.member(r.Member)
	if r.Epoch < p.Epoch || m == nil && (!p.outdatedBy(r) || p.gaveUp(r)) || m != nil && (m.Node != from || pt.state.lost(m)) || r.Quarantined != "" {
		return
	}
	seen := pt.seen[p.ID]
	if seen == nil {
		seen = &partitionSeen{}
		pt.seen[p.ID] = seen
	}
	seen.applied = max(seen.applied, r.Applied)
	if r.RefusedBytes > 0 {
		seen.copy.refusedBytes, seen.copy.refused = r.RefusedBytes, pt.opts.Now()
	}
	if len(r.Members) > 0 && (r.Epoch > seen.epoch || r.Epoch == seen.epoch && r.ConfIndex > seen.confIndex) {
		if r.Epoch > seen.epoch { // terms of different epochs have no order
			pt.depose(seen)
		}
		seen.members = r.Members
		seen.confIndex = r.ConfIndex
		seen.epoch = r.Epoch
		pt.agenda.add(p.ID)
	}
	if r.Role == metaapi.RoleLeader && r.Epoch >= seen.epoch && r.Term >= seen.term {
		pt.newLeader(p.ID, seen, from, r)
	}
}

// depose forgets the leader of a partition, and what was verified under it.
func (pt *partitionTracker) depose(seen *partitionSeen) {
	if seen.serving {
		seen.stopped = pt.opts.Now()
	}
	seen.leader = 0
	seen.term = 0
	seen.serving = false
	seen.lagging = nil
	seen.verified = verification{}
	pt.version++
}

func (pt *partitionTracker) newLeader(id keys.PartitionID, seen *partitionSeen, from keys.NodeID, r *metaapi.ReplicaReport) {
	if seen.leader != r.Member && pt.state.partitions[id].Operator == nil {
		pt.unrest = pt.opts.Now()
	}
	if seen.leader != r.Member || seen.serving != r.Serving || seen.term != r.Term {
		pt.version++
		pt.log.Debug("leader", "table", id.Table, "partition", id.Index, "node", from, "term", r.Term, "serving", r.Serving)
	}
	if seen.serving && !r.Serving {
		seen.stopped = pt.opts.Now()
	}
	seen.leader = r.Member
	seen.node = from
	seen.term = r.Term
	seen.serving = r.Serving
	seen.lagging = r.Lagging
	if r.Load != nil {
		seen.load = *r.Load
	}
	if pt.led[from] == nil {
		pt.led[from] = map[keys.PartitionID]bool{}
	}
	pt.led[from][id] = true
	if t := pt.state.tables[id.Table]; r.Split.HoldsChild || cmp.Or(r.Split.Count, t.OriginalCount()) != t.PartitionCount {
		pt.unsplit[id] = true
	} else {
		delete(pt.unsplit, id)
	}
}

// noticeSilentLeaders marks partitions as not serving if the node no longer reports leading them.
func (pt *partitionTracker) noticeSilentLeaders(from keys.NodeID, node *nodeSeen) {
	for id := range pt.led[from] {
		seen := pt.seen[id]
		if seen == nil || seen.node != from || !seen.serving {
			delete(pt.led[from], id)
			continue
		}
		r := node.reports[keys.ReplicaID{Partition: id, Member: seen.leader}]
		if r == nil || r.Role != metaapi.RoleLeader || !r.Serving {
			seen.serving, seen.stopped = false, pt.opts.Now()
			pt.version++
		}
	}
}

// ledBy returns the node of p's serving leader, 0 = none.
func (pt *partitionTracker) ledBy(p *partition) keys.NodeID {
	if seen := pt.seen[p.ID]; seen != nil && seen.serving && pt.nodes.alive(seen.node) {
		return seen.node
	}
	return 0
}

// downSince returns when a partition without a serving leader lost it, zero if that is unknown.
func (pt *partitionTracker) downSince(p *partition) time.Time {
	seen := pt.seen[p.ID]
	if seen != nil && !seen.serving && !seen.stopped.IsZero() {
		return seen.stopped.UTC()
	}
	if seen != nil && seen.serving { // its leader's node has died
		if node := pt.nodes.last(seen.node); node != nil {
			return node.at.UTC()
		}
	}
	var since time.Time // it was before this leadership, so the event log must tell
	for _, m := range p.Members {
		if e := pt.state.events.last[aspect{fmt.Sprint(m.Node), nodeDown}]; e.Action == nodeDown && e.Time.After(since) {
			since = e.Time
		}
	}
	return since
}

// leaderReport returns what the serving leader of p has reported, or nil.
func (pt *partitionTracker) leaderReport(p *partition) *metaapi.ReplicaReport {
	if pt.ledBy(p) == 0 {
		return nil
	}
	if m := p.member(pt.last(p.ID).leader); m != nil {
		return pt.nodes.report(p.ID, m)
	}
	return nil
}

// serves reports whether every partition of the table has a serving leader.
func (pt *partitionTracker) serves(t *metaapi.Table) bool {
	for _, p := range pt.state.partitionsOf(t) {
		if pt.ledBy(pt.standIn(p)) == 0 {
			return false
		}
	}
	return true
}

// servingLeader is the member that leads p and serves, or 0. It is also 0 until the leader's
// configuration is stored, because steps would be decided from an old one.
func (pt *partitionTracker) servingLeader(p *partition) uint64 {
	seen := pt.seen[p.ID]
	if pt.ledBy(p) == 0 || seen.confIndex != p.ConfIndex || seen.epoch != p.Epoch {
		return 0
	}
	return seen.leader
}

// lagging reports whether a member is not caught up, according to its leader or, for a learner, to
// its own report r.
func (pt *partitionTracker) lagging(p *partition, m *member, r *metaapi.ReplicaReport) bool {
	if seen := pt.seen[p.ID]; seen != nil && slices.Contains(seen.lagging, m.Number) {
		return true
	}
	return m.Learner && (r == nil || r.Applied < p.ConfIndex)
}

// adopt copies a newer reported configuration into p, and reports whether there was one.
func (pt *partitionTracker) adopt(p *partition) bool {
	seen := pt.seen[p.ID]
	if seen == nil || seen.epoch < p.Epoch || seen.epoch == p.Epoch && seen.confIndex <= p.ConfIndex {
		return false
	}
	members := make([]member, 0, len(seen.members))
	for _, m := range seen.members {
		if old := p.member(m.Number); old != nil && old.Learner && !m.Learner && p.Operator != nil && pt.nodes.keepsCopies(m.Node) {
			seen.verified = verification{member: *old, began: pt.opts.Now(), replaces: p.Operator.Remove}
		}
		members = append(members, pt.state.adoptMember(p, m))
	}
	if p.Joining != nil && slices.ContainsFunc(members, func(m member) bool { return m.Number == p.Joining.Number }) {
		p.Joining = nil
	}
	pt.noteLeaving(p, members)
	p.noteVacated(members, int(pt.state.tables[p.ID.Table].ReplicaCount))
	p.Members = members
	p.ConfIndex = seen.confIndex
	p.Epoch = seen.epoch
	p.dropInitial()
	return true
}

// confirm marks the members whose nodes report their replicas.
func (pt *partitionTracker) confirm(p *partition) (changed bool) {
	for _, m := range p.all() {
		if !m.Confirmed && !pt.state.lost(m) && pt.nodes.report(p.ID, m) != nil {
			m.Confirmed, changed = true, true
		}
	}
	if changed {
		p.dropInitial()
	}
	return changed
}

// settled reports whether a partition that a reconcile has left unchanged can leave the agenda.
func (pt *partitionTracker) settled(p *partition) bool {
	return !p.underWay() && !pt.hasDamagedMember(p) && !slices.ContainsFunc(p.Members, func(m member) bool {
		_, missing := pt.missing[keys.ReplicaID{Partition: p.ID, Member: m.Number}]
		return missing
	})
}

// noticeLost marks as lost the confirmed replicas that their nodes' heartbeats have omitted for
// LostAfter.
func (pt *partitionTracker) noticeLost(now time.Time, p *partition) (changed bool) {
	for _, m := range p.all() {
		seen := pt.nodes.last(m.Node)
		if !m.Confirmed || pt.state.lost(m) || seen == nil || !seen.heard || p.Sources != nil {
			continue
		}
		rid := keys.ReplicaID{Partition: p.ID, Member: m.Number}
		if seen.reports[rid] != nil {
			delete(pt.missing, rid)
			continue
		}
		since, ok := pt.missing[rid]
		switch {
		case !ok:
			pt.missing[rid] = now
		case now.Sub(since) >= pt.opts.LostAfter:
			pt.log.Warn("replica lost: its node no longer reports it", "replica", rid.String(), "node", m.Node)
			delete(pt.missing, rid)
			m.Lost, changed = true, true
		}
	}
	return changed
}
