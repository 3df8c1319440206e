package seed

import (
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
		s := &seeder{opts: Options{Of: of}, lineage: &lineage{source: c.source, heads: []*export.Header{c.target}}}
		c.target.Seeds = append(c.target.Seeds, stream.Seeding{Source: of, Partitions: 1, Done: true, Lineage: s.record()})
		misses := func(at hlc.Timestamp) bool {
			return c.target.Histories().Miss(keys.Encode([]byte("k"), nil), hlc.NewTimetag(at, 1, false))
		}
		if misses(100) != c.inHole || misses(121) || len(s.record().Abandoned) > 1 {
			t.Errorf("%s: %+v", name, c.target.Histories())
		}
	}
}
