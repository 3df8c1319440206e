package health

import (
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// minSpareVoters is the size of the smallest group that can ever spare a voter.
const minSpareVoters = 3

// MajorityNeeds reports whether a serving group cannot spare the node until another member recovers.
func (s *Survey) MajorityNeeds(node uint32) bool {
	faults := s.spreadJudge().Faults
	if faults.Impaired(node) != "" { // writes do not rely on it, and its restart may be the remedy
		faults = faults.ForReads()
	}
	needs := func(p admin.Partition) bool {
		return p.Serving && max(p.Wanted, len(p.Replicas)) >= minSpareVoters && s.quorumWithout(p, []uint32{node}, faults) != ""
	}
	return needs(s.control) || slices.ContainsFunc(s.partitions, needs)
}

// MajorityMayNeed stands in for Survey.MajorityNeeds while the control plane does not answer.
// Partitions still serve then, and a follower does not know whether its leader can spare it.
func MajorityMayNeed(s admin.NodeStatus) bool {
	return slices.ContainsFunc(s.Groups, func(g admin.GroupStatus) bool {
		return g.HasLeader && (!g.Serving || len(g.Voters) >= minSpareVoters)
	})
}
