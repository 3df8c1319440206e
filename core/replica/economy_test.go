package replica

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestNoMessageForACommitIndexAlone: a member learns what is committed with the next entries or the next heartbeat. An answer to a heartbeat may
// be followed by an empty append, so none is on its way while messages are counted: time stands still, and of the one heartbeat that makes a new
// leader serve only member 2's answer arrives.
func TestNoMessageForACommitIndexAlone(t *testing.T) {
	c := newCluster(t, 3)
	for _, n := range c.nodes {
		n.stop()
		n.opts = func(o *HostOptions) { o.TickInterval, o.ElectionTicks = time.Hour, 10_000 } // those at the end depose nobody
		n.start()
	}
	var full, empty atomic.Int64
	c.net.drop = func(from, _ keys.NodeID, m *raftpb.Message) bool {
		switch {
		case m.GetType() == raftpb.MsgHeartbeatResp:
			return from == 3
		case m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0:
			full.Add(1)
		case m.GetType() == raftpb.MsgApp:
			empty.Add(1)
		}
		return false
	}
	c.create(3)
	g := c.leader()
	c.mustPut(g, 0) // what the answer made the leader send is out by now
	full.Store(0)
	empty.Store(0)
	const writes = 200
	for i := range writes {
		c.mustPut(g, i)
	}
	if f, e := full.Load(), empty.Load(); f < writes || e > 0 {
		t.Errorf("%d writes: %d messages with entries, %d without", writes, f, e)
	}
	testenv.Await(t, "heartbeats to tell the others of the last write", func() bool {
		for _, n := range c.nodes { // followers apply what is left over on their own ticks
			n.host.Tick()
		}
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.host.Group(c.p).applied.Load() < g.applied.Load() })
	})
	c.equalDigests()
}

// Members that do not know of a committed change count votes by the old configuration. If the leader
// died before its next heartbeat, they could need its vote for ever. Time stands still here.
func TestMembersLearnOfAConfigurationChangeAtOnce(t *testing.T) {
	c := newCluster(t, 3)
	for _, n := range c.nodes {
		n.stop()
		n.opts = func(o *HostOptions) { o.TickInterval, o.ElectionTicks = time.Hour, 10_000 }
		n.start()
	}
	c.net.drop = func(from, _ keys.NodeID, m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgHeartbeatResp && from == 3
	}
	c.create(3)
	g := c.leader()
	c.mustPut(g, 0)
	before := g.Status().ConfIndex
	testenv.Must(t, g.AddLearner(Member{Number: 4, Node: 4}, before))
	testenv.Await(t, "every member to apply the change", func() bool {
		return !slices.ContainsFunc(c.groups(), func(g *Group) bool { return g.Status().ConfIndex == before })
	})
}

// TestLostEntriesAreNoticed: without further writes, the answer to a heartbeat makes a leader find out that entries did not arrive.
func TestLostEntriesAreNoticed(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	for i := range 3 {
		c.mustPut(g, i)
	}
	c.equalDigests()
	victim := keys.NodeID(1)
	if c.nodeOf(g).id == victim {
		victim = 2
	}
	c.net.lose(func(_, to keys.NodeID, m *raftpb.Message) bool {
		return to == victim && m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0
	})
	for i := range 3 {
		c.mustPut(g, 100+i)
	}
	c.net.lose(nil)
	c.equalDigests()
}

func (c *cluster) mustPut(g *Group, i int) {
	c.t.Helper()
	if r := put(g, key(i), "v"); r.Err != nil {
		c.t.Fatalf("put %d: %v", i, r.Err)
	}
}
