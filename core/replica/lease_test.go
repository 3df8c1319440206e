package replica

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Entry 2 was acknowledged, but the commit index on the disk is still 1.
func TestLoneVoterConfirmsNoReadBeforeItHasAppliedItsLog(t *testing.T) {
	one, two, log := new(uint64(1)), new(uint64(2)), raft.NewMemoryStorage()
	testenv.Must(t, log.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: one, Term: one, ConfState: &raftpb.ConfState{Voters: []uint64{1}}}}))
	testenv.Must(t, log.Append([]*raftpb.Entry{{Index: two, Term: one}}))
	testenv.Must(t, log.SetHardState(&raftpb.HardState{Term: one, Commit: one}))
	rn, err := raft.NewRawNode(&raft.Config{ID: 1, ElectionTick: 2, HeartbeatTick: 1, Storage: log, MaxInflightMsgs: 1, MaxSizePerMsg: 1 << 10})
	testenv.Must(t, err)
	testenv.Must(t, rn.Campaign())
	rn.Advance(rn.Ready())

	g, confirmed := &Group{rn: rn}, false
	testenv.Must(t, g.reads.add(readWaiter{done: func(err error) { confirmed = err == nil }}, g.closed.Load))
	for _, applied := range []uint64{1, 3} {
		g.soft.Store(&soft{role: raft.StateLeader, ready: applied == 3})
		g.startReads()
		ready := rn.Ready()
		testenv.Must(t, log.Append(ready.Entries))
		rn.Advance(ready)
		if g.reads.confirmed(ready.ReadStates, func() uint64 { return applied }); confirmed != (applied == 3) {
			t.Fatalf("at index %d, the read is confirmed: %t", applied, confirmed)
		}
	}
}
