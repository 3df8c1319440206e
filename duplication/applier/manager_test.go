package applier_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
)

func inbound(link string, partitions int32, paused string) metaapi.Inbound {
	c := links.InboundConfig{Topic: "users", SourceTable: "users", SourceTableID: sourceTable, SourcePartitions: partitions}
	return metaapi.Inbound{Link: link, Cluster: sourceCluster, Paused: paused, Config: links.Encode(&c)}
}

func TestJobs(t *testing.T) {
	tables := []metaapi.Table{
		{ID: 1, Name: "a", PartitionCount: 4, Inbound: []metaapi.Inbound{inbound("x", 8, "by hand"), inbound("y", 2, "")}},
		{ID: 2, Name: "b", PartitionCount: 4},
		{ID: 3, Name: "c", PartitionCount: 4, Status: metaapi.TableDropped, Inbound: []metaapi.Inbound{inbound("x", 8, "")}},
		{ID: 4, Name: "d", PartitionCount: 4, Inbound: []metaapi.Inbound{{Link: "z", Cluster: 9, Config: json.RawMessage(`{"topic":"users"}`)}}},
	}
	leads := func(p keys.PartitionID) bool { return p.Index == 0 || p.Index == 3 }
	got := ""
	for _, j := range applier.Jobs(tables, leads) {
		got += fmt.Sprintf("%s %d %s %v %q %v\n", j.Link, j.Table, j.Source, j.Shape, j.Paused, j.Err != nil)
	}
	want := `x 1 2.7.0 {8 4} "by hand" false
x 1 2.7.3 {8 4} "by hand" false
x 1 2.7.4 {8 4} "by hand" false
x 1 2.7.7 {8 4} "by hand" false
y 1 2.7.0 {2 4} "" false
z 4 9.0.0 {1 4} "" true
`
	if got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
}

// patient is a source that waits a moment for records, as real ones do.
type patient struct {
	applier.Source
}

func (p patient) Next(ctx context.Context) ([]stream.Record, error) {
	records, err := p.Source.Next(ctx)
	if len(records) == 0 && err == nil {
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
	return records, err
}

// A manager runs what belongs here, ends what does not any more, and says of each how it does.
func TestManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shape := position.Shape{Sources: 2, Targets: 2}
		target := newTable(2)
		scripts, topics := map[int32]*script{}, map[int32]*topic{}
		for p := range int32(2) {
			scripts[p], topics[p] = newScript(p, 2), &topic{}
			target.seed(shape, scripts[p].of(), at(10))
			scripts[p].next(scripts[p].put(scripts[p].key("k", 0), "v"))
			topics[p].append(scripts[p].records...)
		}
		var mu sync.Mutex // guards what follows
		table := metaapi.Table{ID: 1, Name: "a", PartitionCount: 2, Inbound: []metaapi.Inbound{inbound("x", 2, "")}}
		led := map[int32]bool{0: true, 1: true}
		var startErr error
		started, ended := 0, 0
		change := func(fn func()) {
			mu.Lock()
			defer mu.Unlock()
			fn()
		}
		m := applier.NewManager(applier.ManagerOptions{
			Jobs: func() []applier.Job {
				mu.Lock()
				defer mu.Unlock()
				return applier.Jobs([]metaapi.Table{table}, func(p keys.PartitionID) bool { return led[p.Index] })
			},
			Start: func(j applier.Job) (applier.Options, func(), error) {
				mu.Lock()
				defer mu.Unlock()
				if startErr != nil {
					return applier.Options{}, nil, startErr
				}
				started++
				open := func(after stream.Position) (applier.Source, error) {
					s, err := topics[j.Source.Partition].open(after)
					return patient{Source: s}, err
				}
				return applier.Options{Open: open, Target: target}, func() { change(func() { ended++ }) }, nil
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- m.Run(ctx) }()
		expect := func(want string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			synctest.Wait()
			got := ""
			for _, r := range m.Reports() {
				got += fmt.Sprintf("%s %d:%d %s %q %d; ", r.Name, r.Partition.Table, r.Partition.Index, r.State, r.Why, r.Index)
			}
			change(func() { got += fmt.Sprintf("%d started, %d ended", started, ended) })
			if got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
		expect(`x 1:0 running "" 11; x 1:1 running "" 11; 2 started, 0 ended`)
		change(func() { led[0] = false })
		expect(`x 1:1 running "" 11; 2 started, 1 ended`)
		change(func() { table.Inbound[0] = inbound("x", 2, "for a while") })
		expect(`x 1:1 paused "for a while" 0; 2 started, 2 ended`)
		change(func() { table.Inbound[0], startErr = inbound("x", 2, ""), errors.New("no password") })
		expect(`x 1:1 misconfigured "no password" 0; 2 started, 2 ended`)
		change(func() { startErr = nil })
		expect(`x 1:1 running "" 11; 3 started, 2 ended`)
		change(func() { led[0], table.Inbound[0] = true, inbound("y", 2, "") })
		m.Notify()
		expect(`y 1:0 running "" 11; y 1:1 running "" 11; 5 started, 3 ended`)
		change(func() { table.Name = "b" }) // resyncs and bulk loads look the table up by its name
		expect(`y 1:0 running "" 11; y 1:1 running "" 11; 7 started, 5 ended`)
		topics[0].set(func(t *topic) { t.fail = errors.New("connection refused") })
		expect(`y 1:0 source-unreachable "connection refused" 11; y 1:1 running "" 11; 7 started, 5 ended`)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if change(func() { started -= ended }); started != 0 {
			t.Errorf("%d appliers did not end", started)
		}
		for _, s := range scripts {
			if !target.at(shape, s.of(), s.prev) {
				t.Errorf("partition %s did not arrive", s.of())
			}
		}
	})
}
