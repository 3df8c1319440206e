package metaapi

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Differ makes a node's heartbeats incremental; see Heartbeat.Base. It is not safe for concurrent
// use.
type Differ struct {
	base uint64                           // Number of the heartbeat whose list the leader has, 0 = none
	list map[keys.ReplicaID]ReplicaReport // the replicas of that heartbeat
}

// Tell returns the heartbeat to send for the full heartbeat hb: its differences from the last
// accepted one, or else hb itself. It does not modify hb.
func (d *Differ) Tell(hb *Heartbeat) *Heartbeat {
	if d.base == 0 || hb.Detail {
		return hb
	}
	out := *hb
	out.Base, out.Replicas = d.base, []ReplicaReport{}
	here := make(map[keys.ReplicaID]bool, len(hb.Replicas))
	for i := range hb.Replicas {
		id := hb.Replicas[i].ID()
		here[id] = true
		if before, ok := d.list[id]; !ok || !reflect.DeepEqual(&before, &hb.Replicas[i]) {
			out.Replicas = append(out.Replicas, hb.Replicas[i])
		}
	}
	for id := range d.list {
		if !here[id] {
			out.Gone = append(out.Gone, id)
		}
	}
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
	d.base, d.list = hb.Number, make(map[keys.ReplicaID]ReplicaReport, len(hb.Replicas))
	for _, r := range hb.Replicas {
		d.list[r.ID()] = r
	}
}

// Forget makes the next heartbeat a full one. Call it after a lost reply or a change of leader.
func (d *Differ) Forget() { d.base, d.list = 0, nil }
