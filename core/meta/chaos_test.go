package meta

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	seeds = flag.Uint64("seeds", testenv.Soak[uint64](12, 40), "random histories to run")
	every = flag.Bool("every-fault", false, "hit each write by each fault, not by one or two of the six ways")
)

// story is a life of a cluster that passes through every kind of write. Client commands may fail at a fault; they are repeated.
func (c *fakeCluster) story() {
	create := func(name string, partitions, replicas int32) {
		c.insist(func() wire.ErrorCode {
			var resp wire.CreateAppResponse
			o := wire.CreateAppOptions{PartitionCount: partitions, ReplicaCount: replicas, SuccessIfExist: true, AppType: "pegasus"}
			c.callAt(c.anyMeta(), wire.RPCCreateApp, &wire.CreateAppRequest{AppName: name, Options: o}, &resp)
			return resp.Err
		})
	}
	c.step(3 * time.Second)
	create("t", 4, 3)
	create("u", 2, 2)
	c.step(5 * time.Second)
	c.insist(func() wire.ErrorCode {
		var resp wire.DropAppResponse
		q := &wire.DropAppRequest{AppName: "u", Options: wire.DropAppOptions{SuccessIfNotExist: true, ReserveSeconds: 20}}
		c.callAt(c.anyMeta(), wire.RPCDropApp, q, &resp)
		return resp.Err
	})
	c.kill(c.nodes[1])
	c.step(10 * time.Second)
	c.wipe(c.nodes[1])
	c.start(c.nodes[1])
	c.step(20 * time.Second)
	c.insist(func() wire.ErrorCode {
		var resp wire.SetMaxReplicaCountResponse
		c.callAt(c.anyMeta(), wire.RPCSetMaxReplicaCount, &wire.SetMaxReplicaCountRequest{AppName: "t", MaxReplicaCount: 2}, &resp)
		return resp.Err
	})
	c.kill(c.nodes[2])
	c.step(60 * time.Second)
	c.start(c.nodes[2])
}

func (c *fakeCluster) anyMeta() *Service { return c.metas[c.metaLeader()] }

// insist repeats a command until it is answered as wanted. What is refused for good fails the test.
func (c *fakeCluster) insist(f func() wire.ErrorCode) {
	for range 30 {
		switch code := f(); code {
		case wire.ErrOK:
			return
		case wire.ErrForwardToOthers, wire.ErrServiceNotActive, wire.ErrTimeout, wire.ErrBusyCreating:
			c.step(time.Second)
		default:
			c.t.Fatalf("a command is refused: %s", code)
		}
	}
	c.t.Fatal("a command is not carried out")
}

// calm lets everything come to rest and checks that it is whole.
func (c *fakeCluster) calm(tables int) {
	c.store.fault = nil
	for range 10 {
		c.step(60 * time.Second)
		if c.settled() {
			break
		}
	}
	l := c.leader().lead
	if l == nil {
		c.t.Fatal("nobody leads the control plane")
	}
	if len(l.state.tables) != tables {
		c.t.Errorf("%d tables, want %d", len(l.state.tables), tables)
	}
	for _, p := range l.state.sortedPartitions() {
		t := l.state.tables[p.ID.Table]
		if h := l.parts.healthOf(t, p); t.Status != metaapi.TableAvailable || !h.healthy || p.Operator != nil || len(p.Members) != int(t.ReplicaCount) {
			c.t.Errorf("at rest %s of a %s table has %d members of %d, operator %v, health %+v, waiting %q",
				p.ID, t.Status, len(p.Members), t.ReplicaCount, p.Operator, h, l.balancer.waiting[p.ID])
		}
	}
	if b := l.balancer.balanceCount(); b.Total != 0 {
		c.t.Errorf("at rest %+v are outstanding", b)
	}
	c.checkReplicas(l)
}

func (c *fakeCluster) settled() bool {
	l := c.leader().lead
	if l == nil || l.balancer.balanceCount().Total != 0 {
		return false
	}
	for _, p := range l.state.partitions {
		if p.Operator != nil || !l.parts.healthOf(l.state.tables[p.ID.Table], p).healthy {
			return false
		}
	}
	return true
}

// checkReplicas finds replicas that nobody asked for, and members without one.
func (c *fakeCluster) checkReplicas(l *leading) {
	want := map[keys.ReplicaID]keys.NodeID{}
	for _, p := range l.state.partitions {
		for _, m := range p.Members {
			want[keys.ReplicaID{Partition: p.ID, Member: m.Number}] = m.Node
		}
	}
	for id, n := range c.nodes {
		for rid := range n.disk.replicas {
			if want[rid] != id {
				c.t.Errorf("node %d holds %s, which nobody needs", id, rid)
			}
			delete(want, rid)
		}
	}
	for rid, id := range want {
		c.t.Errorf("node %d lacks %s", id, rid)
	}
}

// Each write of the story in turn is hit by each fault: the leader is gone, and another one has to go on from what is durable.
//
//suite:norace
func TestFailoverAtEveryWrite(t *testing.T) {
	testenv.Slow(t)
	c := newFakeCluster(t, 3, 4)
	c.story()
	c.calm(1)
	writes := c.store.writes
	if t.Failed() {
		t.FailNow()
	}
	if writes < 40 {
		t.Fatalf("the story makes %d writes: too few to be a test", writes)
	}
	for way := range 6 {
		for at := range writes {
			if *every || (at+way)%testenv.Soak(6, 3) == 0 {
				failAt(t, at, fault(1+way/2), way%2 == 0)
			}
		}
	}
}

// failAt tells the story with one write, counted from 0, that fails.
func failAt(t *testing.T, at int, f fault, now bool) {
	c := newFakeCluster(t, 3, 4)
	c.store.now = now
	n := 0
	c.store.fault = func() fault {
		n++
		if n == at+1 {
			return f
		}
		return faultNone
	}
	c.story()
	c.calm(1)
	if t.Failed() {
		t.Fatalf("fault %d at write %d, told at once: %t", f, at, now)
	}
}

// Random events on nodes and metas, with writes failing at random. What must never happen is checked on the way, the end must be whole.
//
//suite:norace
func TestRandomHistories(t *testing.T) {
	for seed := range testenv.Count(*seeds/6, *seeds) {
		c := newFakeCluster(t, seed, 4+int(seed%3))
		r := rand.New(rand.NewPCG(seed, 77))
		c.store.now = seed%2 == 0
		if seed%3 != 0 {
			c.lossy = rand.New(rand.NewPCG(seed, 78))
		}
		c.step(3 * time.Second)
		c.insist(func() wire.ErrorCode {
			var resp wire.CreateAppResponse
			o := wire.CreateAppOptions{PartitionCount: 8, ReplicaCount: 3, SuccessIfExist: true, AppType: "pegasus"}
			c.callAt(c.anyMeta(), wire.RPCCreateApp, &wire.CreateAppRequest{AppName: "t", Options: o}, &resp)
			return resp.Err
		})
		c.step(5 * time.Second)
		c.store.fault = func() fault {
			if r.IntN(15) == 0 {
				return fault(1 + r.IntN(3))
			}
			return faultNone
		}
		for range 25 {
			c.event(r)
			c.step(time.Duration(1+r.IntN(20)) * time.Second)
		}
		for _, n := range c.nodes {
			if !n.up {
				c.start(n)
			}
			n.draining, n.stuck, n.impaired = false, false, ""
		}
		c.lossy = nil
		c.calm(1)
		if t.Failed() {
			t.Fatalf("seed %d:\n%s\n%s", seed, c.showPartitions(), c.showTruth())
		}
	}
}

// event does something to the cluster that every group survives.
func (c *fakeCluster) event(r *rand.Rand) {
	n := c.nodes[keys.NodeID(1+r.IntN(len(c.nodes)))]
	switch r.IntN(10) {
	case 0:
		c.store.elect(keys.NodeID(1 + r.IntN(3)))
	case 1: // a meta process dies and starts anew
		id := keys.NodeID(1 + r.IntN(3))
		if c.store.leader == id {
			c.store.leader = 0
		}
		c.startMeta(id)
	case 2:
		if c.expendable(n) {
			c.kill(n)
		}
	case 3, 4:
		if !n.up {
			c.start(n)
		}
	case 5:
		if c.expendable(n) {
			c.kill(n)
			c.wipe(n)
		}
	case 6:
		if c.expendable(n) && n.up {
			disk := n.disk.clone()
			c.step(10 * time.Second)
			c.kill(n)
			if c.expendable(n) {
				n.disk = disk
			}
		}
	case 7:
		if n.up && c.expendable(n) {
			c.loseOne(n)
		}
	case 8:
		n.draining = !n.draining
	case 9: // it cannot make replicas, and says so, or can again
		if n.stuck = !n.stuck; n.stuck {
			n.impaired = "none of its data directories can be used"
		} else {
			n.impaired = ""
		}
	}
}

// loseOne takes a replica from a disk that meta has confirmed. Before that a node must remember by itself what it made.
func (c *fakeCluster) loseOne(n *fakeNode) {
	l := c.anyMeta().lead
	if l == nil {
		return
	}
	for _, p := range l.state.sortedPartitions() {
		if m := on(p, n.id); m != nil && m.Confirmed {
			delete(n.disk.replicas, keys.ReplicaID{Partition: p.ID, Member: m.Number})
			return
		}
	}
}

// expendable says whether every group keeps its quorum, and one voter more would do, without the node.
func (c *fakeCluster) expendable(n *fakeNode) bool {
	for id, g := range c.groups {
		if !c.tableExists(id.Table) {
			continue
		}
		voters, up := 0, 0
		for _, m := range g.members {
			if m.Learner {
				continue
			}
			voters++
			if m.Node != n.id && c.runs(id, m) {
				up++
			}
		}
		if up < voters/2+1 {
			return false
		}
	}
	return true
}
