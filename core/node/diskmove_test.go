package node

import "testing"

// A move between disks replaces the group. Clients must not be the ones who find that out.
func TestHandlerFollowsAReopenedReplica(t *testing.T) {
	w := newWorld(t)
	w.add(testPartition.Index)
	w.beat()
	next := w.add(testPartition.Index)
	w.beat()
	if got := w.handler.partitions.get(testPartition).replica; got != Replica(next) {
		t.Fatal("the handler still serves from the closed replica")
	}
}
