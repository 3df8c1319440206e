package seed

import (
	"context"
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Cluster 1 has replaced its table. Only cluster 3 has the old one's last row, of time 100, and passes
// it on. Cluster 2 has dated the replacement to 90.
func TestHoleOfAReplacedTableGoesWithItsRows(t *testing.T) {
	seeded := func(cluster uint8, from string, replaced hlc.Timestamp) *export.Header {
		return &export.Header{Cluster: cluster, Partitions: 1, HLC: 120, Seeds: []stream.Seeding{{
			Source: stream.PartitionOf{Cluster: 1, Table: 1}, Partitions: 1, Done: true,
			Lineage: stream.Lineage{Incarnation: from, Replaced: replaced},
		}}}
	}
	origin := func(incarnation string) *export.Header {
		return &export.Header{Cluster: 1, Table: 1, Partitions: 1, Incarnation: incarnation}
	}
	for name, c := range map[string]struct {
		source, target *export.Header
		inHole         bool
	}{
		"to the successor, unaware":   {seeded(3, "old", 0), origin("new"), true},
		"to the successor":            {seeded(3, "new", 110), origin("new"), true},
		"to a third cluster, unaware": {seeded(3, "old", 0), seeded(2, "new", 90), true},
		"to a third cluster":          {seeded(3, "new", 110), seeded(2, "new", 90), true},
		"nothing was replaced":        {seeded(3, "old", 0), origin("old"), false},
	} {
		of := stream.PartitionOf{Cluster: 3}
		s := newSeeder(Options{Of: of, Sources: 1, Targets: 1, Target: storingIn{header: c.target}})
		s.lineage = &lineage{source: c.source, holderHeads: []*export.Header{c.target}}
		s.record = stream.Seeding{Source: of, Partitions: 1, Done: true, Lineage: s.lineageRecord()}
		c.target.Seeds = append(c.target.Seeds, stream.Seeding{Source: of, Partitions: 1, Done: true, Lineage: s.lineageRecord()})
		misses := func(at hlc.Timestamp) bool {
			key, tag := keys.Encode([]byte("k"), nil), hlc.NewTimetag(at, 1, false)
			kept := c.target.Histories().Miss(key, tag)
			if brought := s.record.Histories.Miss(key, tag); brought != kept {
				t.Errorf("%s: at %d the hole counts in this seed: %t, in later ones: %t", name, at, brought, kept)
			}
			return kept
		}
		if misses(100) != c.inHole || misses(121) || len(s.lineageRecord().Abandoned) > 1 {
			t.Errorf("%s: %+v", name, c.target.Histories())
		}

		later := *c.source // an unaware source gets more rows of the old table during the seed
		later.HLC = 150
		unaware := c.inHole && later.Seeds[0].Replaced == 0
		if err := s.walk(t.Context(), span{}, snapshot{&later}, nil); err != nil || misses(150) != unaware || misses(151) {
			t.Errorf("%s, from a later snapshot: %+v, %v", name, c.target.Histories(), err)
		}
	}
}

// storingIn replaces the last seed of a header.
type storingIn struct {
	Target
	header *export.Header
}

func (s storingIn) Seed(_ context.Context, _ export.Partition, seed *stream.Seeding) error {
	s.header.Seeds[len(s.header.Seeds)-1] = *seed
	return nil
}

// snapshot has one empty frame.
type snapshot struct{ header *export.Header }

func (snapshot) Next() (*export.Frame, error) { return &export.Frame{}, nil }
func (s snapshot) Newest() *export.Header     { return s.header }
func (snapshot) Close()                       {}

// The target has left rows of cluster 3 to a seed. Its source returns on old disks, and has no hole yet.
func TestSeedFromASourceThatIsBehindAnEarlierOne(t *testing.T) {
	of, timelines := stream.PartitionOf{Cluster: 1, Table: 1}, stream.NewTimelines(stream.Timeline{ID: 7, From: 1})
	for index, behind := range map[uint64]bool{19: true, 20: false, 21: false} {
		at := stream.Position{Generation: 1, Epoch: 1, Index: index}
		s := newSeeder(Options{Of: of, Sources: 1, Targets: 1, Stream: "s"})
		s.lineage = compareLineage(&s.opts, &export.Header{
			Cluster: 1, Table: 1, Partitions: 1, HLC: 100, Trail: stream.Trail{Timelines: timelines, Index: index},
			Streams: []export.StreamAt{{Name: "s", Position: at}},
		}, []*export.Header{{Cluster: 2, Partitions: 1, Seeds: []stream.Seeding{{
			Source: of, Partitions: 1, Closed: 90, Vector: []stream.Origin{{Cluster: 3, Closed: 95}},
			Position: stream.Position{Generation: 1, Epoch: 1, Index: 20}, Trail: stream.Trail{Timelines: timelines, Index: 20},
		}}}})
		if err := s.checkLineage(t.Context(), at); errors.Is(err, errForkUnseen) != behind {
			t.Errorf("at %d: %v", index, err)
		}
		if s.unloggedHoles().Miss(keys.Encode([]byte("k"), nil), hlc.NewTimetag(94, 3, false)) != behind {
			t.Errorf("at %d: abandoned %+v", index, s.unloggedHoles())
		}
	}
}
