package meta

import (
	"cmp"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// liveness holds the heartbeats that this leader has received. It decides which nodes are alive,
// and verifies the identity in each heartbeat (heartbeat.go).
type liveness struct {
	*tenure
	seen  map[keys.NodeID]*nodeSeen // a stored node counts as alive at the take-over
	noted map[keys.NodeID]noted     // Service.noted, which outlives a leadership

	cuts map[[2]keys.NodeID]cutReports // pairs of running nodes that do not reach each other
}

func newLiveness(t *tenure, noted map[keys.NodeID]noted) *liveness {
	lv := &liveness{tenure: t, seen: map[keys.NodeID]*nodeSeen{}, noted: noted, cuts: map[[2]keys.NodeID]cutReports{}}
	for id := range t.state.nodes {
		lv.seen[id] = &nodeSeen{at: t.since}
	}
	return lv
}

// nodeSeen is this leader's view of a node.
type nodeSeen struct {
	at     time.Time // time of the last heartbeat, or of the take-over
	heard  bool      // this leader has received a heartbeat
	barred bool      // refused, because it cannot quarantine replicas that must not run
	hb     metaapi.Heartbeat
	// returned is when a heartbeat has last ended a silence, or come from a new process.
	returned time.Time
	// reports has all replicas as of hb, including those that it omitted as unchanged.
	reports map[keys.ReplicaID]*metaapi.ReplicaReport
	// judged is partitionTracker.rows when all reports were last evaluated and found to need no order.
	judged uint64
	news   []*metaapi.ReplicaReport        // those of hb that may decide something
	links  map[int32][]*metaapi.LinkReport // those of hb, by table
}

// noted is a node's log sequence in one generation.
type noted struct {
	generation uint32
	sequence   uint64
}

// last returns the latest view of a node, or nil. Callers must not modify it.
func (lv *liveness) last(id keys.NodeID) *nodeSeen { return lv.seen[id] }

// bar records whether a node was refused for replicas that must not run.
func (lv *liveness) bar(id keys.NodeID, barred bool) { lv.seen[id].barred = barred }

// absorb records a heartbeat, and returns the updated view of its node.
func (lv *liveness) absorb(now time.Time, hb *metaapi.Heartbeat) *nodeSeen {
	seen := lv.seen[hb.Node]
	if seen == nil {
		seen = &nodeSeen{}
		lv.seen[hb.Node] = seen
	}
	lv.noted[hb.Node] = noted{lv.state.generation(hb.Node), max(lv.sequence(hb.Node), hb.LogSequence)}
	if !seen.at.IsZero() && now.Sub(seen.at) > lv.opts.NodeTimeout/2 || seen.heard && seen.hb.StartUnixMS != hb.StartUnixMS {
		seen.returned = now
	}
	seen.at = now
	seen.heard = true
	seen.hb = *hb
	lv.noteCuts(now, hb.Node, hb.Cut)
	seen.links = make(map[int32][]*metaapi.LinkReport, len(seen.links))
	for i := range hb.Links {
		table := hb.Links[i].Partition.Table
		seen.links[table] = append(seen.links[table], &hb.Links[i])
	}
	if hb.Base == 0 {
		seen.reports, seen.judged = make(map[keys.ReplicaID]*metaapi.ReplicaReport, len(hb.Replicas)), 0
	}
	for _, id := range hb.Gone {
		delete(seen.reports, id)
	}
	seen.news = seen.news[:0]
	for i := range hb.Replicas {
		r := &hb.Replicas[i]
		kept := seen.reports[r.ID()]
		if kept == nil {
			kept = new(metaapi.ReplicaReport)
			seen.reports[r.ID()] = kept
		}
		if !onlyFollows(kept, r) {
			seen.news = append(seen.news, kept)
		}
		*kept = *r
	}
	return seen
}

// onlyFollows reports whether a follower has done nothing between two reports but follow its leader.
func onlyFollows(before, r *metaapi.ReplicaReport) bool {
	return before.Role == metaapi.RoleFollower && r.Role == before.Role && r.Epoch == before.Epoch && r.ConfIndex == before.ConfIndex &&
		len(r.Members) == 0 && r.RefusedBytes == 0 && r.Quarantined == before.Quarantined && r.Condition.Equal(&before.Condition)
}

func sameReplicas(hb *metaapi.Heartbeat) bool {
	return hb.Base != 0 && len(hb.Replicas) == 0 && len(hb.Gone) == 0
}

// isNews reports whether hb deserves a reconcile before the next periodic one.
func (lv *liveness) isNews(hb *metaapi.Heartbeat) bool {
	seen := lv.seen[hb.Node]
	return seen == nil || !sameReplicas(hb) || len(hb.Links) > 0 ||
		hb.Draining != seen.hb.Draining || hb.Impaired != seen.hb.Impaired || hb.Versions != seen.hb.Versions
}

// completes reports whether hb is a full heartbeat, or is based on the last one accepted from the
// same process.
func (lv *liveness) completes(hb *metaapi.Heartbeat) bool {
	if hb.Base == 0 {
		return true
	}
	seen := lv.seen[hb.Node]
	return seen != nil && seen.heard && seen.hb.Number == hb.Base && seen.hb.Incarnation == hb.Incarnation && seen.hb.StartUnixMS == hb.StartUnixMS
}

// sequence returns the highest known log sequence of a node's current generation.
func (lv *liveness) sequence(id keys.NodeID) uint64 {
	known := lv.state.sequences[id]
	if seen := lv.seen[id]; seen != nil && seen.heard {
		known = max(known, seen.hb.LogSequence)
	}
	if noted, ok := lv.noted[id]; ok && noted.generation == lv.state.generation(id) {
		known = max(known, noted.sequence)
	}
	return known
}

// report returns the latest report on a member's replica, or nil.
func (lv *liveness) report(id keys.PartitionID, m *member) *metaapi.ReplicaReport {
	if seen := lv.seen[m.Node]; seen != nil {
		return seen.reports[keys.ReplicaID{Partition: id, Member: m.Number}]
	}
	return nil
}

// alive reports whether a node has sent a heartbeat within NodeTimeout.
func (lv *liveness) alive(id keys.NodeID) bool {
	n, seen := lv.state.nodes[id], lv.seen[id]
	return n != nil && !n.Removed && seen != nil && lv.opts.Now().Sub(seen.at) < lv.opts.NodeTimeout
}

// fresh reports whether a node's last heartbeat is recent enough for steps to rely on it. A node
// that has just died must get no leader, and must not be counted on when another member is removed.
func (lv *liveness) fresh(id keys.NodeID) bool {
	return lv.alive(id) && lv.seen[id].heard && !lv.seen[id].barred && lv.opts.Now().Sub(lv.seen[id].at) <= lv.opts.NodeTimeout/2
}

// gone reports whether a node's replicas must be rebuilt elsewhere. A node that is known to run behind a cut
// is never gone, even if no node relays its heartbeats.
func (lv *liveness) gone(id keys.NodeID) bool {
	n, seen := lv.state.nodes[id], lv.seen[id]
	if n == nil || n.Removed {
		return true
	}
	return seen != nil && lv.opts.Now().Sub(seen.at) > max(lv.repairDelay(), lv.opts.NodeTimeout) && !lv.behindCut(id)
}

// usable reports whether a member's replica exists, is not lost, and is on a live node.
func (lv *liveness) usable(m *member) bool {
	return m.Confirmed && !lv.state.lost(m) && lv.alive(m.Node)
}

func (lv *liveness) aliveNodes() int {
	n := 0
	for id := range lv.state.nodes {
		if lv.alive(id) {
			n++
		}
	}
	return n
}

// sortedNodes lists the nodes of the cluster, live ones first.
func (lv *liveness) sortedNodes() []*node {
	var list []*node
	for _, id := range lv.state.nodeIDs() {
		if n := lv.state.nodes[id]; !n.Removed {
			list = append(list, n)
		}
	}
	slices.SortStableFunc(list, func(a, b *node) int { return cmp.Compare(rank(lv.alive(a.ID)), rank(lv.alive(b.ID))) })
	return list
}

func (lv *liveness) silence(seen *nodeSeen) string {
	if seen == nil {
		return "the whole term of this meta leader"
	}
	return lv.opts.Now().Sub(seen.at).Round(time.Second).String()
}

// memberAlive reports whether another member of the control plane is alive, according to its group
// or else to its heartbeats as a data node.
func (lv *liveness) memberAlive(id keys.NodeID) bool {
	if f := lv.opts.MemberAlive; f != nil {
		return f(id)
	}
	n := lv.state.nodes[id]
	return n == nil || lv.alive(id)
}

// epochOf is the highest epoch that any replica of a partition reports.
func (lv *liveness) epochOf(id keys.PartitionID) (epoch uint64) {
	for _, seen := range lv.seen {
		for rid, r := range seen.reports {
			if rid.Partition == id {
				epoch = max(epoch, r.Epoch)
			}
		}
	}
	return epoch
}

func (tn *tenure) repairDelay() time.Duration {
	if ms := tn.state.knobInt(knobAssignDelay); ms >= 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return tn.opts.RepairDelay
}
