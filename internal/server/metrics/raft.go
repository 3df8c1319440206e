package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/replica"
)

var (
	groups     = gauge("pegasus_raft_groups", "Raft groups with a member on this node, including the control plane.")
	leaderless = gauge("pegasus_raft_groups_without_leader", "Raft groups whose member on this node knows no leader.")
	unapplied  = gauge("pegasus_raft_unapplied_entries", "Committed entries that are not applied yet, over all groups.")
	lagging    = gauge("pegasus_raft_lagging_members", "Lagging members of the groups that this node leads.")
	maxTerm    = gauge("pegasus_raft_term_max", "Highest raft term of any group. It grows with the elections of the least stable group.")
)

// Groups shows the raft groups of a node: each calls its argument with the status of every single one.
func Groups(each func(func(replica.Status))) prometheus.Collector {
	return collector{
		metrics: []metric{groups, leaderless, unapplied, lagging, maxTerm},
		collect: func(ch chan<- prometheus.Metric) {
			var all, without, behind int
			var pending, term uint64
			each(func(s replica.Status) {
				all++
				without += oneIf(s.Leader == 0)
				behind += len(s.Lagging)
				pending += s.Commit - min(s.Applied, s.Commit)
				term = max(term, s.Term)
			})
			send(ch, groups, all)
			send(ch, leaderless, without)
			send(ch, unapplied, pending)
			send(ch, lagging, behind)
			send(ch, maxTerm, term)
		},
	}
}
