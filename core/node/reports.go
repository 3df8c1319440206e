package node

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
)

// reportedTimelines is how many of its newest timelines a leader reports. They tell its history from
// the abandoned ones in backups and log archives.
const reportedTimelines = 16

// comparedTimelines is how many a follower reports, so that a fork still shows after some elections.
const comparedTimelines = 4

// idler is a Group that can tell when its status need not be read; see replica.Group.Idle.
type idler interface {
	Idle() (revision uint64, idle bool)
}

// rereadEvery is after how many heartbeats the byte counts of an idle replica are read again.
const rereadEvery = 16

// lastReport is what a heartbeat has said of a replica.
type lastReport struct {
	group    Group
	report   metaapi.ReplicaReport
	revision uint64
	same     int // heartbeats in a row for which it was idle with that revision
}

// reportReplicas reads the status of the replicas that may have changed, and repeats that of the others.
func (n *Node) reportReplicas() []metaapi.ReplicaReport {
	groups := n.opts.Host.All()
	moved := !slices.EqualFunc(groups, n.reports, func(g Group, r lastReport) bool { return g == r.group })
	if moved {
		n.reports = make([]lastReport, len(groups))
	}
	reports := make([]metaapi.ReplicaReport, len(groups))
	for i, g := range groups {
		last := &n.reports[i]
		// The second reading includes what was still under way at the first.
		last.note(g)
		if last.same <= 2 || last.report.Role == metaapi.RoleLearner || (n.number+uint64(i))%rereadEvery == 0 {
			st := g.Status()
			n.forgetReplaced(g)
			last.report = reportOf(&st)
			last.report.Dir = n.diskOf(st.ID)
			n.handler.SetLearner(st.ID.Partition, st.Role == string(metaapi.RoleLearner) && !st.Unborn)
		}
		reports[i] = last.report
		reports[i].Load = n.measure(&reports[i])
	}
	if moved || n.number%rereadEvery == 0 {
		here := make(map[keys.PartitionID]bool, len(reports))
		for i := range reports {
			here[reports[i].Partition] = true
		}
		n.handler.keepOnly(here)
	}
	return reports
}

func (r *lastReport) note(g Group) {
	revision, idle := uint64(0), false
	if sleeper, ok := g.(idler); ok {
		revision, idle = sleeper.Idle()
	}
	if !idle || revision != r.revision {
		r.same = 0
	}
	r.group, r.revision = g, revision
	r.same++
}

func reportOf(st *replica.Status) metaapi.ReplicaReport {
	r := metaapi.ReplicaReport{
		Partition: st.ID.Partition, Member: st.ID.Member, Role: metaapi.Role(st.Role), Term: st.Term, Leader: st.Leader, Applied: st.Applied,
		Serving: st.Serving, ConfIndex: st.ConfIndex, Epoch: st.Epoch, Lagging: st.Lagging, Quarantined: st.Quarantined,
		SizeBytes: st.SizeBytes, LogBytes: st.LogBytes, ReceivedBytes: st.ReceivedBytes, RefusedBytes: st.RefusedBytes,
		MovedBytes: st.MovedBytes, Condition: st.Condition, Follows: st.Follows,
		Split: metaapi.SplitReport{Count: st.SplitCount, Unborn: st.Unborn, HoldsChild: st.HoldsChild, Foreign: st.Foreign},
	}
	if !st.History.IsZero() {
		r.History = st.History.Newest(comparedTimelines).Bytes()
	}
	if !st.Timelines.IsZero() {
		r.Timelines = st.Timelines.Newest(reportedTimelines).Bytes()
	}
	if r.Role == metaapi.RoleLeader || st.Leader == 0 {
		r.Members = reportedMembers(st)
	}
	if r.Role != metaapi.RoleLeader && st.Leader == 0 || st.Quarantined != "" {
		r.LastIndex = st.LastIndex
		r.LastTerm = st.LastTerm
		r.NewestMicros = uint64(st.Newest)
	}
	return r
}
