package seed

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

func TestWhatAStandbyMayHaveRemoved(t *testing.T) {
	const peerID, ownID, thirdID = 1, 2, 3
	now := time.Unix(1_800_000_000, 0)
	recent, old := hlc.Of(now.Add(-time.Hour)), hlc.Of(now.Add(-2*settleWithin))
	peer := &export.Header{Cluster: peerID, Table: 1, Partitions: 1, Inbound: []export.Inbound{
		{Source: stream.PartitionOf{Cluster: ownID, Table: 1}, Partitions: 1, Closed: hlc.Of(now)},
	}}
	for _, c := range []struct {
		why        string
		from       uint8
		seed       stream.Seeding
		own, peers bool
	}{
		{"nothing has happened", peerID, stream.Seeding{}, false, false},
		{"the peer has lost history", peerID, stream.Seeding{Lineage: stream.Lineage{LostAt: recent}}, true, true},
		{"it did long ago", peerID, stream.Seeding{Lineage: stream.Lineage{LostAt: old}}, false, false},
		{"a failback to the peer", peerID, stream.Seeding{Yield: 1, Begun: recent}, false, false},
		{"a failback to a third site", thirdID, stream.Seeding{Yield: 1, Begun: recent}, true, false},
		{"one of long ago", thirdID, stream.Seeding{Yield: 1, Begun: old}, false, false},
		{"a resync soon after one", thirdID, stream.Seeding{Yield: recent.Time().Unix(), Yielded: recent.Time().Unix(), Begun: recent}, true, false},
		{"a resync long after one", thirdID, stream.Seeding{Yield: old.Time().Unix(), Yielded: old.Time().Unix(), Begun: recent}, false, false},
	} {
		c.seed.Source, c.seed.Partitions, c.seed.Done = stream.PartitionOf{Cluster: c.from, Table: 1}, 1, true
		h := &export.Header{Cluster: ownID, Table: 1, Partitions: 1, ReadOnly: "a standby", Seeds: []stream.Seeding{c.seed}}
		s := standbyOf([]*export.Header{h}, []*export.Header{peer})
		for origin, want := range map[uint8]bool{ownID: c.own, peerID: c.peers} {
			row := &export.Row{Value: mutation.Value{Timetag: hlc.NewTimetag(old, origin, false)}}
			if got := s.mayHaveRemoved(row); got != want {
				t.Errorf("%s: a row of cluster %d: %t, want %t", c.why, origin, got, want)
			}
		}
	}
}
