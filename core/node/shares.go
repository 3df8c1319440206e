package node

import (
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/internal/quota"
	"github.com/pegasuskv/pegasus/core/pace"
)

// tableShared is what the partitions of a table have in common on this node. It does not change.
type tableShared struct {
	throttles *quota.Table
	walks     *pace.Share // of the processors, for long reads
	// largeReads has an element for each answer of over 4 MiB that is being built.
	largeReads chan struct{}
}

// eachLimit visits the limits of all tables' throttles, with their names in heartbeats.
func (ps *partitions) eachLimit(visit func(table int32, name string, l *quota.Limit)) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for table, shared := range ps.shared {
		shared.throttles.Limits(func(name string, l *quota.Limit) { visit(table, fmt.Sprintf("%d/%s", table, name), l) })
	}
}

// demands reports how much of each throttle this node needs; nil if there is none.
func (ps *partitions) demands(now time.Time, replicas []metaapi.ReplicaReport) (all map[string]metaapi.Demand) {
	var leads map[int32]int
	ps.eachLimit(func(table int32, name string, l *quota.Limit) {
		if all == nil {
			all, leads = map[string]metaapi.Demand{}, map[int32]int{}
			for i := range replicas {
				if replicas[i].Role == metaapi.RoleLeader {
					leads[replicas[i].Partition.Table]++
				}
			}
		}
		all[name] = l.Demand(now, leads[table])
	})
	return all
}

func (ps *partitions) setShares(now time.Time, shares map[string]float64) {
	ps.eachLimit(func(_ int32, name string, l *quota.Limit) {
		if share, ok := shares[name]; ok {
			l.Grant(now, share)
		}
	})
}
