package export

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Both histories share timeline 1 up to entry 10, which has timestamp 100. The target went on with
// timeline 2, up to timestamp 500.
func TestOverlap(t *testing.T) {
	first, lost := stream.Timeline{ID: 1, From: 2}, stream.Timeline{ID: 2, From: 11}
	trail := func(index uint64, list ...stream.Timeline) stream.Trail {
		return stream.Trail{Timelines: stream.NewTimelines(list...), Index: index}
	}
	start := stream.Hole{Before: 20, Index: 3}
	log := func(holes stream.Holes, later ...stream.Timeline) *Header {
		return &Header{
			Cluster: 1, Table: 1, Partitions: 1, Holes: append(stream.Holes{start}, holes...),
			Trail: trail(30, append([]stream.Timeline{first}, later...)...),
		}
	}
	tail := log(stream.Holes{{After: 120, Before: 900, Index: 14}}, stream.Timeline{ID: 3, From: 13})
	for _, c := range []struct {
		name          string
		peer          *Header
		seed          stream.Seeding
		after, before hlc.Timestamp
	}{
		{name: "the hole covers the lost writes", peer: log(stream.Holes{{After: 100, Before: 900, Index: 12}}, stream.Timeline{ID: 3, From: 11})},
		{
			name: "the clock went back", after: 100, before: 511,
			peer: log(stream.Holes{{After: 100, Before: 200, Index: 12}}, stream.Timeline{ID: 3, From: 11}),
		},
		{
			name: "the shared term has uncommitted entries", peer: tail, after: 95, before: 121,
			seed: stream.Seeding{Lineage: stream.Lineage{Branches: []stream.Branch{{Timeline: 2, After: 95}}}},
		},
		{
			name: "and the target was seeded after the election", peer: tail, after: 100, before: 121,
			seed: stream.Seeding{Trail: trail(15, first, lost), Lineage: stream.Lineage{
				Histories: stream.Histories{{Holes: stream.Holes{start, {After: 100, Before: 130, Index: 12}}}},
			}},
		},
		{name: "and the target has no record of the election", peer: tail, after: 19, before: 121},
		{
			name: "a whole term was uncommitted", after: 100, before: 121,
			peer: log(stream.Holes{{After: 100, Before: 110, Index: 12}, {After: 120, Before: 900, Index: 15}},
				stream.Timeline{ID: 3, From: 11}, stream.Timeline{ID: 4, From: 14}),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			source := stream.PartitionOf{Cluster: 1, Table: 1}
			c.seed.Source, c.seed.Partitions, c.seed.Done = source, 1, true
			target := &Header{
				Cluster: 2, Partitions: 1, HLC: 510, Seeds: []stream.Seeding{c.seed},
				Inbound: []Inbound{{Source: source, Closed: 500, Trail: trail(40, first, lost)}},
			}
			var got stream.Hole
			if overlap, found := target.Overlap(c.peer); found {
				got = overlap.Holes[0]
			}
			if got.After != c.after || got.Before != c.before {
				t.Errorf("overlap from %d to %d, want %d to %d", got.After, got.Before, c.after, c.before)
			}
		})
	}
}
