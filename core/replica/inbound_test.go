package replica

import (
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

func TestLateRowsOfAStoppedLinkAreRefused(t *testing.T) {
	const running = `{"id":1,"partition_count":1,"linked":true,"inbound":[{"link":"l","cluster":2}]}`
	for stopped, follows := range map[string]int64{
		`{"id":1,"partition_count":1,"linked":true,"inbound":[{"link":"l","cluster":2,"follows":7}]}`: 7,
		linkedTable: 0,
	} {
		g, row := newLinked(t, 1).leader(), theirs(key(1), 5, "late")
		setTable(t, g, running)
		applied, repaired := make(chan error, 1), make(chan error, 1)
		g.SetTable([]byte(stopped), func(err error) { applied <- err })
		g.Repair([]Repair{{Key: key(1), Seed: stream.SeedID{Source: source}}}, func(r RepairResult) { repaired <- r.Err })
		for name, err := range map[string]error{
			"stream": receive(g, 0, 1, row).Err,
			"resync": receiveAll(g, &Received{Source: source, Batches: []mutation.Batch{{Mutations: []mutation.Mutation{row}}}}).Err,
			"repair": <-repaired,
		} {
			if !errors.Is(err, errLinkStopped) {
				t.Errorf("%s after %s: %v", name, stopped, err)
			}
		}
		if _, err := step(func(done func(load.State, error)) {
			g.StartLoad(load.State{ID: "l1", Timetag: row.Timetag, ByReference: true}, done)
		}); !errors.Is(err, load.ErrRefused) {
			t.Errorf("a bulk load after %s: %v", stopped, err)
		}
		if err := <-applied; err != nil || g.Status().Follows[2] != follows {
			t.Errorf("%s: %v, and the status has %v", stopped, err, g.Status().Follows)
		}
		check(t, receiveFrom(g, stream.PartitionOf{Cluster: 3, Table: 1}, 0, 1), stream.Apply, 1, 0)
		setTable(t, g, running)
		check(t, receive(g, 0, 1, row), stream.Apply, 1, 0)
	}
}
