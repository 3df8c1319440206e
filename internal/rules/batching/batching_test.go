package batching

import (
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
)

func TestPlan(t *testing.T) {
	for _, c := range []struct{ nodes, replicas, partitions, groups, most int }{
		{1, 1, 32, 2, 2}, {3, 3, 96, 6, 6}, {3, 3, 256, 2, 8}, {5, 3, 128, 8, 16}, {30, 3, 128, 8, 128}, {1, 0, 4, 2, 4},
	} {
		members := make([][]keys.NodeID, c.partitions)
		for p := range members {
			for r := range c.replicas {
				members[p] = append(members[p], keys.NodeID(1+(p+r)%c.nodes))
			}
		}
		plan, seen, busy := Plan(members, int32(c.groups)), map[int32]int{}, map[keys.NodeID]int{}
		for _, b := range plan {
			busy[b.Node]++
			for _, p := range append([]int32{b.First}, b.Siblings...) {
				if seen[p]++; int(p-b.First)%c.groups != 0 || c.replicas > 0 && !slices.Contains(members[p], b.Node) {
					t.Errorf("%+v: partition %d does not belong into %+v", c, p, b)
				}
			}
		}
		for p := range int32(c.partitions) {
			if seen[p] != 1 {
				t.Errorf("%+v: partition %d is in %d batches", c, p, seen[p])
			}
		}
		if len(plan) > c.most || c.nodes == c.replicas && len(busy) != c.nodes {
			t.Errorf("%+v: %d batches, by node %v", c, len(plan), busy)
		}
	}
}
