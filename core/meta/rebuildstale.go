package meta

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// lostItsLog is the node.Wiped of a node that says so itself.
const lostItsLog = "it has found its raft log incomplete"

func knowsOfLoss(hb *metaapi.Heartbeat) bool { return hb.Copies != nil && hb.Copies.LostData }

// holdStaleNodes keeps nodes with old disks from electing a leader among themselves (meta.M3). The lost
// control plane knew their sequences; what is left is their own word, and their replicas' logs.
func (r *rebuilder) holdStaleNodes() {
	copies := map[keys.PartitionID][]replicaCopy{}
	for _, hb := range r.hbs {
		if knowsOfLoss(hb) {
			r.hold(hb.Node, lostItsLog)
		}
		for i := range hb.Replicas {
			rep := &hb.Replicas[i]
			if p := r.state.partitions[rep.Partition]; p != nil && p.member(rep.Member) != nil {
				p.member(rep.Member).Lost = rep.Condition.Code == errcode.Held
				copies[p.ID] = append(copies[p.ID], replicaCopy{ReplicaReport: rep, node: hb.Node})
			}
		}
	}
	for _, p := range r.state.sortedPartitions() {
		for _, c := range staleMajority(p, copies[p.ID]) {
			r.hold(c.node, fmt.Sprintf("it is one of a majority that lacks committed entries of partition %s", p.ID))
		}
	}
}

// staleMajority returns the voters that lack an applied entry, if they are a majority. A majority has stored
// that entry, so at least one of them has an old disk. The reports of a group that is led are not of one instant.
func staleMajority(p *partition, copies []replicaCopy) []replicaCopy {
	var applied uint64
	for _, c := range copies {
		applied = max(applied, c.Applied)
		if c.Serving {
			return nil
		}
	}
	stale := only(copies, func(c replicaCopy) bool {
		return !p.member(c.Member).Learner && c.Leader == 0 && c.Quarantined == "" && c.LastIndex > 0 && c.LastIndex < applied
	})
	if len(stale) <= p.voters()/2 {
		return nil
	}
	return stale
}

// hold starts a new generation of a node, after its members were recorded in the first.
func (r *rebuilder) hold(id keys.NodeID, why string) {
	if n := r.state.nodes[id]; n.Wiped == "" {
		n.Generation = 2
		n.Wiped = why
		n.WipedUnix = r.now.Unix()
		r.problem("the replicas of node %d stay on hold, because %s: afterwards, run pegasus unsafe recover for partitions without a quorum", id, why)
	}
}
