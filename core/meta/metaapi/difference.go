package metaapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Differ makes a node's heartbeats incremental; see Heartbeat.Base. It is not safe for concurrent
// use.
type Differ struct {
	base uint64          // Number of the heartbeat whose list the leader has, 0 = none
	list []ReplicaReport // the replicas of that heartbeat
}

// Tell returns the heartbeat to send for the full heartbeat hb: its differences from the last
// accepted one, or else hb itself. It does not modify hb.
func (d *Differ) Tell(hb *Heartbeat) *Heartbeat {
	if d.base == 0 || hb.Detail {
		return hb
	}
	out := *hb
	out.Base, out.Replicas = d.base, []ReplicaReport{}
	// The lists mostly have the same order, and only the rest needs a map.
	n := 0
	for ; n < min(len(d.list), len(hb.Replicas)) && d.list[n].ID() == hb.Replicas[n].ID(); n++ {
		if !d.list[n].equal(&hb.Replicas[n]) {
			out.Replicas = append(out.Replicas, hb.Replicas[n])
		}
	}
	rest := map[keys.ReplicaID]*ReplicaReport{}
	for i := n; i < len(d.list); i++ {
		rest[d.list[i].ID()] = &d.list[i]
	}
	for i := n; i < len(hb.Replicas); i++ {
		r := &hb.Replicas[i]
		if before := rest[r.ID()]; before == nil || !before.equal(r) {
			out.Replicas = append(out.Replicas, *r)
		}
		delete(rest, r.ID())
	}
	out.Gone = slices.Collect(maps.Keys(rest))
	slices.SortFunc(out.Gone, func(a, b keys.ReplicaID) int {
		return cmp.Or(cmp.Compare(a.Partition.Table, b.Partition.Table), cmp.Compare(a.Partition.Index, b.Partition.Index), cmp.Compare(a.Member, b.Member))
	})
	return &out
}

// Answered records the reply to the full heartbeat hb, in whichever form Tell sent it. The next
// heartbeat is a full one unless the reply says that the leader accepted the list.
func (d *Differ) Answered(hb *Heartbeat, reply *HeartbeatReply) {
	d.Forget()
	if hb.Number == 0 || reply.Taken != hb.Number {
		return
	}
	d.base, d.list = hb.Number, append(d.list, hb.Replicas...)
}

// Forget makes the next heartbeat a full one. Call it after a lost reply or a change of leader.
func (d *Differ) Forget() { d.base, d.list = 0, d.list[:0] }

// equal compares all fields, without the cost of reflection.
func (r *ReplicaReport) equal(o *ReplicaReport) bool {
	return r.ID() == o.ID() && r.Role == o.Role && r.Term == o.Term && r.Leader == o.Leader && r.Applied == o.Applied && r.Serving == o.Serving &&
		slices.Equal(r.Members, o.Members) && r.ConfIndex == o.ConfIndex && r.Epoch == o.Epoch &&
		r.LastIndex == o.LastIndex && r.LastTerm == o.LastTerm && r.NewestMicros == o.NewestMicros &&
		slices.Equal(r.Lagging, o.Lagging) && r.Quarantined == o.Quarantined && r.SizeBytes == o.SizeBytes && r.LogBytes == o.LogBytes &&
		r.ReceivedBytes == o.ReceivedBytes && r.RefusedBytes == o.RefusedBytes && r.Split == o.Split &&
		(r.Load == o.Load || r.Load != nil && o.Load != nil && *r.Load == *o.Load) &&
		r.Dir == o.Dir && r.MovedBytes == o.MovedBytes && slices.Equal(r.Timelines, o.Timelines) && slices.Equal(r.History, o.History) &&
		maps.Equal(r.Follows, o.Follows) && r.Condition.Equal(&o.Condition)
}
