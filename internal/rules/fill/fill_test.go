package fill

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

func syncing() Partition {
	seed := stream.Seeding{
		Source: stream.PartitionOf{Cluster: 2, Table: 3, Partition: 1}, Partitions: 4, Begun: 5, Number: 6, First: true,
		Position: stream.Position{Generation: 7, Epoch: 1, Index: 8}, Lineage: stream.Lineage{Incarnation: "u/3/9"},
	}
	other := seed
	other.Source.Partition = 3
	table := &metaapi.Table{PartitionCount: 2, Linked: true, ReadOnly: "standby", Inbound: []metaapi.Inbound{{Cluster: 2}}}
	return Partition{Table: table, Seeds: []stream.Seeding{seed, other}}
}

// Replicas of all releases must agree on this, because it decides what a log entry does.
const goldenID = "sync-dce593a4e06da418e31635f15189ea60"

func TestWhatEndsALoad(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Partition)
		admits bool
	}{
		"nothing":          {func(*Partition) {}, true},
		"another order":    {func(p *Partition) { p.Seeds[0], p.Seeds[1] = p.Seeds[1], p.Seeds[0] }, true},
		"a resumed sync":   {func(p *Partition) { p.Seeds[0].Version, p.Seeds[0].Newest.Index = 9, 99 }, true},
		"an archive":       {func(p *Partition) { p.Table.Streams = []metaapi.Stream{{Standing: true}} }, true},
		"writes":           {func(p *Partition) { p.Table.ReadOnly = "" }, false},
		"no link":          {func(p *Partition) { p.Table.Inbound = nil }, false},
		"a second source":  {func(p *Partition) { p.Table.Inbound = append(p.Table.Inbound, metaapi.Inbound{Cluster: 3}) }, false},
		"another source":   {func(p *Partition) { p.Table.Inbound[0].Cluster = 3 }, false},
		"a third failover": {func(p *Partition) { p.Table.Inbound[0].Follows = 1 }, false},
		"a fence":          {func(p *Partition) { p.Positions = 1 }, false},
		"a split":          {func(p *Partition) { p.Table.PartitionCount = 4 }, false},
		"a restore":        {func(p *Partition) { p.Table.RestoredMicros = 1 }, false},
		"a newer snapshot": {func(p *Partition) { p.Seeds[1].Position.Index++ }, false},
		"a new request":    {func(p *Partition) { p.Seeds[1].Number++ }, false},
		"another filter":   {func(p *Partition) { p.Seeds[1].Prefixes = [][]byte{{1}} }, false},
		"copied rows":      {func(p *Partition) { p.Seeds[1].Next = keys.OwnPrefix }, false},
		"a further record": {func(p *Partition) { p.Seeds = append(p.Seeds, p.Seeds[0]) }, false},
	} {
		p := syncing()
		if c.change(&p); p.Admits(goldenID) != c.admits {
			t.Errorf("after %s, the load %s is admitted: %t", name, LoadID(p.Table.PartitionCount, p.Seeds), !c.admits)
		}
	}
}
