package handover

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// A partition is seeded once it has the rows of all partitions of the other cluster that have some for it, also where it has heard of one of them only.
func TestResynced(t *testing.T) {
	to, from := &Site{Table: direct.Table{Partitions: 2}}, &Site{Remote: admin.Remote{ID: 3}, Table: direct.Table{ID: 7, Partitions: 4}}
	head := export.Header{Partition: 1}
	add := func(p int32, seeding stream.Seeding) {
		seeding.Source = stream.PartitionOf{Cluster: 3, Table: 7, Partition: p}
		head.Inbound = append(head.Inbound, export.Inbound{Source: seeding.Source, Position: stream.Position{Index: 40}})
		head.Seeds = append(head.Seeds, seeding)
	}
	add(1, stream.Seeding{Done: true, Yield: 5})
	if resynced(&head, to, from, 5) {
		t.Error("partition 3 has rows for it as well")
	}
	add(3, stream.Seeding{Done: true, Yield: 4})
	if resynced(&head, to, from, 5) {
		t.Error("partition 3 has brought its rows before the cluster had to give way")
	}
	if !resynced(&head, to, from, 4) {
		t.Error("all rows are there")
	}
	head.Seeds[1].Done = false
	if resynced(&head, to, from, 0) {
		t.Error("a seed goes on")
	}
}
