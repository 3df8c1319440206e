// Package batching decides which partitions of a load share one pass over their source, and on which node.
package batching

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Batch is partitions whose files a node makes in one pass over their source.
type Batch struct {
	Node     keys.NodeID // 0: any member
	First    int32
	Siblings []int32
}

// MaxPartitions bounds the files that one pass keeps open.
const MaxPartitions = 32

// Plan puts each partition into one batch. Partitions whose indexes are equal modulo groups read the same
// source. The same members give the same plan, so a later driver returns to the nodes that have begun.
func Plan(members [][]keys.NodeID, groups int32) (all []Batch) {
	busy := map[keys.NodeID]int{}
	for group := range groups {
		var left []int32
		for p := group; int(p) < len(members); p += groups {
			left = append(left, p)
		}
		for len(left) > 0 {
			node, taken := bestNode(members, left, busy)
			busy[node]++
			all = append(all, Batch{node, taken[0], taken[1:]})
			left = slices.DeleteFunc(left, func(p int32) bool { return slices.Contains(taken, p) })
		}
	}
	return all
}

// bestNode returns the node with replicas of the most partitions, and these partitions. Of equal nodes it returns the
// least busy one.
func bestNode(members [][]keys.NodeID, partitions []int32, busy map[keys.NodeID]int) (keys.NodeID, []int32) {
	has := map[keys.NodeID][]int32{}
	for _, p := range partitions {
		for _, n := range members[p] {
			if len(has[n]) < MaxPartitions {
				has[n] = append(has[n], p)
			}
		}
	}
	if len(has) == 0 {
		return 0, []int32{partitions[0]}
	}
	best := slices.MinFunc(slices.Collect(maps.Keys(has)), func(a, b keys.NodeID) int {
		return cmp.Or(len(has[b])-len(has[a]), busy[a]-busy[b], cmp.Compare(a, b))
	})
	return best, has[best]
}
