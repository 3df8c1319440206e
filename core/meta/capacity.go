package meta

import (
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// A node's limit of open files bounds its replicas (metaapi.Heartbeat.MaxReplicas).

// replicaRoom returns for how many further replicas each node has descriptors, if it has said so.
func (lv *liveness) replicaRoom() map[keys.NodeID]int {
	room, held := map[keys.NodeID]int{}, lv.state.holdings()
	for id, seen := range lv.seen {
		if seen.hb.MaxReplicas > 0 {
			room[id] = max(0, seen.hb.MaxReplicas-held[id])
		}
	}
	return room
}

const raiseFileLimit = "raise the nodes' limit of open files (ulimit -n, see pegasus doctor), or add nodes"

// checkRoomForTable refuses a table whose replicas the nodes could not all open.
func (lv *liveness) checkRoomForTable(partitions, replicas int32) outcome {
	room, total := lv.replicaRoom(), 0
	for id, n := range lv.state.nodes {
		if free, known := room[id]; known && !n.Removed {
			total += min(free, int(partitions))
		} else if !n.Removed {
			total += int(partitions)
		}
	}
	if want := int(partitions * replicas); total < want {
		return failed(wire.ErrInvalidParameters, "the table needs %d replicas, and the nodes have file descriptors for %d: %s", want, total, raiseFileLimit)
	}
	return done
}

// checkRoomForSplit refuses a split whose children do not fit beside their parents.
func (lv *liveness) checkRoomForSplit(t *metaapi.Table, count int32) outcome {
	room, need := lv.replicaRoom(), map[keys.NodeID]int{}
	for _, p := range lv.state.partitionsOf(t) {
		for _, m := range p.Members {
			need[m.Node] += int(count/t.PartitionCount - 1)
		}
	}
	for _, id := range lv.state.nodeIDs() {
		if free, known := room[id]; known && free < need[id] {
			return failed(wire.ErrInvalidState, "node %d would get %d new replicas, and has file descriptors for %d: %s", id, need[id], free, raiseFileLimit)
		}
	}
	return done
}
