package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// Source partitions 0 and 1 split into 0 to 3 between the cuts c1 and c2.
func TestPointsAcrossASplit(t *testing.T) {
	f := &follower{linkCluster: newLinkCluster(t)}
	f.ok("PUT", "/api/v1/links", set(rome, byPoints))
	c1, c2 := cutAt("c1", 10, true), cutAt("c2", 20, true)
	c1.Partitions, c2.Partitions = 2, 4
	report := func(partition, count int32, point string, cuts ...metaapi.LinkCut) metaapi.LinkReport {
		return metaapi.LinkReport{
			Side: metaapi.SideIn, Name: "a", Partition: keys.PartitionID{Table: f.table("u").ID, Index: partition},
			Partitions: count, State: metaapi.LinkRunning, Point: point, Cuts: cuts,
		}
	}
	// after returns the goal, and the point that the table is at, once the nodes have reported.
	after := func(reports ...metaapi.LinkReport) (goal string, at int64) {
		f.nodes[1].links = reports
		for range 3 {
			f.step(time.Second)
		}
		if p := f.status(); !p.At.IsZero() && p.To.IsZero() {
			at = p.At.UnixMicro()
		}
		return f.leader().lead.links.Monitor.Goals()[0].ID, at
	}
	if goal, _ := after(report(0, 2, "", c1, c2), report(1, 2, "", c1, c2)); goal != "c1" {
		t.Errorf("goal %s before any child is read, want c1", goal)
	}
	if goal, at := after(report(0, 2, "c1", c2), report(1, 2, "c1", c2), report(2, 4, "", c2)); goal != "c1" || at != 10 {
		t.Errorf("goal %s at %d while one child lacks the cut, want c1 at 10", goal, at)
	}
	if in := f.leader().lead.links.Status(f.leader().lead.state.Links["a"], false).In; in.State != metaapi.LinkRunning {
		t.Errorf("state %s: a child whose parent has not split yet is not missing", in.State)
	}
	if goal, _ := after(report(0, 2, "c1", c2), report(1, 2, "c1", c2), report(2, 4, "", c2), report(3, 4, "", c2)); goal != "c2" {
		t.Errorf("goal %s once both children have the cut, want c2", goal)
	}
	if goal, at := after(report(0, 2, ""), report(1, 2, "")); goal != "c2" || at != 0 {
		t.Errorf("goal %s at %d after the appliers restarted, want c2 and no point", goal, at)
	}
	if _, at := after(report(0, 4, "c2"), report(1, 4, "c2"), report(2, 4, "c2")); at != 0 {
		t.Errorf("at %d although a child does not report", at)
	}
	if _, at := after(report(0, 4, "c2"), report(1, 4, "c2"), report(2, 4, "c2"), report(3, 4, "c2")); at != 20 {
		t.Errorf("at %d, want 20", at)
	}
}
