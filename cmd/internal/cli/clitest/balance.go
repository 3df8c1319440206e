package clitest

import (
	"context"
	"errors"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Balance always proposes one transfer.
func (f *Fake) Balance(_ context.Context, dryRun bool) (admin.Balance, error) {
	b := admin.Balance{
		Nodes: []admin.NodeBalance{{ID: 1, Load: 900, OfMean: 1.8}, {ID: 2, Load: 100, OfMean: 0.2}},
		Moves: []admin.Move{{Table: "users", Index: 3, What: admin.MoveLeader, From: 1, To: 2, Goal: "load", Reason: "node 1 is busy"}},
	}
	if dryRun {
		return b, nil
	}
	return b, f.note("balance")
}

// Hotspots gives node 1 a hot partition with two hot keys. Node 3 does not answer.
func (f *Fake) Hotspots(_ context.Context, addr string, _ int32) (spots admin.NodeHotspots, err error) {
	switch addr {
	case f.NodeList[0].Addr:
		spots.Partitions = []admin.HotPartition{{Index: 3, Node: 1, Reads: 10}, {Index: 0, Node: 1, Reads: 300, Writes: 90}}
		spots.Keys = []admin.HotKey{
			{Kind: "write", HashKey: []byte("long"), KeyBytes: 300, Share: 0.5, PerSecond: 45},
			{Kind: "read", HashKey: []byte("\x1b[2J\xff\u202e"), KeyBytes: 8, Share: 0.9, PerSecond: 270},
		}
	case f.NodeList[2].Addr:
		err = errors.New("timed out")
	}
	return spots, err
}
