package collect

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// third is cluster 3, which has applied clusters 1 and 2 up to closed.
type third struct {
	closed hlc.Timestamp
	table  metaapi.Table
	link   admin.Link // with cluster 2
	peer   peer
	synced int64 // the number of its last sync from cluster 1
}

func newThird(standby bool, closed time.Time) *third {
	config := links.Encode(&links.InboundConfig{SourceTableID: 7, SourcePartitions: 1})
	s := &third{closed: hlc.Of(closed), table: metaapi.Table{PartitionCount: 1}}
	s.table.Inbound = []metaapi.Inbound{{Link: "1", Cluster: 1, Config: config}, {Link: "2", Cluster: 2, Config: config}}
	if s.link.TableRole = (&admin.TableRole{Sources: []admin.ThirdSource{{RemoteID: 1}}}); standby {
		s.link.Stream = new(admin.LinkStream)
	}
	return s
}

func (s *third) Positions() []stream.Stored {
	return []stream.Stored{{Source: of(1, 0), Closed: s.closed}, {Source: of(2, 0), Closed: s.closed}}
}

func (s *third) Seeds() []stream.Seeding {
	return []stream.Seeding{{Source: of(1, 0), Done: true, Number: s.synced}, {Source: of(2, 0), Done: true}}
}

// poll finds that cluster 2 has the writes of cluster 1 up to has.
func (s *third) poll(has hlc.Timestamp, heard bool) {
	heads := Target{{Cluster: 2, Partitions: 1, Inbound: []export.Inbound{{Source: of(1, 0), Partitions: 1, Closed: has}}}}
	s.peer = s.peer.next(&s.link, heads, heard)
}

// bound is for the tombstones of cluster 1, whose link is at a sync number in the control plane.
func (s *third) bound(seed int64) hlc.Timestamp {
	origin := peer{heads: Target{{Cluster: 1, Partitions: 1}}, seed: seed}
	c := &Collector{targets: map[int32]map[string]peer{0: {"1": origin, "2": s.peer}}}
	return c.Collectable(&s.table, 0, s, 1)
}

// After the failback, the vector of cluster 2 jumps over the deletes that cluster 1 has rolled back.
func TestTombstonesOutlastAMissedFailback(t *testing.T) {
	for _, standby := range []bool{false, true} {
		s := newThird(standby, time.Now())
		failover := s.closed - 1000
		expect := func(when string, seed int64, want hlc.Timestamp) {
			t.Helper()
			if got := s.bound(seed); got != want {
				t.Errorf("standby %t, %s: %d, want %d", standby, when, got, want)
			}
		}
		s.poll(failover, true)
		s.poll(s.closed, true)
		expect("last heard just before the failback", 0, failover)
		s.poll(s.closed, false)
		expect("only the nodes answer", 0, failover)
		s.poll(s.closed, true)
		expect("only the control plane knows", 1, 0)
		s.table.Inbound[0].Seed = 1
		expect("before the resync", 1, 0)
		s.synced = 1
		expect("after the resync", 1, s.closed)
	}
}

func TestStoppedLinkKeepsOnlyTombstonesThatAPeerLacks(t *testing.T) {
	for _, standby := range []bool{false, true} {
		for _, age := range []time.Duration{time.Hour, 2 * absence} {
			s := newThird(standby, time.Now().Add(-age))
			s.table.Inbound[0].Paused = "cluster 2 has taken over"
			has := s.closed - 1000
			s.poll(has, true)
			if s.poll(has, true); s.bound(0) != has {
				t.Errorf("standby %t, after %s: %d, want %d", standby, age, s.bound(0), has)
			}
		}
	}
}
