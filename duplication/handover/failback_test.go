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
	if hasResynced(&head, to, from, 5) {
		t.Error("partition 3 has rows for it as well")
	}
	add(3, stream.Seeding{Done: true, Yield: 4})
	if hasResynced(&head, to, from, 5) {
		t.Error("partition 3 has brought its rows before the cluster had to give way")
	}
	if !hasResynced(&head, to, from, 4) {
		t.Error("all rows are there")
	}
	head.Seeds[1].Done = false
	if hasResynced(&head, to, from, 0) {
		t.Error("a seed goes on")
	}
}

func TestResyncNeedsEveryPartitionOfTheLinkedTable(t *testing.T) {
	k := &admin.Link{RemoteID: 3, Seed: 9}
	k.Inbound = &admin.LinkInbound{Config: []byte(`{"source_table_id":7,"source_partitions":2}`)}
	type record struct {
		table, partition, count int32
		incarnation             string
		number                  int64
		done                    bool
	}
	for name, c := range map[string]struct {
		others []record // beside the finished one of partition 0
		want   bool
	}{
		"finished":                       {[]record{{7, 1, 2, "new", 9, true}}, false},
		"finished by an earlier release": {[]record{{7, 1, 2, "", 9, true}}, false},
		"running":                        {[]record{{7, 1, 2, "new", 9, false}}, true},
		"requested":                      {[]record{{7, 1, 2, "new", 8, true}}, true},
		"never begun":                    {nil, true},
		"only of the predecessor":        {[]record{{6, 1, 2, "old", 8, true}}, true},
		"which had the same id":          {[]record{{7, 1, 2, "old", 8, true}}, true},
		"and the same number":            {[]record{{7, 1, 2, "old", 9, true}}, true},
		"the predecessor's never ends":   {[]record{{7, 1, 2, "new", 9, true}, {6, 1, 2, "old", 9, false}}, false},
		"the predecessor was larger":     {[]record{{7, 1, 2, "new", 9, true}, {7, 3, 4, "old", 8, true}}, false},
		"split":                          {[]record{{7, 1, 4, "new", 9, true}, {7, 3, 4, "new", 9, true}}, false},
		"split, and the child is left":   {[]record{{7, 1, 4, "new", 9, true}, {7, 3, 4, "new", 8, true}}, true},
	} {
		h := export.Header{Partitions: 1}
		for _, r := range append(c.others, record{7, 0, 2, "new", 9, true}) {
			s := stream.Seeding{Partitions: r.count, Number: r.number, Done: r.done}
			s.Source, s.Incarnation = stream.PartitionOf{Cluster: 3, Table: r.table, Partition: r.partition}, r.incarnation
			h.Seeds, h.Inbound = append(h.Seeds, s), append(h.Inbound, export.Inbound{Source: s.Source, Partitions: r.count})
		}
		if got := syncIsPending(k, []export.Header{h}); got != c.want {
			t.Errorf("%s: resyncing is %t", name, got)
		}
	}
}
