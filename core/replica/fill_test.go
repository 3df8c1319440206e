package replica

import (
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

func TestGoldenSyncLoad(t *testing.T) {
	const record = `{"id":"sync-01","phase":"sealed","sync":true,"made":true,"files":[{"xxh64":"0123456789abcdef","bytes":9}],"rows":1,` +
		`"sum":"[{\"table\":3,\"partition\":1,\"hlc\":5,\"position\":{}}]","max_timetag":260,"index":7}`
	s, err := parseLoad("sync-01", []byte(record))
	sources, failed := fill.Decode(s.Sum)
	if err != nil || failed != nil || !s.Sync || string(mustJSON(s)) != record || sources[0].Table != 3 || sources[0].HLC != 5 {
		t.Errorf("%s, %+v: %v, %v", mustJSON(s), sources, err, failed)
	}
}

func TestASyncsLoadEndsWithTheFirstConflict(t *testing.T) {
	const standby = `{"partition_count":1,"linked":true,"read_only":"standby","inbound":[{"link":"l","cluster":2}],"streams":[{"name":"back","generation":1}]}`
	seed := stream.Seeding{Source: stream.PartitionOf{Cluster: 2, Table: 1}, Partitions: 1, Begun: 1, First: true, Version: 1}
	id, tag := fill.LoadID(1, []stream.Seeding{seed}), hlc.NewTimetag(1000, 2, false)
	start := func(g *Group) error {
		_, err := step(func(done func(load.State, error)) { g.StartLoad(load.State{ID: id, Sync: true}, done) })
		return err
	}
	receive := func(tag hlc.Timetag) func(*testing.T, *Group) {
		return func(t *testing.T, g *Group) {
			done := make(chan error, 1)
			row := mutation.Mutation{Op: mutation.OpPut, Key: key(0), Timetag: tag, Value: []byte("received")}
			g.Receive(&Received{Source: seed.Source, Batches: []mutation.Batch{{Mutations: []mutation.Mutation{row}}}, Done: func(r ReceivedResult) { done <- r.Err }})
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, conflict := range map[string]func(*testing.T, *Group){
		"none":                 nil,
		"a row":                receive(tag + 512),
		"a row without origin": receive(0),
		"a failover":           func(t *testing.T, g *Group) { setTable(t, g, `{"partition_count":1,"linked":true}`) },
		"a newer attempt": func(t *testing.T, g *Group) {
			newer := seed
			newer.Version, newer.Position.Index = 2, 9
			storeSeed(t, g, newer)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTruncating(t, 1, 1, standby)
			g := c.leader()
			storeSeed(t, g, seed)
			if err := start(g); err != nil {
				t.Fatal(err)
			}
			seal(t, g, id, makeFile(t, g, id, tag, 3))
			if conflict == nil {
				_, err := ingest(g, id)
				for errors.Is(err, ErrBusy) {
					_, err = ingest(g, id)
				}
				if c.expect(g, 2, "loaded"); err != nil || !keys.IsOwn(g.Seeds()[0].Next) || g.Streams()[0].Gap != nil {
					t.Errorf("%v, with the record %+v and the streams %+v", err, g.Seeds(), g.Streams())
				}
				return
			}
			conflict(t, g)
			if _, err := ingest(g, id); !errors.Is(err, load.ErrLost) {
				t.Errorf("the ingest: %v", err)
			}
			if err := start(g); !errors.Is(err, load.ErrOther) {
				t.Errorf("another start: %v", err)
			}
		})
	}
}
