package meta

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// reply records a heartbeat and builds its reply.
func (l *leading) reply(now time.Time, hb *metaapi.Heartbeat, v verdict) *metaapi.HeartbeatReply {
	if now.Sub(time.UnixMilli(hb.StartUnixMS)) > links.YoungProcess { // this is no restart of the whole cluster
		l.links.LiftStartupFence("")
	}
	reply := &metaapi.HeartbeatReply{ClusterUUID: l.state.cluster.UUID, ClusterID: l.state.cluster.ID, TablesVersion: l.tables}
	if v.refused != "" {
		reply.Refused, reply.RefusedForNow = v.refused, v.forNow
		l.warn(now, "refused "+v.refused, "node refused", "node", hb.Node, "addr", hb.ClientAddr, "reason", v.refused)
		return reply
	}
	if !v.overtaken {
		l.dirty = l.dirty || l.nodes.isNews(hb)
		l.parts.absorbNode(hb.Node, l.nodes.absorb(now, hb))
		reply.Taken = hb.Number
		l.notePastRefusals(now, hb.Refusals)
	}
	reply.ClusterVersion, reply.DiskMove = l.state.version.Finalized, l.balancer.pacer.diskMoveOf(hb.Node)
	reply.Nodes, reply.Metas = l.state.addressBook(), l.opts.memberAddrs()
	if hb.TablesVersion != l.tables { // not "<": the versions of different leaders have no order
		l.tellTables(hb, reply)
	}
	reply.Roles, reply.Goals = l.links.Leases.Remaining(now), l.links.Monitor.Goals()
	reply.Shares = l.nodes.shares(hb)
	l.era = cmp.Or(max(l.era, hb.Era), uint64(now.UnixMicro()))
	reply.Era = l.era
	l.order(hb.Node, v.overtaken, reply)
	barred := len(reply.Hold) > 0 && !hb.CanHold
	l.nodes.bar(hb.Node, barred)
	if barred {
		reason := fmt.Sprintf("replicas of node %d must not run (%d, including %s), because its disk was lost or rolled back (%s): they are being removed from their groups; restart the node shortly",
			hb.Node, len(reply.Hold), reply.Hold[0], l.state.nodes[hb.Node].Wiped)
		return &metaapi.HeartbeatReply{ClusterUUID: reply.ClusterUUID, ClusterID: reply.ClusterID, Refused: reason, RefusedForNow: true}
	}
	return reply
}

// shares divides the rates of tables' throttles among the live nodes, and returns those of one.
func (lv *liveness) shares(hb *metaapi.Heartbeat) map[string]float64 {
	if len(hb.Demands) == 0 {
		return nil
	}
	others := map[string][]metaapi.Demand{}
	for _, id := range lv.state.nodeIDs() {
		if id != hb.Node && lv.alive(id) {
			for name, d := range lv.seen[id].hb.Demands {
				others[name] = append(others[name], d)
			}
		}
	}
	shares := map[string]float64{}
	for name, own := range hb.Demands {
		// Nodes that have not reported, such as those of older releases, use their partitions' parts.
		silent := 1 - own.Fair
		for _, d := range others[name] {
			silent -= d.Fair
		}
		shares[name] = metaapi.Share(own, append(others[name], metaapi.Demand{Fair: silent, Wanted: max(silent, 0)}))
	}
	return shares
}

func (s *state) addressBook() []metaapi.NodeAddr {
	var book []metaapi.NodeAddr
	for _, id := range s.nodeIDs() {
		if n := s.nodes[id]; !n.Removed {
			book = append(book, metaapi.NodeAddr{Node: id, PeerAddr: n.PeerAddr, ClientAddr: n.ClientAddr, Site: spread.SiteOf(n.Labels)})
		}
	}
	return book
}

// order adds a node's orders to reply (meta.M4). overtaken says that its reports were not absorbed again.
func (l *leading) order(id keys.NodeID, overtaken bool, reply *metaapi.HeartbeatReply) {
	seen := l.nodes.last(id)
	if seen == nil {
		return
	}
	decided := true
	for r := range l.parts.toJudge(seen) {
		switch rid := r.ID(); l.parts.fate(rid, r) {
		case fateRemove:
			reply.Remove = append(reply.Remove, metaapi.RemoveReplica{Partition: rid.Partition, Member: rid.Member})
			reply.Copies.Discard = append(reply.Copies.Discard, rid)
		case fateLeft:
			l.parts.orderLeftover(id, r, reply)
		case fateUnclaimed:
			decided = l.parts.orderOrphan(id, r, reply) && decided
		case fateUnknown:
			decided = false
		case fateHold:
			reply.Hold = append(reply.Hold, rid)
		}
	}
	seen.judged = 0
	if len(reply.Remove)+len(reply.Hold)+len(reply.Copies.Retire) == 0 && !overtaken && decided {
		seen.judged = l.parts.rows
	}
	slices.SortFunc(reply.Remove, func(a, b metaapi.RemoveReplica) int { return compareReplicas(keys.ReplicaID(a), keys.ReplicaID(b)) })
	slices.SortFunc(reply.Hold, compareReplicas)
	slices.SortFunc(reply.Copies.Retire, func(a, b salvage.Retire) int { return compareReplicas(a.Replica, b.Replica) })
	reply.Copies.Verify = l.parts.orderVerifications(&seen.hb)
	reply.Splits = l.splits.orders(id)
	has := sync.OnceValue(func() map[keys.PartitionID]bool {
		all := make(map[keys.PartitionID]bool, len(seen.reports))
		for rid, r := range seen.reports {
			all[rid.Partition] = all[rid.Partition] || !r.Condition.Retired || !r.Condition.Code.SetsAside()
		}
		return all
	})
	for _, p := range l.parts.agenda.list() {
		l.orderCreate(id, p, has, reply)
		l.parts.orderRecovery(id, p, reply)
		if step, ok := l.balancer.stepFor(p, id); ok {
			reply.Steps = append(reply.Steps, step)
		}
	}
}

func comparePartitions(a, b keys.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Index, b.Index))
}

func compareReplicas(a, b keys.ReplicaID) int {
	return cmp.Or(comparePartitions(a.Partition, b.Partition), cmp.Compare(a.Member, b.Member))
}

// orderCreate orders a node to create a replica that it has never confirmed. Any other replica of
// the partition on that node must be removed or set aside first.
func (l *leading) orderCreate(id keys.NodeID, p *partition, has func() map[keys.PartitionID]bool, reply *metaapi.HeartbeatReply) {
	for _, m := range p.all() {
		if m.Node != id || m.Confirmed || l.state.lost(m) || has()[p.ID] {
			continue
		}
		c := metaapi.CreateReplica{Partition: p.ID, Member: m.Number, Table: *l.state.tables[p.ID.Table], SizeBytes: l.parts.sizeOf(p)}
		if slices.ContainsFunc(p.Initial, func(i metaapi.Member) bool { return i.Number == m.Number }) {
			c.Initial = p.Initial
		}
		if parent := l.state.parentOf(p); parent != nil && !m.Learner { // only a child's first members are voters before they exist
			c.Parent = &parent.ID
		}
		reply.Create = append(reply.Create, c)
	}
}

// fate is the decision about a reported replica: run, quarantine or remove it.
type fate int

const (
	fateRun fate = iota
	fateHold
	fateRemove    // its table has expired
	fateLeft      // see orderLeftover
	fateUnclaimed // see orderOrphan
	fateUnknown   // it runs until an operator discards its table
)

func (pt *partitionTracker) fate(rid keys.ReplicaID, r *metaapi.ReplicaReport) fate {
	if pt.state.unclaimed(rid) {
		return fateUnclaimed
	}
	p := pt.state.partitions[rid.Partition]
	if p == nil {
		return pt.fateOfStray(rid)
	}
	if m := p.member(rid.Member); m != nil {
		if pt.state.lost(m) {
			return fateHold
		}
		return fateRun
	}
	switch {
	case p.gaveUp(r) || r.Condition.Retired:
		return fateLeft
	case len(p.Members) == 0 && r.Condition.Code == errcode.Damaged: // a rebuild could not read its members
		return fateLeft
	case len(p.Members) == 0: // no reachable node had a replica when the control plane was rebuilt
		return fateRun
	case rid.Member >= p.NextMember:
		pt.warn(pt.opts.Now(), "number "+rid.String(), "ignoring a replica whose member number was never assigned", "replica", rid.String())
		return fateRun
	case p.outdatedBy(r), pt.heardOf(rid):
		return fateRun
	}
	return fateLeft
}

// heardOf reports whether the member is in a reported configuration newer than the stored one.
func (pt *partitionTracker) heardOf(rid keys.ReplicaID) bool {
	seen, p := pt.seen[rid.Partition], pt.state.partitions[rid.Partition]
	return seen != nil && seen.confIndex > p.ConfIndex &&
		slices.ContainsFunc(seen.members, func(m metaapi.Member) bool { return m.Number == rid.Member })
}

// fateOfStray decides about a replica whose partition has no row. It is removed if its table has
// expired, and left alone if the table is unknown (meta.M6).
func (pt *partitionTracker) fateOfStray(rid keys.ReplicaID) fate {
	switch table := rid.Partition.Table; {
	case table == 0 || pt.state.tables[table] != nil:
		return fateRun
	case pt.state.neverKnew(table):
		pt.warn(pt.opts.Now(), "table "+rid.String(), "ignoring a replica of an unknown table", "replica", rid.String())
		return fateUnknown
	}
	return fateRemove
}

// warnEvery is the minimum interval between warnings with one key, and maxWarnings bounds the keys.
const (
	warnEvery   = time.Minute
	maxWarnings = 1000
)

// warn logs a warning unless one with the same key was logged recently.
func (tn *tenure) warn(now time.Time, key, msg string, args ...any) {
	if last, ok := tn.warnings[key]; ok && now.Sub(last) < warnEvery {
		return
	}
	if len(tn.warnings) >= maxWarnings {
		clear(tn.warnings)
	}
	tn.warnings[key] = now
	tn.log.Warn(msg, args...)
}
