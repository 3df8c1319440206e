package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
)

// roundTrips are those between the nodes 1 and 2, 1 and 3, and 2 and 3.
type roundTrips [3]time.Duration

var (
	regions    = roundTrips{30 * time.Millisecond, 50 * time.Millisecond, 60 * time.Millisecond}
	continents = roundTrips{150 * time.Millisecond, 150 * time.Millisecond, 150 * time.Millisecond}
)

// distant is a settled cluster of three nodes, in which node 1 leads the group under test.
type distant struct {
	*impairing
	group *replica.Group
}

func newDistant(t *testing.T, trips roundTrips) *distant {
	t.Cleanup(seedRaft(*seedFlag))
	w := NewWorld(*seedFlag)
	o := RandomOptions(w)
	o.Nodes, o.BalanceAfter, o.RepairDelay = 3, time.Hour, time.Hour
	o.MaxInflightEntries, o.OverlapBytes, o.MaxQueuedWrites = 4, 16<<10, 16384
	s := &distant{impairing: &impairing{Cluster: NewCluster(w, o), t: t, table: &Table{Name: "t", Partitions: 2}}}
	t.Cleanup(s.End)
	s.Net.distance = map[[2]keys.NodeID]time.Duration{
		{1, 2}: trips[0] / 2, {1, 3}: trips[1] / 2, {2, 3}: trips[2] / 2,
		{2, 1}: trips[0] / 2, {3, 1}: trips[1] / 2, {3, 2}: trips[2] / 2,
	}
	s.CreateTable(s.table)
	w.Await(CheckServing, settleLimit, "a table", func() (string, bool) { return "no answer", s.table.ID != 0 })
	s.pass(4 * time.Second)
	s.terms(nil)
	id := keys.PartitionID{Table: s.table.ID}
	s.group = s.Node(1).Group(id)
	if leader, _ := s.leaderOf(id); leader != s.group {
		must(leader.TransferLeader(s.group.ID().Member))
	}
	s.pass(2 * time.Second)
	return s
}

// writeCounts describes the writes of distant.write.
type writeCounts struct{ done, late, mostEntries int }

// write runs clients that each wait for a write before the next. A write that takes longer than limit is late.
func (s *distant) write(clients int, lasts, limit time.Duration) (n writeCounts) {
	hashKey := []byte("k")
	for keys.PartitionOf(keys.Hash(hashKey), s.table.Partitions) != 0 {
		hashKey[0]++
	}
	process, end := s.Node(1).Process, s.W.Now()+lasts
	var next func()
	next = func() {
		began := s.W.Now()
		if began >= end {
			return
		}
		n.mostEntries = max(n.mostEntries, s.group.Queues().Inflight)
		put := mutation.Mutation{Op: mutation.OpPut, Key: keys.Encode(hashKey, nil)}
		s.group.Propose(&replica.Write{RouteKey: hashKey, Mutations: []mutation.Mutation{put}, Done: func(r replica.Result) {
			if n.done++; r.Err != nil || s.W.Now()-began > limit {
				n.late++
			}
			process.Later(s.W.Between(0, 4*time.Millisecond), next)
		}})
	}
	for range clients {
		process.Later(s.W.Between(0, 4*time.Millisecond), next)
	}
	s.pass(lasts)
	return n
}

func TestWritesTakeOneRoundTrip(t *testing.T) {
	for name, c := range map[string]struct {
		trips   roundTrips
		clients int
		third   Link // to and from node 3
	}{
		"one client":       {regions, 1, Link{}},
		"32 clients":       {regions, 32, Link{}},
		"continents":       {continents, 32, Link{}},
		"128 clients":      {continents, 128, Link{}},
		"slow third site":  {regions, 8, Link{Delay: 300 * time.Millisecond}},
		"lossy third site": {regions, 8, Link{Loss: 0.5}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDistant(t, c.trips)
			for _, other := range []keys.NodeID{1, 2} {
				s.Net.Set(other, 3, c.third)
				s.Net.Set(3, other, c.third)
			}
			limit := c.trips[0] * 12 / 10
			if n := s.write(c.clients, 2*time.Second, limit); n.done < 10*c.clients || n.late > n.done/10 {
				t.Errorf("%d of %d writes failed or took over %v", n.late, n.done, limit)
			}
		})
	}
}

func TestNearMajorityKeepsBatching(t *testing.T) {
	s := newDistant(t, roundTrips{0, 50 * time.Millisecond, 50 * time.Millisecond})
	for _, n := range s.All() {
		n.SlowDisk = 30 * time.Millisecond
	}
	// One entry is uncommitted, and two more may wait to be applied.
	if n := s.write(8, 22*time.Second, time.Second); n.done == 0 || n.mostEntries > 3 {
		t.Errorf("slow disks and a distant minority: %+v", n)
	}
}

func TestLeaseLastsOverDistance(t *testing.T) {
	for _, trips := range []roundTrips{regions, continents} {
		t.Run(fmt.Sprint(trips), func(t *testing.T) {
			s, refused := newDistant(t, trips), 0
			s.Node(1).Process.Loop(0, func() time.Duration {
				if s.group.TryRead(func(replica.View) error { return nil }) != nil {
					refused++
				}
				return 5 * time.Millisecond
			})
			s.write(2, time.Second, time.Second)
			s.pass(2 * fallAsleep)
			s.Node(2).Pause()
			s.pass(2 * time.Second)
			if refused > 0 {
				t.Errorf("%d reads found no lease", refused)
			}
		})
	}
}

func TestLeaderThatIsCutOffOneWayIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		in, out Link
		clients int
	}{
		"inbound, idle":  {in: Link{Cut: true}},
		"inbound, busy":  {in: Link{Cut: true}, clients: 4},
		"outbound, idle": {out: Link{Cut: true}},
		"outbound, busy": {out: Link{Cut: true}, clients: 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDistant(t, regions)
			s.write(c.clients, s.W.Between(time.Second/2, time.Second), time.Second)
			for _, other := range []keys.NodeID{2, 3} {
				s.Net.Set(other, 1, c.in)
				s.Net.Set(1, other, c.out)
			}
			began := s.W.Now()
			s.W.Await(CheckServing, 2500*time.Millisecond, "another leader", func() (string, bool) {
				g, _ := s.leaderOf(s.group.ID().Partition)
				return "none serves", g != nil && g != s.group
			})
			s.pass(0)
			t.Logf("replaced after %v", s.W.Now()-began)
		})
	}
}
