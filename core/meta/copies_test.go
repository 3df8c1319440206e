package meta

import (
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// copying has two partitions on nodes 1 to 3, and an empty node 4 with half of its 100 bytes free.
func copying(t *testing.T) (c *fakeCluster, target *fakeNode) {
	c = newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	options := wire.CreateAppOptions{PartitionCount: 2, ReplicaCount: 3, AppType: appType, IsStateful: true}
	caller{Service: c.leader()}.create(&wire.CreateAppRequest{AppName: "t", Options: options}, func(int32, outcome) {})
	c.step(5 * time.Second)
	return c, c.addNode(4, "c")
}

// copies counts the replicas that were made after the first six.
func (c *fakeCluster) copies() int { return len(c.made) - 6 }

func TestReplicaTooLargeIsNotCopied(t *testing.T) {
	c, target := copying(t)
	target.disks = append(target.disks, metaapi.Disk{CapacityBytes: 1000, AvailableBytes: 1000, NoReplicas: true})
	c.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) { r.SizeBytes = 48 }
	c.step(time.Minute) // balance wants to move one
	c.kill(c.nodes[3])
	c.step(time.Minute) // repair wants to copy both
	if list, _ := c.leader().lead.apiPartitions("", false); c.copies() != 0 || !list[0].NoSpace {
		t.Fatalf("%d copies began: %+v", c.copies(), list)
	}
	target.disks = []metaapi.Disk{{CapacityBytes: 200, AvailableBytes: 150}}
	c.step(time.Minute)
	if down, _ := c.leader().lead.apiPartitions("", true); len(down) > 0 {
		t.Errorf("not repaired with enough space: %+v", down)
	}
}

func TestRefusedSnapshotIsNotSentThereAgain(t *testing.T) {
	c, target := copying(t)
	c.amend = func(n *fakeNode, r *metaapi.ReplicaReport) {
		if n == target {
			r.Applied, r.RefusedBytes = 0, 60
		}
	}
	c.kill(c.nodes[3])
	c.step(10 * time.Minute)
	if c.copies() != 2 || len(target.disk.replicas) > 0 {
		t.Errorf("%d copies began, %d learners are left", c.copies(), len(target.disk.replicas))
	}
}

// A minute stands for an hour.
//
//suite:norace
func TestMoveExpiresOnlyWithoutProgress(t *testing.T) {
	c, target := copying(t)
	for _, s := range c.metas {
		s.opts.OperatorExpiry /= 60
	}
	received := uint64(0)
	c.amend = func(n *fakeNode, r *metaapi.ReplicaReport) {
		if n == target {
			r.Applied, r.ReceivedBytes = 0, received
		}
	}
	for hour := range 24 {
		if slices.Contains([]int{10, 20}, hour) {
			c.store.elect(c.store.leader%3 + 1)
		}
		received++
		c.step(time.Minute)
	}
	if c.copies() != 1 {
		t.Fatalf("a move that made progress began %d times", c.copies())
	}
	c.step(7 * time.Minute)
	if c.copies() != 2 {
		t.Errorf("a stalled move began %d times, want 2", c.copies())
	}
}

func TestNextRepairStartsWhenACopyEnds(t *testing.T) {
	const partitions = 32
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	options := wire.CreateAppOptions{PartitionCount: partitions, ReplicaCount: 3, AppType: appType, IsStateful: true}
	caller{Service: c.leader()}.create(&wire.CreateAppRequest{AppName: "t", Options: options}, func(int32, outcome) {})
	c.step(5 * time.Second)
	for _, s := range c.metas {
		s.opts.PlanEvery = 5 * time.Minute
	}
	c.kill(c.nodes[3])
	c.addNode(4, "c")
	c.step(9 * time.Minute) // has one regular round
	if down, _ := c.leader().lead.apiPartitions("", true); len(down) > 0 {
		t.Errorf("%d of %d partitions wait for the next regular round", len(down), partitions)
	}
}
