package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

func TestTableIsOutdatedUntilItsLeadersHaveHeard(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 4 3"))
	c.step(10 * time.Second)
	l := c.leader().lead
	outdated := l.links.Monitor.RolesOf(l.state.tableByName("t").ID).MayApplyRemovedLink
	if outdated() {
		t.Fatal("outdated at rest")
	}
	if l.tables++; !outdated() {
		t.Error("not outdated before any node has the new list")
	}
	if c.step(5 * time.Second); outdated() {
		t.Error("still outdated after several heartbeats")
	}
}

func TestLinkIsIdleOnlyWhenEveryPartitionRefusesIt(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 4 3"))
	c.step(10 * time.Second)
	l, k := c.leader().lead, new(link)
	k.ThirdFailover = &linkrole.ThirdFailover{By: "rome", ID: 7}
	roles := l.links.Monitor.RolesOf(l.state.tableByName("t").ID)
	for _, number := range []int64{6, 7} {
		for _, p := range l.state.sortedPartitions() {
			if roles.RefusesRows(k) {
				t.Fatalf("idle before partition %s follows failover %d", p.ID, number)
			}
			l.parts.leaderReport(p).Follows = map[uint8]int64{roles.RemoteID(k.Remote): number}
		}
	}
	if !roles.RefusesRows(k) {
		t.Error("not idle")
	}
	l.opts.Split.Blocks = func(*job.Job, *metaapi.Table) bool { return true }
	for phase, ended := range map[job.Phase]bool{job.Running: false, job.Failed: true} {
		if l.state.jobs["j"] = (&job.Job{Kind: admin.FollowKind, Phase: phase}); roles.RefusesRows(k) != ended || roles.MayApplyRemovedLink() == ended {
			t.Errorf("with a %s load: idle %v, outdated %v", phase, roles.RefusesRows(k), roles.MayApplyRemovedLink())
		}
	}
	delete(l.state.jobs, "j")
}
