package node

import (
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/refusallog"
)

// refusalWatch finds the periods in which this node refuses writes. All but denied belongs to Beat.
type refusalWatch struct {
	refusallog.Journal
	denied atomic.Bool // replica.deny-client was set since the last heartbeat, however briefly
	// leaderless has the partitions that have had a leader, and since when they have none; zero = they have one.
	leaderless map[keys.PartitionID]time.Time
}

// observe reads the causes from a heartbeat, whether or not that gets through.
func (rs *refusalWatch) observe(now time.Time, hb *metaapi.Heartbeat, deny bool) {
	if rs.Journal == nil {
		rs.Journal, rs.leaderless = refusallog.Journal{}, map[keys.PartitionID]time.Time{}
	}
	deny = rs.denied.Swap(false) || deny
	var current []refusallog.Key
	for i := range hb.Replicas {
		r := &hb.Replicas[i]
		rs.observeLeader(now, r)
		if r.Role != metaapi.RoleLeader {
			continue
		}
		if deny {
			current = append(current, refusallog.Key{Table: r.Partition.Table, Cause: admin.CodeNodeDenies})
		}
		if hb.ImpairedCode == errcode.DiskFull {
			current = append(current, refusallog.Key{Table: r.Partition.Table, Cause: admin.CodeDiskFull})
		}
	}
	rs.Observe(now, current)
	if len(rs.leaderless) > len(hb.Replicas) { // replicas were removed; the next heartbeat fills it again
		clear(rs.leaderless)
	}
}

// observeLeader leaves a period without a leader to the replica that ends it. Any other may only have been cut off.
func (rs *refusalWatch) observeLeader(now time.Time, r *metaapi.ReplicaReport) {
	switch since, led := rs.leaderless[r.Partition]; {
	case r.Leader != 0:
		if r.Role == metaapi.RoleLeader && !since.IsZero() && now.Sub(since) >= admin.LeaderlessAfter {
			rs.Add(refusallog.Key{Table: r.Partition.Table, Cause: admin.CodeNoLeader}, since, now)
		}
		rs.leaderless[r.Partition] = time.Time{}
	case led && since.IsZero():
		rs.leaderless[r.Partition] = now
	}
}

// accepted follows a heartbeat, whose reply may have renewed write leases that had lapsed.
func (rs *refusalWatch) accepted(sent time.Time, lapsedMS map[int32]int64) {
	rs.Delivered()
	for table, ms := range lapsedMS {
		rs.Add(refusallog.Key{Table: table, Cause: admin.CodeLeaseLapsed}, sent.Add(-time.Duration(ms)*time.Millisecond), sent)
	}
}

// denyClients sets replica.deny-client.
func (n *Node) denyClients(deny bool) {
	n.handler.deny.Store(deny)
	if deny {
		n.refusals.denied.Store(true)
	}
}
