package replica

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// idleGroup returns a group whose members have all applied a write, and tick only when told to. They
// use ordinary heartbeats.
func idleGroup(t *testing.T) (c *cluster, leader *Group, followers []*Group) {
	c = newCluster(t, 3)
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return isShared(m) })
	for _, n := range c.nodes {
		n.stop()
		n.opts = func(o *HostOptions) { o.TickInterval = time.Hour }
		n.start()
	}
	c.create(3)
	leader = c.leader()
	c.mustPut(leader, 0)
	followers = []*Group{c.nodes[1].host.Group(c.p), c.nodes[2].host.Group(c.p)}
	testenv.Await(t, "all members to apply the write", func() bool {
		tickAll(t, c)
		return !slices.ContainsFunc(followers, func(g *Group) bool { return g.applied.Load() < leader.applied.Load() })
	})
	tickAll(t, c)
	tickAll(t, c)
	return c, leader, followers
}

func tickAll(t *testing.T, c *cluster) {
	for _, n := range c.nodes {
		n.host.Tick()
		awaitRounds(t, c)
	}
}

// awaitRounds waits until no member has work.
func awaitRounds(t *testing.T, c *cluster) {
	t.Helper()
	testenv.Await(t, "raft rounds to end", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			g := n.host.Group(c.p)
			g.mu.Lock()
			defer g.mu.Unlock()
			return g.raftQueued.Load() || g.ticks.Load() > 0 || g.inbox.len() > 0
		})
	})
}

// tickInRaft is a tick of a group that is not quiet at that moment.
func tickInRaft(t *testing.T, c *cluster, g *Group) {
	g.ticks.Add(1)
	g.host.wakeRaft(g)
	awaitRounds(t, c)
}

func TestIdleGroupKeepsItsLeaseWithoutRounds(t *testing.T) {
	c, leader, _ := idleGroup(t)
	var beats, responses atomic.Int64
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool {
		if isShared(m) {
			return true
		}
		if m.GetType() == raftpb.MsgHeartbeat {
			beats.Add(1)
		} else {
			responses.Add(1)
		}
		return false
	})
	lease := leader.lease.until.Load()
	const ticks = 100
	rounds := 0
	for range ticks {
		for _, n := range c.nodes {
			n.host.Tick()
			awaitRounds(t, c)
			g := n.host.Group(c.p)
			g.mu.Lock()
			if !g.quiet.checked {
				rounds++
			}
			g.mu.Unlock()
		}
	}
	if rounds > 6 { // a late wake-up from the write may cause one, and its messages some more
		t.Errorf("%d rounds in %d ticks of an idle group", rounds, ticks)
	}
	if b, r := beats.Load(), responses.Load(); b < ticks-2 || r < ticks-2 {
		t.Errorf("%d heartbeats and %d responses in %d ticks, want one for each of two members every second tick", b, r, ticks)
	}
	if leader.lease.until.Load() <= lease {
		t.Error("the lease was not extended")
	}
}

// A response that raft has not seen is a promise all the same (P3, P8).
func TestQuietResponseIsAPromise(t *testing.T) {
	c, leader, followers := idleGroup(t)
	c.net.lose(func(keys.NodeID, keys.NodeID, *raftpb.Message) bool { return true })
	g, term := followers[0], leader.soft.Load().term
	election := g.host.opts.ElectionTicks
	beat := transport.Envelope{Group: c.p, Msg: message(raftpb.MsgHeartbeat, 1, 2, term), Stamp: 1}
	g.deliver(inMessage{msg: beat.Msg, from: 1})
	awaitRounds(t, c)
	for range election - 1 {
		tickInRaft(t, c, g)
	}
	testenv.Await(t, "a quiet response", func() bool { _, ok := g.receiveQuietly(1, &beat, running.now()); return ok })

	askForVote := func() uint64 {
		vote := message(raftpb.MsgVote, 3, 2, term+1)
		vote.Index, vote.LogTerm = new(uint64(1000)), &term
		g.host.HandleRaft(3, []transport.Envelope{{Group: c.p, Msg: vote}})
		awaitRounds(t, c)
		return g.Status().Term
	}
	for range election - 1 {
		g.host.Tick()
		awaitRounds(t, c)
	}
	if askForVote() != term {
		t.Fatal("voted within an election timeout of its response")
	}
	g.host.Tick()
	awaitRounds(t, c)
	if askForVote() == term {
		t.Fatal("did not vote after an election timeout: skipped ticks were lost")
	}
}

// Raft deposes a leader that has heard no quorum for an election timeout.
func TestQuietResponsesCountForTheQuorum(t *testing.T) {
	c, leader, _ := idleGroup(t)
	c.net.lose(func(keys.NodeID, keys.NodeID, *raftpb.Message) bool { return true })
	term := leader.soft.Load().term
	response := transport.Envelope{Group: c.p, Msg: message(raftpb.MsgHeartbeatResp, 2, 1, term)}
	for i := range 3 * leader.host.opts.ElectionTicks {
		if leader.Status().Role != "leader" {
			t.Fatalf("stepped down after %d ticks, although a follower answered", i)
		}
		testenv.Await(t, "a quiet response", func() bool { _, ok := leader.receiveQuietly(2, &response, running.now()); return ok })
		tickInRaft(t, c, leader)
	}
}

func TestQuietLeaderNoticesIsolation(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	old := c.leader()
	testenv.Await(t, "the leader to go quiet", func() bool {
		old.mu.Lock()
		defer old.mu.Unlock()
		return old.quiet.checked && old.quiet.settled
	})
	node := c.nodeOf(old).id
	c.net.lose(func(from, to keys.NodeID, _ *raftpb.Message) bool { return from == node || to == node })
	testenv.Await(t, "the leader to step down", func() bool { return old.Status().Role != "leader" })
	c.mustPut(c.leader(), 1)
}
