package meta

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// loaded is a cluster of three nodes at rest with a table t, whose partitions report the given reads.
type loaded struct {
	*fakeCluster
	reads map[keys.PartitionID]int64
	dirs  map[keys.ReplicaID]string
}

func newLoaded(t *testing.T) *loaded {
	c := &loaded{newFakeCluster(t, 1, 3), map[keys.PartitionID]int64{}, map[keys.ReplicaID]string{}}
	for _, s := range c.metas {
		s.opts.Load.Enabled, s.opts.Load.MinLoad = true, 500
	}
	c.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) {
		if r.SizeBytes, r.Dir = 10, c.dirs[r.ID()]; r.Role == metaapi.RoleLeader {
			r.Load = &metaapi.Load{Reads: c.reads[r.Partition]}
		}
	}
	c.step(3 * time.Second)
	c.command(cmd("create t 32 3"))
	c.step(2 * time.Minute)
	return c
}

// heat makes six partitions that one node leads hot, and all others idle.
func (c *loaded) heat(node keys.NodeID) {
	clear(c.reads)
	l := c.leader().lead
	for _, p := range l.state.sortedPartitions() {
		if l.parts.ledBy(p) == node && len(c.reads) < 6 {
			c.reads[p.ID] = 400
		}
	}
}

func (c *loaded) busiest() (ofMean float64) {
	for _, l := range placement.Loads(c.leader().lead.balancer.topology()) {
		ofMean = max(ofMean, l.OfMean)
	}
	return ofMean
}

// terms grows with each change of a leader.
func (c *loaded) terms() (sum uint64) {
	for _, g := range c.groups {
		sum += g.term
	}
	return sum
}

func (c *loaded) wantStill(d time.Duration, why string) {
	c.t.Helper()
	before := c.terms()
	if c.step(d); c.terms() != before {
		c.t.Fatalf("%d leaders moved %s", c.terms()-before, why)
	}
}

func (c *loaded) balance(method string) (b admin.Balance) {
	code, body := c.request(c.store.leader, method, "/api/v1/cluster/balance", "")
	if err := json.Unmarshal([]byte(body), &b); err != nil || code != http.StatusOK {
		c.t.Fatalf("%d %s: %v", code, body, err)
	}
	return b
}

//suite:norace
func TestLoadIsBalancedOnceItLasts(t *testing.T) {
	testenv.Slow(t)
	c := newLoaded(t)
	c.heat(1)
	c.wantStill(20*time.Second, "for a short burst")
	clear(c.reads)
	c.wantStill(time.Minute, "after a burst")

	c.heat(1)
	c.step(time.Minute)
	if got := c.busiest(); got != 1 {
		t.Fatalf("the busiest node has %.2fx the mean", got)
	}
	c.store.elect(2) // it has no cooldowns to rely on
	c.wantStill(10*time.Minute, "under steady load")
}

//suite:norace
func TestBalanceExplainsAndStarts(t *testing.T) {
	c := newLoaded(t)
	c.heat(2)
	c.step(2 * time.Second)
	plan := c.balance(http.MethodGet)
	if len(plan.Moves) != 4 || plan.Nodes[1].OfMean != 3 || !strings.Contains(strings.Join(plan.Notes, ""), "balancing starts after 30s") {
		t.Fatalf("%+v", plan)
	}
	if m := plan.Moves[0]; m.What != admin.MoveLeader || m.From != 2 || m.Goal != "load" || !strings.Contains(m.Reason, "node 2 has 3.00x") {
		t.Fatalf("%+v", m)
	}
	c.wantStill(5*time.Second, "for a dry run")
	c.balance(http.MethodPost)
	c.step(5 * time.Second)
	if got := c.busiest(); got != 1 {
		t.Fatalf("the busiest node has %.2fx the mean", got)
	}

	// Only the two partitions that came to node 1 stay hot. They wait for their cooldown.
	c.step(time.Minute)
	l := c.leader().lead
	for id := range c.reads {
		if c.reads[id] = 0; l.parts.ledBy(l.state.partitions[id]) == 1 {
			c.reads[id] = 2000
		}
	}
	c.wantStill(3*time.Minute, "within their cooldown")
	c.step(2 * time.Minute)
	if got := c.busiest(); got != 1.5 {
		t.Fatalf("after the cooldown the busiest node has %.2fx the mean", got)
	}
}

func TestOldNodeSuspendsLoadBalancing(t *testing.T) {
	c := newLoaded(t)
	c.heat(1)
	c.leader().lead.state.version = versionRow{}
	c.nodes[3].old = true
	c.wantStill(3*time.Minute, "although a node reports no load")
	if notes := strings.Join(c.balance(http.MethodGet).Notes, ""); !strings.Contains(notes, "node 3 reports no load") {
		t.Fatal(notes)
	}
}

//suite:norace
func TestMovesBetweenDisksKeepToTheBudget(t *testing.T) {
	testenv.Slow(t)
	c := newLoaded(t)
	c.leader().opts.Load.BytesPerHour = 15
	n := c.nodes[2]
	n.disks = []metaapi.Disk{{Dir: "/a", CapacityBytes: 1000, AvailableBytes: 300}, {Dir: "/b", CapacityBytes: 1000, AvailableBytes: 900}}
	for id := range n.disk.replicas {
		c.dirs[id] = "/a"
	}
	order := func() (move metaapi.DiskMove) {
		c.leader().Heartbeat(c.heartbeatAnew(n), func(r *metaapi.HeartbeatReply, _ error) { move = r.DiskMove })
		return move
	}
	for range 2 {
		c.step(time.Minute)
		move := order()
		if move.Dir != "/b" || c.dirs[move.Replica] != "/a" || c.groups[move.Replica.Partition].leader == move.Replica.Member {
			t.Fatalf("order %+v", move)
		}
		c.dirs[move.Replica] = "/b"
	}
	if c.step(10 * time.Minute); order().Dir != "" {
		t.Fatal("a replica is moved beyond the budget")
	}
	if c.step(12 * time.Minute); order().Dir == "" {
		t.Fatal("the budget does not return")
	}
	c.kill(c.nodes[3])
	if c.step(5 * time.Second); order().Dir != "" {
		t.Fatal("a follower is moved while its partition needs it for a majority")
	}
}

// A minute stands for an hour.
//
//suite:norace
func TestMoveBetweenDisksExpiresOnlyWithoutProgress(t *testing.T) {
	testenv.Slow(t)
	c := newLoaded(t)
	c.leader().opts.OperatorExpiry /= 60
	n, amend, copied := c.nodes[2], c.amend, uint64(0)
	n.disks = []metaapi.Disk{{Dir: "/a", CapacityBytes: 1000, AvailableBytes: 300}, {Dir: "/b", CapacityBytes: 1000, AvailableBytes: 900}}
	for id := range n.disk.replicas {
		c.dirs[id] = "/a"
	}
	c.amend = func(n *fakeNode, r *metaapi.ReplicaReport) {
		amend(n, r)
		r.MovedBytes = copied
	}
	moving := func() keys.ReplicaID { return c.leader().lead.balancer.pacer.diskMoveOf(n.id).Replica }
	c.step(time.Minute)
	first := moving()
	for hour := range 8 {
		copied++
		if c.step(time.Minute); moving() != first || first.Member == 0 {
			t.Fatalf("the move of %s is given up in hour %d", first, hour)
		}
	}
	for hour := range 7 { // attempts that fail earlier than the first are no progress
		copied = uint64(hour)
		c.step(time.Minute)
	}
	if moving() == first {
		t.Error("a stalled move continues")
	}
}

func TestBalanceShowsNoFiguresOfADeadNode(t *testing.T) {
	c := newLoaded(t)
	c.heat(1)
	c.kill(c.nodes[3])
	c.step(20 * time.Second)
	nodes := c.balance(http.MethodGet).Nodes
	if nodes[0].Down || nodes[2] != (admin.NodeBalance{ID: 3, Down: true, Replicas: 32}) {
		t.Errorf("%+v", nodes)
	}
}
