package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// apiRecoveries lists the partitions that have lost their quorum.
func apiRecoveries(l *leading, r *http.Request) (admin.PartitionList[admin.Recovery], outcome) {
	name := r.FormValue("table")
	if name != "" {
		if _, out := l.state.tableNamed(name); !out.ok() {
			return admin.PartitionList[admin.Recovery]{}, out
		}
	}
	list := []admin.Recovery{}
	for _, p := range l.state.sortedPartitions() {
		t := l.state.tables[p.ID.Table]
		if (name == "" || t.Name == name) && l.parts.hasNoQuorum(p) {
			list = append(list, l.parts.recovery(t, p))
		}
	}
	return admin.PartitionList[admin.Recovery]{Partitions: list}, done
}

// troubleOf returns why a member cannot take part in its group now, or "".
func (lv *liveness) troubleOf(p *partition, m *member) string {
	r := lv.report(p.ID, m)
	switch {
	case lv.state.lost(m):
		return "its disk was lost or rolled back"
	case !lv.alive(m.Node):
		return "node silent for " + lv.silence(lv.seen[m.Node])
	case r == nil:
		return "its node does not have it"
	case r.Quarantined != "":
		return "damaged"
	}
	return ""
}

// hasNoQuorum reports whether p has no serving leader and its healthy voters cannot elect one. It
// is false during a forced recovery that can go on.
func (pt *partitionTracker) hasNoQuorum(p *partition) bool {
	if pt.ledBy(p) != 0 {
		return false
	}
	if p.Recover != 0 {
		return pt.recoveryStuck(p)
	}
	voters := 0
	well := 0
	candidate := false
	for i := range p.Members {
		if m := &p.Members[i]; !m.Learner {
			voters++
			if pt.nodes.troubleOf(p, m) == "" {
				well, candidate = well+1, candidate || pt.canLead(p, m)
			}
		}
	}
	return well < voters/2+1 || well < voters && !candidate
}

// canLead reports whether a healthy voter has a state, or can get one without a leader. The empty replica
// of a split's child only votes.
func (pt *partitionTracker) canLead(p *partition, m *member) bool {
	parent := pt.state.parentOf(p)
	if parent == nil || !isEmpty(pt.nodes.report(p.ID, m)) {
		return true
	}
	local := on(parent, m.Node)
	if !p.Unborn || local == nil || pt.nodes.troubleOf(parent, local) != "" {
		return false
	}
	split := pt.nodes.report(parent.ID, local).Split
	return split.Count <= p.ID.Index || split.HoldsChild
}

// recoveryStuck reports whether a forced recovery has lost a replica that it needs.
func (pt *partitionTracker) recoveryStuck(p *partition) bool {
	m := p.member(p.Recover)
	if m == nil {
		return false
	}
	r := pt.nodes.report(p.ID, m)
	return pt.state.lost(m) || !pt.nodes.alive(m.Node) || r != nil && r.Condition.Code == errcode.Damaged ||
		slices.ContainsFunc(p.Sources, func(s salvage.Source) bool {
			seen := pt.nodes.last(s.Node)
			return !pt.nodes.alive(s.Node) || seen.heard && seen.reports[s.Of(p.ID)] == nil
		})
}

// planRecovery adds what the other half of a running split contributes to a plan.
func (pt *partitionTracker) planRecovery(p *partition) recoveryPlan {
	t, plan := pt.state.tables[p.ID.Table], planRecovery(p, pt.copiesOf(p), pt.state.repairsDamage())
	switch {
	case t.Split == nil || !pt.state.repairsDamage() || plan.lossless || plan.sources != nil:
	case plan.best.ReplicaReport == nil:
		if copies := pt.parentCopies(p); slices.ContainsFunc(copies, p.mayBeIn) && pt.parentHasDivided(p) {
			from := mostAdvanced(copies)
			plan.best = replicaCopy{node: from.node, ReplicaReport: &metaapi.ReplicaReport{Partition: p.ID, Member: p.NextMember, SizeBytes: from.SizeBytes}}
			plan.fromParent = true
		}
	case t.Dividing() && p.ID.Index < t.Split.From && plan.best.Split.Count <= t.Split.From && pt.provenCount(p) > t.Split.From:
		plan.sources = plan.mergeable() // as it is, it would accept the keys of its child
	}
	return plan
}

// mayBeIn reports whether a replica of the parent of p may not have purged the rows of p.
func (p *partition) mayBeIn(parent replicaCopy) bool {
	return parent.Split.Foreign || parent.Split.Count <= p.ID.Index
}

// parentHasDivided reports whether the parent of a child serves, and no longer changes the child's rows.
func (pt *partitionTracker) parentHasDivided(child *partition) bool {
	r := pt.leaderReport(pt.state.parentOf(child))
	return r != nil && r.Split.Count > child.ID.Index
}

// awaited names a live node whose report could still change the plan, 0 if there is none.
func (pt *partitionTracker) awaited(p *partition) keys.NodeID {
	for _, id := range pt.state.nodeIDs() {
		if seen := pt.nodes.last(id); pt.nodes.alive(id) && (!seen.heard || seen.hb.StartUnixMS != pt.state.nodes[id].StartUnixMS) {
			return id
		}
	}
	for _, c := range pt.copiesOf(p) {
		campaigns := c.member && c.Quarantined == "" && c.Role != metaapi.RoleLearner && !isEmpty(c.ReplicaReport)
		if campaigns && c.Leader != 0 && c.LastIndex == 0 { // until its election timeout
			return c.node
		}
	}
	return 0
}

func (pt *partitionTracker) recovery(t *metaapi.Table, p *partition) admin.Recovery {
	out := admin.Recovery{Partition: p.ID.String(), Table: t.Name, Index: p.ID.Index, Lost: []admin.Gone{}}
	plan := pt.planRecovery(p)
	switch best, awaited := plan.best, pt.awaited(p); {
	case awaited != 0:
		out.Why = fmt.Sprintf("node %d has yet to report on its replicas: repeat in some seconds", awaited)
		out.Pending = true
		plan = recoveryPlan{}
	case best.ReplicaReport == nil && !pt.state.repairsDamage() && len(pt.copiesOf(p)) > 0:
		out.Why = "no reachable node has a usable replica, and merging damaged ones needs cluster version 4: see pegasus cluster upgrade status"
	case best.ReplicaReport == nil && slices.ContainsFunc(pt.parentCopies(p), p.mayBeIn):
		out.Why = fmt.Sprintf("only its parent %s may have its rows: repeat once that serves and has split", pt.state.parentOf(p).ID)
	case best.ReplicaReport == nil:
		out.Why = "no reachable node has a usable replica"
	default:
		out.Node = uint32(best.node)
		out.Member = best.Member
		out.OnHold = best.lost
		out.Lossless = plan.lossless
		out.LastIndex = best.LastIndex
		if best.NewestMicros != 0 {
			out.Newest = time.UnixMicro(int64(best.NewestMicros)).UTC()
		}
		if seen := pt.seen[p.ID]; seen != nil && seen.applied > best.LastIndex {
			out.MissingEntries = seen.applied - best.LastIndex
		}
	}
	for _, c := range plan.sources {
		out.Merged = append(out.Merged, uint32(c.node))
		if lacksFiles(c.ReplicaReport) {
			out.FilesMissing = append(out.FilesMissing, uint32(c.node))
		}
		if newest := time.UnixMicro(int64(c.NewestMicros)).UTC(); c.NewestMicros != 0 && c.Epoch >= plan.best.Epoch && newest.After(out.Newest) {
			out.Newest = newest // a damaged log goes on after the entry that it reports
		}
	}
	if plan.fromParent {
		for _, c := range pt.parentCopies(p) {
			out.Merged = append(out.Merged, uint32(c.node))
		}
	}
	for _, c := range plan.forked {
		if own := trailOf(c.ReplicaReport); c.member && out.Member != 0 {
			if shared := own.Shared(trailOf(plan.best.ReplicaReport)); shared > 0 {
				out.MissingEntries = max(out.MissingEntries, own.Index-shared)
			}
		}
	}
	out.LogsDamaged = plan.logsDamaged(p)
	for _, m := range p.all() {
		if !plan.uses(m.Number) {
			out.Lost = append(out.Lost, admin.Gone{Node: uint32(m.Node), Member: m.Number, Why: cmp.Or(pt.nodes.troubleOf(p, m), "discarded")})
		}
	}
	return out
}

// lacksFiles reports whether a node has only the log of a replica.
func lacksFiles(r *metaapi.ReplicaReport) bool {
	return r.Condition.Code == errcode.Damaged && isEmpty(r)
}

func (s *Service) apiRecover(r *http.Request, q admin.Recover) (none, outcome) {
	if len(q.Partitions) > maxRows {
		return nil, failed(wire.ErrInvalidParameters, "cannot recover %d partitions in one request: the limit is %d", len(q.Partitions), maxRows)
	}
	ids := make([]keys.PartitionID, len(q.Partitions))
	for i, p := range q.Partitions {
		var err error
		if ids[i], err = keys.ParsePartitionID(p.Partition); err != nil {
			return nil, badRequest(err)
		}
	}
	return transact(s, r, func(tx *tx) (none, outcome) {
		for i, id := range ids { // all or none
			if out := tx.l.parts.mayRecover(id, q.Partitions[i].Member); !out.ok() {
				return nil, out
			}
		}
		var lossy []keys.PartitionID
		for _, id := range ids {
			p := tx.state().partitions[id].clone()
			tx.recover(p, tx.l.parts.planRecovery(p))
			if !p.Lossless {
				lossy = append(lossy, id)
			}
			tx.putPartition(p)
		}
		tx.links().StopFeeds(lossy)
		return nil, done
	})
}

func (pt *partitionTracker) mayRecover(id keys.PartitionID, number uint64) outcome {
	p := pt.state.partitions[id]
	switch {
	case p == nil:
		return failed(wire.ErrObjectNotFound, "there is no partition %s", id)
	case !pt.hasNoQuorum(p):
		return failed(wire.ErrInvalidState, "partition %s has not lost its quorum, or is being recovered: nothing was done", id)
	}
	if best := pt.recovery(pt.state.tables[id.Table], p).Member; best == 0 || best != number {
		return failed(wire.ErrInvalidState, "member %d is no longer the best replica of partition %s: nothing was done; review the plan again", number, id)
	}
	return done
}

// repair restarts a partition from its intact replica, if the others have stopped for damage and that
// provably loses nothing. It changes p, and reports whether it did.
func (tx *tx) repair(p *partition) bool {
	pt := tx.l.parts
	if p.Recover != 0 || !pt.hasNoQuorum(p) || !pt.hasDamagedMember(p) || pt.nodes.level() < Steady || pt.awaited(p) != 0 {
		return false
	}
	for _, m := range p.all() { // a member that is cut off may still run
		if !pt.state.lost(m) && !pt.nodes.fresh(m.Node) {
			return false
		}
	}
	plan := pt.planRecovery(p)
	if plan.lossless {
		tx.recover(p, plan)
	}
	return plan.lossless
}

func (pt *partitionTracker) hasDamagedMember(p *partition) bool {
	return slices.ContainsFunc(pt.copiesOf(p), func(c replicaCopy) bool { return c.member && c.Condition.Code == errcode.Damaged })
}

// recover changes p for a forced recovery, which leaves it one member.
func (tx *tx) recover(p *partition, plan recoveryPlan) {
	l, m := tx.l, member{Member: metaapi.Member{Number: plan.best.Member, Node: plan.best.node}, Confirmed: true}
	p.abandon(plan)
	p.abandonForked(plan)
	p.Lossless, p.Sources = plan.lossless, p.sourcesOf(plan)
	switch {
	case plan.sources != nil || plan.fromParent:
		m.Number, m.Node = p.NextMember, l.nodes.placeSalvage(plan)
		p.NextMember++
		p.MergedTo = plan.best.end()
		for _, c := range l.parts.parentCopies(p) {
			p.Sources = append(p.Sources, salvage.Source{Node: c.node, Member: c.Member, Parent: new(c.Partition)})
		}
		tx.partitionEvent(p.ID, "recovered", "is rebuilt on node %d from the readable parts of %s", m.Node, units.Plural(len(p.Sources), "replica"))
	case plan.lossless:
		tx.partitionEvent(p.ID, "repaired", "was restarted from its intact replica on node %d, which has every acknowledged write", m.Node)
	default:
		tx.partitionEvent(p.ID, "recovered", "was recovered by force, from node %d", m.Node)
	}
	m.Generation = tx.state().generation(m.Node)
	l.parts.noteLeaving(p, []member{m})
	p.setOperator(nil, tx.now)
	p.Members = []member{m}
	p.ConfIndex = 0
	p.Initial = nil
	p.Recover = m.Number
	p.Epoch = max(p.Epoch, l.nodes.epochOf(p.ID)) + 1
	l.parts.forget(p.ID)
	l.log.Warn("recovering a partition", "partition", p.ID.String(), "member", m.Number, "node", m.Node, "epoch", p.Epoch, "may_lose_writes", !plan.lossless)
}

// abandon records the replicas whose newest entries a plan may lose.
func (p *partition) abandon(plan recoveryPlan) {
	list := slices.DeleteFunc(slices.Clone(p.Abandoned), func(a abandoned) bool { return plan.uses(a.Member) })
	for i := range list {
		if !plan.lossless && plan.best.end().Before(list[i].Kept) {
			list[i].Kept = salvage.Position{Index: min(list[i].Kept.Index, plan.best.LastIndex), Term: plan.best.LastTerm}
		}
	}
	add := func(member uint64) {
		if !plan.lossless && !plan.uses(member) {
			list = append(list, abandoned{member, plan.best.end()})
		}
	}
	for _, m := range p.all() {
		add(m.Number)
	}
	for _, s := range p.Sources {
		if s.Parent == nil {
			add(s.Member)
		}
	}
	p.Abandoned = list[max(0, len(list)-maxLosses):]
}

// sourcesOf adds the epochs, which a replica that does not open may not know.
func (p *partition) sourcesOf(plan recoveryPlan) (list []salvage.Source) {
	for _, c := range plan.sources {
		s := salvage.Source{Node: c.node, Member: c.Member, Epoch: c.Epoch}
		if i := slices.IndexFunc(p.Sources, func(s salvage.Source) bool { return s.Of(p.ID) == c.ID() }); i >= 0 {
			s = p.Sources[i]
		} else if c.member {
			s.Epoch = p.Epoch
		}
		list = append(list, s)
	}
	return list
}

// parentCopies returns the replicas of a partition's parent during their split. One that has stopped
// before the split has given its rows to no child.
func (pt *partitionTracker) parentCopies(child *partition) []replicaCopy {
	split := pt.state.tables[child.ID.Table].Split
	if split == nil || child.ID.Index < split.From {
		return nil
	}
	parent := pt.state.partitions[keys.PartitionID{Table: child.ID.Table, Index: child.ID.Index - split.From}]
	return only(pt.planRecovery(parent).mergeable(), func(c replicaCopy) bool { return !isEmpty(c.ReplicaReport) })
}

// placeSalvage prefers the node of the best copy, which is then read locally.
func (lv *liveness) placeSalvage(plan recoveryPlan) keys.NodeID {
	need := 2 * slices.MaxFunc(append([]replicaCopy{plan.best}, plan.sources...), func(a, b replicaCopy) int { return cmp.Compare(a.SizeBytes, b.SizeBytes) }).SizeBytes
	room := func(id keys.NodeID) (most uint64) {
		if !lv.fresh(id) || lv.seen[id].hb.Impaired != "" && !lv.seen[id].hb.Slow {
			return 0
		}
		for _, d := range lv.seen[id].hb.Disks {
			if !d.NoReplicas {
				most = max(most, d.AvailableBytes)
			}
		}
		return min(most, need)
	}
	return slices.MaxFunc(append([]keys.NodeID{plan.best.node}, lv.state.nodeIDs()...), func(a, b keys.NodeID) int { return cmp.Compare(room(a), room(b)) })
}

// orderRecovery adds the order for a forced recovery on a node.
func (pt *partitionTracker) orderRecovery(id keys.NodeID, p *partition, reply *metaapi.HeartbeatReply) {
	switch m := p.member(p.Recover); {
	case p.Recover == 0 || m == nil || m.Node != id || pt.state.lost(m):
	case p.Sources == nil:
		reply.Recover = append(reply.Recover, metaapi.RecoverReplica{Partition: p.ID, Member: p.Recover, Epoch: p.Epoch, Lossless: p.Lossless})
	default:
		order := salvage.Rebuild{Replica: keys.ReplicaID{Partition: p.ID, Member: p.Recover}, Epoch: p.Epoch, Sources: p.Sources, Count: pt.provenCount(p)}
		order.Table, _ = json.Marshal(pt.state.tables[p.ID.Table]) // it was decoded from JSON
		for _, c := range append(pt.copiesOf(p), pt.parentCopies(p)...) {
			order.SizeBytes = max(order.SizeBytes, c.SizeBytes)
		}
		reply.Copies.Rebuild = append(reply.Copies.Rebuild, order)
	}
}

// provenCount is salvage.Rebuild.Count. A child with a state proves that its parent has divided.
func (pt *partitionTracker) provenCount(p *partition) int32 {
	hasState := func(c replicaCopy) bool { return !c.apart && max(c.Applied, c.LastIndex) > 0 }
	t := pt.state.tables[p.ID.Table]
	count := t.PartitionCount
	for count > t.OriginalCount() && p.ID.Index < count/2 {
		if child := pt.state.childOf(p, count/2); child != nil && slices.ContainsFunc(pt.copiesOf(child), hasState) {
			break
		}
		count /= 2
	}
	return count
}

// recovered clears p.Recover once the node reports the new epoch, and reports whether it did.
func (tx *tx) recovered(p *partition) bool {
	if p.Recover == 0 {
		return false
	}
	if m := p.member(p.Recover); m != nil {
		r := tx.l.nodes.report(p.ID, m)
		if r == nil || r.Epoch < p.Epoch {
			return false
		}
		if p.Sources != nil {
			tx.noteSalvaged(p, r)
		}
	}
	tx.l.log.Warn("a partition was recovered", "partition", p.ID.String(), "epoch", p.Epoch)
	p.Recover = 0
	p.Lossless = false
	p.Sources = nil
	return true
}

func (tx *tx) noteSalvaged(p *partition, r *metaapi.ReplicaReport) {
	found := holes{r.Member, cmp.Or(r.Split.Count, tx.state().tables[p.ID.Table].OriginalCount()), r.Condition.Holes, [][]salvage.Source{p.Sources}}
	p.noteMerged(r.Member, p.Sources)
	if len(found.Ranges) == 0 {
		tx.partitionEvent(p.ID, "salvaged", "was rebuilt with every key, up to the last write that the merged replicas still had")
		return
	}
	tx.partitionEvent(p.ID, "salvaged", "was rebuilt, but rows may be LOST in %s", units.Plural(len(found.Ranges), "key range"))
	if old := p.Holes; old != nil {
		found.Partitions, found.Ranges = old.Partitions, salvage.Union(slices.Concat(old.Ranges, found.Ranges)...).Bounded()
		found.Merges = slices.Concat(old.Merges, found.Merges)
	}
	p.Holes, p.Abandoned = &found, slices.Clone(p.Abandoned)
	for _, s := range p.Sources {
		left := tx.l.nodes.report(p.ID, &member{Member: metaapi.Member{Number: s.Member, Node: s.Node}})
		if s.Parent == nil && left != nil && lacksFiles(left) { // its disk may return
			p.Abandoned = append(p.Abandoned, abandoned{Member: s.Member})
		}
	}
	for i := range p.Abandoned { // they were not read, so they may have those keys
		p.Abandoned[i].Kept = salvage.Position{}
	}
}
