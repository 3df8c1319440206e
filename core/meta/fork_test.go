package meta

import (
	"math"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// packed takes the id and the first index of each timeline.
func packed(pairs ...uint64) []byte {
	var list stream.Timelines
	for i := 0; i < len(pairs); i += 2 {
		list = list.Add(stream.Timeline{ID: stream.TimelineID(pairs[i]), From: pairs[i+1]})
	}
	return list.Bytes()
}

func TestForkedReplicaIsFound(t *testing.T) {
	leader := &metaapi.ReplicaReport{Applied: 100, Timelines: packed(2, 10, 3, 50, 4, 80, math.MaxUint64, 95)}
	for what, c := range map[string]struct {
		history []byte
		want    bool
	}{
		"behind, and older than the leader's list": {packed(1, 1, 2, 10), false},
		"ahead of the leader's report":             {packed(4, 80, 5, 95, 6, 101), false},
		"another timeline at the same place":       {packed(2, 10, 9, 50), true},
		"at another place":                         {packed(2, 10, 9, 60), true},
		"followed by a common one":                 {packed(9, 50, 4, 80), true},
	} {
		if got := forks(&metaapi.ReplicaReport{History: c.history}, leader); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
	if forks(&metaapi.ReplicaReport{History: packed(9, 50), Epoch: 1}, leader) {
		t.Error("a forced recovery counts as a fork")
	}
	if forks(&metaapi.ReplicaReport{Applied: 80, Timelines: packed(3, 50, math.MaxUint64, 80)}, leader) {
		t.Error("an idle former leader counts as forked")
	}
}

// withHistories lets the leaders and followers of a cluster report timelines, and returns one of its partitions.
func withHistories(t *testing.T, leader, follower []byte) (*fakeCluster, *partition) {
	c, _ := copying(t)
	c.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) {
		if r.Applied = 100; r.Serving {
			r.Timelines = leader
		} else {
			r.History = follower
		}
	}
	c.step(2 * time.Second)
	return c, c.leader().lead.state.sortedPartitions()[0]
}

func TestIdleLeaderBeginsItsTimelineIfAMemberMayFork(t *testing.T) {
	idle := packed(1, 1, math.MaxUint64, 100)
	for what, test := range map[string]struct {
		leader, follower []byte
		want             bool
	}{
		"the same history":             {idle, packed(1, 1), false},
		"later writes":                 {idle, packed(1, 1, 2, 100), true},
		"the first writes":             {nil, packed(2, 101), true},
		"the timeline of a new leader": {packed(1, 1), packed(1, 1, 2, 101), false},
	} {
		c, p := withHistories(t, test.leader, test.follower)
		l := c.leader().lead
		hb := c.heartbeatAnew(c.nodes[l.parts.ledBy(p)])
		hb.Copies = new(salvage.Report)
		if reply, err := c.leader().HeartbeatWait(t.Context(), hb); err != nil || len(reply.Copies.BeginTimeline) > 0 != test.want {
			t.Errorf("%s: %+v, %v", what, reply, err)
		}
		if !l.parts.healthOf(l.state.tables[p.ID.Table], p).healthy {
			t.Errorf("%s: an alarm without proof", what)
		}
	}
}

// stoppedAt is a damaged member that does not open, and has committed its whole log.
func stoppedAt(number, index uint64, history []byte) replicaCopy {
	return replicaCopy{member: true, ReplicaReport: &metaapi.ReplicaReport{
		Member: number, LastIndex: index, LastTerm: 2, History: history, SizeBytes: 1, Quarantined: "damaged",
		Condition: salvage.Condition{Code: errcode.Damaged, TrailIndex: index},
	}}
}

func TestRecoveryKeepsOneHistory(t *testing.T) {
	idle := stoppedAt(2, 51, packed(1, 1))
	idle.LastTerm, idle.Condition.TrailIndex = 3, 49
	for _, other := range []replicaCopy{stoppedAt(2, 55, packed(1, 1, 3, 50)), idle} {
		for _, intact := range []bool{false, true} {
			p, best := &partition{}, stoppedAt(1, 60, packed(1, 1, 2, 50))
			if intact {
				best.Quarantined, best.Condition.Code = "", ""
			}
			plan := planRecovery(p, []replicaCopy{stoppedAt(3, 40, packed(1, 1)), other, best}, true)
			p.abandonForked(plan)
			if kept, may := p.abandonedAt(other.ReplicaReport); !plan.uses(1) || plan.uses(2) || plan.uses(3) == intact || plan.lossless || !may || kept.Index != 49 {
				t.Errorf("intact %t: %+v keeps the other history up to %v", intact, plan, kept)
			}
		}
	}
}

func TestRecoveryPrefersTheHistoryThatHasSplit(t *testing.T) {
	split := stoppedAt(2, 55, packed(1, 1, 3, 50))
	split.Condition.SplitCount = 4
	if plan := planRecovery(&partition{}, []replicaCopy{stoppedAt(1, 60, packed(1, 1, 2, 50)), split}, true); plan.uses(1) || !plan.uses(2) {
		t.Errorf("%+v", plan)
	}
}

func TestReplicaThatNoMergeHasReadIsKept(t *testing.T) {
	own, other := packed(1, 1, 2, 50), packed(1, 1, 3, 50)
	c, p := withHistories(t, own, own)
	p = p.clone()
	p.noteMerged(20, []salvage.Source{{Member: 11}})
	p.MergedTo = salvage.Position{Index: 60, Term: 2}
	p.Abandoned = []abandoned{{13, salvage.Position{Index: 54, Term: 2}}}
	for what, test := range map[string]struct {
		replicaCopy
		holes *holes
		want  errcode.Code
		kept  uint64
	}{
		"read":                       {stoppedAt(11, 55, other), nil, "", 0},
		"read, with holes":           {stoppedAt(11, 55, own), &holes{Member: 20}, errcode.Salvaged, 0},
		"behind":                     {stoppedAt(12, 55, own), nil, "", 0},
		"behind, with holes":         {stoppedAt(12, 55, own), &holes{Member: 20}, errcode.Ahead, 0},
		"a longer log":               {stoppedAt(12, 65, nil), nil, errcode.Ahead, 60},
		"another history":            {stoppedAt(12, 55, other), nil, errcode.Ahead, 49},
		"another history, abandoned": {stoppedAt(13, 55, other), nil, errcode.Ahead, 49},
	} {
		p.Holes = test.holes
		order, wanted := c.leader().lead.parts.judgeLeftover(p, test.ReplicaReport, leftover{})
		if order.Aside != test.want || order.Kept.Index != test.kept || wanted != (test.want != "") {
			t.Errorf("%s: %+v, %t", what, order, wanted)
		}
	}
}

func TestReplicaThatMayBeAheadIsNamedBeforeItIsSetAside(t *testing.T) {
	for name, change := range map[string]func(*metaapi.ReplicaReport){
		"":          func(r *metaapi.ReplicaReport) { r.Applied += 9 },
		"replaying": func(r *metaapi.ReplicaReport) { r.Leader, r.LastIndex = 0, r.Applied+9 },
		"stopped":   func(r *metaapi.ReplicaReport) { r.Quarantined, r.Applied = "stopped", r.Applied+9 },
		"forked": func(r *metaapi.ReplicaReport) {
			r.History = stream.Timelines{}.Add(stream.Timeline{ID: 77, From: 1}).Bytes()
		},
	} {
		l := newSplitModel(t, 3).leader().lead
		followers := only(l.parts.copiesOf(l.state.sortedPartitions()[0]), func(c replicaCopy) bool { return !c.Serving })
		for _, c := range followers {
			c.Leader = 1
		}
		change(followers[0].ReplicaReport)
		if list, _ := l.apiPartitions("", false); len(list[0].Uncompared) != min(1, len(name)) {
			t.Errorf("%q: %v", name, list[0].Uncompared)
		}
	}
}

// Another control plane has recovered the member with the same epoch, so its configuration looks newer.
func TestGivenUpMemberWithANewerConfigurationIsIgnored(t *testing.T) {
	c, p := withHistories(t, nil, nil)
	parts, rival := c.leader().lead.parts, metaapi.Member{Number: p.NextMember, Node: 1}
	p.NextMember, p.Abandoned = p.NextMember+1, []abandoned{{Member: rival.Number}}
	r := &metaapi.ReplicaReport{Partition: p.ID, Member: rival.Number, Epoch: p.Epoch, ConfIndex: p.ConfIndex + 1000, Members: []metaapi.Member{rival}}
	if parts.absorbReport(rival.Node, r); parts.seen[p.ID].confIndex == r.ConfIndex {
		t.Error("its configuration has replaced that of the serving replicas")
	}
}
