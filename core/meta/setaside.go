package meta

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/health"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// losses is the part of a partition's row that says what it has lost, and where that may still be.
// Its lists are replaced, never changed.
type losses struct {
	// Abandoned are the members that forced recoveries have discarded unread.
	Abandoned []abandoned `json:"abandoned,omitempty"`
	// Merged is the member that the last salvage has made. It has read the members MergedFrom, up to MergedTo.
	Merged     uint64           `json:"merged,omitempty"`
	MergedFrom []uint64         `json:"merged_from,omitempty"`
	MergedTo   salvage.Position `json:"merged_to,omitzero"`
	// Aside are the replicas that only an operator deletes.
	Aside []setAside `json:"aside,omitempty"`
	// Holes are the keys that salvages could read nowhere, until an operator has seen to them.
	Holes *holes `json:"holes,omitempty"`
}

type abandoned struct {
	Member uint64           `json:"member"`
	Kept   salvage.Position `json:"kept"` // end of the log that was recovered; zero if older rows were lost too
}

type setAside struct {
	Member    uint64       `json:"member"`
	Node      keys.NodeID  `json:"node"`
	Code      errcode.Code `json:"code"`
	Discarded bool         `json:"discarded,omitempty"`
	Child     int32        `json:"child,omitempty"` // the partition index of an orphan
}

type holes struct {
	Member     uint64         `json:"member"`     // that the salvage has made
	Partitions int32          `json:"partitions"` // the count under which the partition had those keys
	Ranges     salvage.Ranges `json:"ranges"`
	// Merges has the sources of each salvage that has left holes.
	Merges [][]salvage.Source `json:"merges,omitempty"`
}

// maxLosses bounds Abandoned, MergedFrom and the discarded part of Aside. Timelines still tell an older replica.
const maxLosses = 32

// gaveUp reports whether a replica that is no member belongs to a group that a forced recovery has replaced. The
// epoch alone cannot tell, because another control plane may have recovered that group too.
func (p *partition) gaveUp(r *metaapi.ReplicaReport) bool {
	return r.Epoch < p.Epoch || slices.ContainsFunc(p.Abandoned, func(a abandoned) bool {
		return a.Member == r.Member || slices.ContainsFunc(r.Members, func(m metaapi.Member) bool { return m.Number == a.Member })
	})
}

// abandonedAt reports whether a replica may have entries that its partition has given up, as in a forced recovery.
func (p *partition) abandonedAt(r *metaapi.ReplicaReport) (kept salvage.Position, may bool) {
	i := slices.IndexFunc(p.Abandoned, func(a abandoned) bool { return a.Member == r.Member })
	switch a := p.asideOf(0, r.Member); {
	case a.Code == errcode.Ahead && !a.Discarded && r.Condition.Code == errcode.Damaged && p.member(r.Member) == nil:
		return kept, true // without the replica's directory, its node could not record that it is set aside
	case i >= 0:
		kept = p.Abandoned[i].Kept
	case r.Member < p.Merged && !p.merged(r.Member) && !isEmpty(r):
		kept = p.MergedTo
	default:
		return kept, false
	}
	unsure := r.Condition.LogUnsure && r.Condition.Code == errcode.Damaged
	return kept, committed(r) > kept.Index || unsure || kept.Before(salvage.Position{Index: r.LastIndex, Term: r.LastTerm})
}

// merged reports whether a salvage has read a replica. Its timelines then prove nothing, because a merge may
// lose the newest ones.
func (l *losses) merged(member uint64) bool { return slices.Contains(l.MergedFrom, member) }

// noteMerged records a finished salvage.
func (l *losses) noteMerged(into uint64, sources []salvage.Source) {
	list := slices.Clone(l.MergedFrom)
	for _, s := range sources {
		if s.Parent == nil && !l.merged(s.Member) {
			list = append(list, s.Member)
		}
	}
	l.Merged, l.MergedFrom = into, list[max(0, len(list)-maxLosses):]
}

// abandonForked records that a plan keeps only the shared entries of other histories.
func (l *losses) abandonForked(plan recoveryPlan) {
	for _, c := range plan.forked {
		kept := salvage.Position{Index: trailOf(c.ReplicaReport).Shared(trailOf(plan.best.ReplicaReport)), Term: plan.best.LastTerm}
		l.Abandoned = slices.Clone(l.Abandoned)
		if i := slices.IndexFunc(l.Abandoned, func(a abandoned) bool { return a.Member == c.Member }); i >= 0 {
			l.Abandoned[i].Kept.Index = min(l.Abandoned[i].Kept.Index, kept.Index)
		} else {
			l.Abandoned = append(l.Abandoned, abandoned{c.Member, kept})
		}
	}
}

func (l *losses) discarded(member uint64) bool { return l.asideOf(0, member).Discarded }

// asideOf returns the record of a replica, zero if there is none.
func (l *losses) asideOf(child int32, member uint64) setAside {
	for _, a := range l.Aside {
		if a.Child == child && a.Member == member {
			return a
		}
	}
	return setAside{}
}

// noteAside records the replicas that have been set aside since, and reports whether there are any.
func (tx *tx) noteAside(p *partition) (changed bool) {
	pt := tx.l.parts
	for _, c := range pt.copiesOf(p) {
		code := c.Condition.Code
		if !c.member && !pt.nodes.keepsCopies(c.node) { // its release can only hold the replica
			order, _ := pt.judgeLeftover(p, c.ReplicaReport, pt.leftovers[p.ID][c.Member])
			code = order.Aside
		}
		if code.SetsAside() && p.asideOf(0, c.Member).Member == 0 {
			tx.addAside(p, setAside{Member: c.Member, Node: c.node, Code: code})
			changed = true
		}
	}
	return changed
}

func (tx *tx) addAside(p *partition, a setAside) {
	if p.Aside = slices.Clone(p.Aside); len(p.Aside) >= maxLosses {
		p.Aside = slices.DeleteFunc(p.Aside, func(a setAside) bool { return a.Discarded })
	}
	p.Aside = append(p.Aside, a)
	tx.partitionEvent(p.ID, "set-aside", "has a replica set aside: %s", admin.SetAside{Node: uint32(a.Node), Code: a.Code, Child: a.Child}.Reason())
}

func (tx *tx) partitionEvent(id keys.PartitionID, action, format string, args ...any) {
	table := tx.state().tables[id.Table].Name
	tx.event("table", table, action, []string{table}, "partition %d of table %s "+format, append([]any{id.Index, table}, args...)...)
}

// asidePercent is the share of a node's disks that replicas may fill which are set aside. Beyond it they
// still stay, but the node gets no new ones.
const asidePercent = 25

func (pt *partitionTracker) overAsideBudget(id keys.NodeID) bool {
	seen := pt.nodes.last(id)
	if seen == nil {
		return false
	}
	var used, capacity uint64
	for partition, all := range pt.leftovers {
		for number := range all {
			if r := seen.reports[keys.ReplicaID{Partition: partition, Member: number}]; r != nil && r.Condition.Code.SetsAside() {
				used += r.SizeBytes
			}
		}
	}
	for _, d := range seen.hb.Disks {
		capacity += d.CapacityBytes
	}
	return capacity > 0 && used*100 > capacity*asidePercent
}

// absentDirs is salvage.Report.AbsentDirs, and empty for a removed node.
func (lv *liveness) absentDirs(id keys.NodeID) []string {
	if n := lv.state.nodes[id]; n == nil || n.Removed || !lv.keepsCopies(id) {
		return nil
	}
	return lv.last(id).hb.Copies.AbsentDirs
}

// asideIsGone is false while the replica's disk may only be unmounted.
func (pt *partitionTracker) asideIsGone(id keys.PartitionID, a setAside) bool {
	return pt.lacksAside(id, a) && len(pt.nodes.absentDirs(a.Node)) == 0
}

// lacksAside is false for a silent node. The record stays in any case, because the disk may return.
func (pt *partitionTracker) lacksAside(id keys.PartitionID, a setAside) bool {
	if n := pt.state.nodes[a.Node]; n == nil || n.Removed {
		return true
	}
	id.Index = cmp.Or(a.Child, id.Index)
	if !pt.nodes.fresh(a.Node) {
		return false
	}
	r := pt.nodes.last(a.Node).reports[keys.ReplicaID{Partition: id, Member: a.Member}]
	return r == nil || r.Condition.Retired && r.Applied == 0 && r.SizeBytes == 0 // only its log is left
}

// onlyCopiesOn is health.OnlyCopies. It includes dropped tables, which can be recalled.
func (l *leading) onlyCopiesOn(n *node) []string {
	var all []admin.Partition
	for _, p := range l.state.sortedPartitions() {
		all = append(all, l.apiPartition(l.state.tables[p.ID.Table], p).Partition)
	}
	return health.OnlyCopies(l.apiNode(n, 0, 0).Node, all, l.unknownTables())
}

// describeLosses completes the status of a partition.
func (pt *partitionTracker) describeLosses(t *metaapi.Table, p *partition, out *admin.Partition) {
	for _, a := range p.Aside {
		if !a.Discarded {
			out.Aside = append(out.Aside, admin.SetAside{
				Node: uint32(a.Node), Addr: pt.state.address(a.Node).String(), Member: a.Member, Code: a.Code, OverBudget: pt.overAsideBudget(a.Node),
				Gone: pt.lacksAside(p.ID, a), Child: a.Child,
			})
		}
	}
	if p.Holes != nil {
		out.LostRanges = len(p.Holes.Ranges)
	}
	out.Recovering = p.Recover != 0
	if pt.hasNoQuorum(p) {
		out.Recovery = new(pt.recovery(t, p))
	}
	for _, c := range pt.copiesOf(p) {
		if !c.member && (!c.Condition.Code.SetsAside() || p.discarded(c.Member)) && !isEmpty(c.ReplicaReport) {
			out.Retired = append(out.Retired, uint32(c.node))
		}
		if pt.mayBeSetAside(p, c) {
			out.Uncompared = append(out.Uncompared, uint32(c.node))
		}
	}
}

// mayBeSetAside covers the seconds from a node's return until noteAside has recorded its replica.
func (pt *partitionTracker) mayBeSetAside(p *partition, c replicaCopy) bool {
	leader := pt.leaderReport(p)
	if leader != nil && leader.Member == c.Member || p.asideOf(0, c.Member).Member != 0 {
		return false
	}
	if leader == nil { // a given-up replica cannot be compared until the partition serves again
		return !c.member && p.gaveUp(c.ReplicaReport) && !isEmpty(c.ReplicaReport) && c.Condition.Code != errcode.Superseded
	}
	if !c.member {
		_, wanted := pt.judgeLeftover(p, c.ReplicaReport, pt.leftovers[p.ID][c.Member])
		return wanted
	}
	if c.Quarantined == "" && c.Leader != 0 { // its report may be newer than the leader's
		return len(c.History) > 0 && (forks(c.ReplicaReport, leader) || mayFork(c.ReplicaReport, leader))
	}
	_, ahead := outruns(c.ReplicaReport, leader)
	return ahead || c.Condition.Code.SetsAside() || c.Quarantined == "" && c.Applied < c.LastIndex // it has yet to replay its log
}

func apiLostRanges(l *leading, _ *http.Request) (admin.PartitionList[admin.LostRanges], outcome) {
	list := []admin.LostRanges{}
	for _, p := range l.state.sortedPartitions() {
		if h := p.Holes; h != nil {
			list = append(list, admin.LostRanges{
				Table: l.state.tables[p.ID.Table].Name, TableID: p.ID.Table, Index: p.ID.Index, Partitions: h.Partitions, Ranges: h.Ranges,
				Merges: l.state.describeMerges(h),
			})
		}
	}
	return admin.PartitionList[admin.LostRanges]{Partitions: list}, done
}

func (s *state) describeMerges(h *holes) [][]admin.MergedReplica {
	list := make([][]admin.MergedReplica, len(h.Merges))
	for i, sources := range h.Merges {
		for _, c := range sources {
			if c.Parent == nil { // a parent's replicas are not kept
				list[i] = append(list[i], admin.MergedReplica{Node: uint32(c.Node), Addr: s.address(c.Node).String(), Member: c.Member, Epoch: c.Epoch})
			}
		}
	}
	return list
}

func (s *Service) apiDiscardAside(r *http.Request, q admin.DiscardAside) (none, outcome) {
	id, err := keys.ParsePartitionID(r.PathValue("partition"))
	if err != nil {
		return nil, badRequest(err)
	}
	return transact(s, r, func(tx *tx) (none, outcome) { return nil, tx.discardAside(id, q.Members) })
}

// discardAside lets the replicas that are set aside go like any leftover, and forgets the holes.
func (tx *tx) discardAside(id keys.PartitionID, confirmed []uint64) outcome {
	old := tx.state().partitions[id]
	if old == nil && tx.discardUnknown(id.Table) {
		return done
	}
	if old == nil {
		return failed(wire.ErrObjectNotFound, "there is no partition %s", id)
	}
	if tx.l.parts.ledBy(old) == 0 || old.Recover != 0 {
		return failed(wire.ErrInvalidState, "partition %s does not serve, and its recovery may need these replicas: see pegasus cluster health", id)
	}
	p := old.clone()
	p.Aside, p.Holes = slices.Clone(p.Aside), nil
	named := map[uint64]int{} // orphans may share a number
	for _, number := range confirmed {
		named[number]++
	}
	for i, a := range p.Aside {
		if a.Discarded {
			continue
		}
		named[a.Member]--
		if named[a.Member] < 0 {
			return failed(wire.ErrInvalidState, "node %d has set a replica of partition %s aside since: save its rows too, and repeat the command", a.Node, id)
		}
		p.Aside[i].Discarded = true
	}
	tx.putPartition(p)
	tx.partitionEvent(id, "discarded", "gives up the replicas that were set aside")
	return done
}
