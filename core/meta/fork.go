package meta

import (
	"bytes"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

const forked = "it has other rows than the leader, because a majority was started from old disks: " +
	"see docs/runbooks/damage.md"

// forks reports whether a replica has applied a timeline that the leader's log does not have there. Raft
// cannot tell if the rolled-back majority has used the same terms again. Both sides have acknowledged
// writes, so a minority is set aside.
func forks(r, leader *metaapi.ReplicaReport) bool {
	if leader == nil || leader.Epoch != r.Epoch || len(r.History) == 0 { // a former leader's last report proves nothing
		return false
	}
	own, theirs := trailOf(r), trailOf(leader)
	own.Index = own.Timelines.At(math.MaxUint64).From // a follower does not report where that one ends
	if idle := theirs.Timelines.At(theirs.Index); idle.ID == stream.UnnamedTimeline {
		theirs.Index = idle.From - 1 // see mayFork
	}
	return own.Forks(theirs)
}

// mayFork reports whether a replica has a timeline where the leader has begun none. Either the leader's report
// is the older one, or the leader is idle and lacks those entries. Once it has begun its timeline, forks can tell.
func mayFork(r, leader *metaapi.ReplicaReport) bool {
	if r == nil || leader == nil || leader.Epoch != r.Epoch || bytes.Contains(leader.Timelines, r.History) {
		return false
	}
	own, theirs := trailOf(r).Timelines.At(math.MaxUint64), trailOf(leader).Timelines.At(math.MaxUint64)
	return (theirs.ID == 0 || theirs.ID == stream.UnnamedTimeline) && own.From >= theirs.From
}

// orderTimelines lists the partitions that a node leads and in which a member may fork. A leader whose report
// was only outdated has nothing to do.
func (pt *partitionTracker) orderTimelines(hb *metaapi.Heartbeat) (list []keys.PartitionID) {
	for id := range pt.led[hb.Node] {
		p := pt.state.partitions[id]
		if p == nil || hb.Copies == nil {
			continue
		}
		leader := pt.leaderReport(p)
		if slices.ContainsFunc(p.Members, func(m member) bool { return mayFork(pt.nodes.report(id, &m), leader) }) {
			list = append(list, id)
		}
	}
	slices.SortFunc(list, comparePartitions)
	return list
}

// trailOf returns the history of a serving leader, or of a replica that follows none.
func trailOf(r *metaapi.ReplicaReport) stream.Trail {
	packed, index := r.History, r.Condition.TrailIndex
	if len(r.Timelines) > 0 {
		packed, index = r.Timelines, r.Applied
	}
	timelines, _ := stream.DecodeTimelines(packed) // empty if malformed
	return stream.Trail{Timelines: timelines, Index: index}
}

// diverge reports whether two replicas without a leader are of different histories.
func diverge(a, b *metaapi.ReplicaReport) bool {
	return trailOf(a).Forks(trailOf(b)) || electedWithout(a, b) || electedWithout(b, a)
}

// electedWithout reports whether a has an election where b has committed something else. An idle leader begins
// no timeline that would show it.
func electedWithout(a, b *metaapi.ReplicaReport) bool {
	own, theirs := a.Condition.TrailIndex, b.Condition.TrailIndex
	return 0 < own && own < theirs && theirs <= a.Applied ||
		0 < b.LastTerm && b.LastTerm < a.LastTerm && a.LastIndex <= min(committed(b), b.LastIndex)
}

// committed is a lower bound. A stopped replica has not applied all that it knows to be committed.
func committed(r *metaapi.ReplicaReport) uint64 { return max(r.Applied, r.Condition.TrailIndex) }
