package replica

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// P5: a restarted replica behind the gate says nothing, however long others ask it and although the group needs it; once confirmed it
// takes part, and what was acknowledged before is there.
func TestGatedReplicaIsSilent(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, 3)
	c.create(3)
	if r := put(c.leader(), key(1), "before"); r.Err != nil {
		t.Fatal(r.Err)
	}
	for _, n := range c.nodes {
		n.stop()
	}
	var asked, said atomic.Int64
	c.net.lose(func(from, _ keys.NodeID, _ *raftpb.Message) bool {
		if from == 1 {
			asked.Add(1)
		} else {
			said.Add(1)
		}
		return false
	})
	for _, n := range c.nodes {
		n.opts = func(o *HostOptions) { o.Gated = n.id != 1 }
		n.start()
	}
	// The first node campaigns and nobody answers: several election time-outs pass.
	first := c.nodes[0].host.Group(c.p)
	testenv.Await(t, "the first node to ask for votes again and again", func() bool { return asked.Load() >= 10 })
	if n := said.Load(); n != 0 {
		t.Fatalf("%d messages left replicas behind the gate", n)
	}
	second := c.nodes[1].host.Group(c.p)
	if !second.Gated() || second.Status().Leader != 0 {
		t.Fatalf("gated %t, status %+v", second.Gated(), second.Status())
	}
	second.Admit()
	testenv.Await(t, "two of three to serve", func() bool { return first.Status().Serving || second.Status().Serving })
	if v, err := get(c.leader(), key(1)); v != "before" || err != nil {
		t.Fatalf("%q %v", v, err)
	}
	if third := c.nodes[2].host.Group(c.p); !third.Gated() || third.Status().Leader != 0 {
		t.Fatalf("the third replica heard of a leader behind the gate: %+v", third.Status())
	}
}

// A replica that is held does not run again, not even after a restart, also when it led; its files stay.
func TestHeldReplicaStops(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "before"); r.Err != nil {
		t.Fatal(r.Err)
	}
	g.Hold(errors.New("its disk was set back"))
	g.Admit()
	g.Hold(errors.New("again"))
	if st := g.Status(); st.Serving || !strings.Contains(st.Quarantined, "set back") || strings.Contains(st.Quarantined, "again") {
		t.Fatalf("%+v", st)
	}
	testenv.Await(t, "the others to elect", func() bool { l := c.leader(); return l != g && l.Status().Serving })
	if v, err := get(c.leader(), key(1)); v != "before" || err != nil {
		t.Fatalf("%q %v", v, err)
	}
	testenv.Await(t, "the mark", g.marked.Load)
	n := c.nodeOf(g)
	n.stop()
	n.start()
	if again := n.host.Group(c.p); again == nil || !errors.Is(again.Failure(), ErrHeld) {
		t.Fatal("a held replica is gone, or runs")
	}
}

// The first member of a new group that waits at its gate stands for election as soon as it is confirmed.
func TestGatedCreation(t *testing.T) {
	c := newCluster(t, 3)
	members := []Member{{Number: 1, Node: 1}, {Number: 2, Node: 2}, {Number: 3, Node: 3}}
	for i, n := range c.nodes {
		spec := Spec{ID: keys.ReplicaID{Partition: c.p, Member: uint64(i + 1)}, Initial: members, Table: []byte("{}"), Campaign: i == 0, Gated: true}
		if err := n.host.Create(spec); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.nodes {
		n.host.Group(c.p).Admit()
	}
	if g := c.leader(); c.nodeOf(g).id != 1 {
		t.Errorf("node %d leads", c.nodeOf(g).id)
	}
}

// Two of three members are lost for good: the third one carries on alone with everything that is in its log, and the group grows again. Changes of
// members that were under way are forgotten.
func TestRecover(t *testing.T) {
	c := newCluster(t, 4)
	c.create(3)
	g := c.leader()
	for i := range 20 {
		if r := put(g, key(i), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	n := c.nodeOf(g)
	// What nobody else has: a write, and a member.
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp })
	unknown := make(chan Result, 1)
	g.Propose(&Write{
		RouteKey:  keys.RouteKey([]byte("h20"), []byte("s")),
		Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: key(20), Value: []byte("v")}}, Done: func(r Result) { unknown <- r },
	})
	if err := g.AddLearner(Member{Number: 9, Node: 9}, g.Status().ConfIndex); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "both in the log", func() bool { st := g.Status(); return st.LastIndex >= st.Applied+2 })
	for _, o := range c.nodes {
		if o != n {
			o.stop()
		}
	}
	c.net.lose(nil)
	if err := n.host.Recover(keys.ReplicaID{Partition: c.p, Member: 99}, 1); err == nil {
		t.Error("another member's replica was recovered")
	}
	if err := n.host.Recover(g.ID(), 1); err != nil {
		t.Fatal(err)
	}
	if r := <-unknown; r.Err == nil {
		t.Error("a write that was under way was acknowledged")
	}
	alone := c.leader()
	testenv.Await(t, "the tail to be applied", func() bool { v, _ := get(alone, key(20)); return v == "v" })
	for i := range 20 {
		if v, err := get(alone, key(i)); v != "v" || err != nil {
			t.Fatalf("row %d: %q %v", i, v, err)
		}
	}
	if st := alone.Status(); st.Epoch != 1 || len(st.Members) != 1 || st.Members[0].Number != g.ID().Member || st.Members[0].Learner {
		t.Fatalf("%+v", st)
	}
	if err := n.host.Recover(g.ID(), 1); err != nil || n.host.Group(c.p) != alone {
		t.Errorf("repeated: %v", err)
	}
	// The epoch goes on to those that join, and survives a restart.
	fourth := c.nodes[3]
	if fourth == n {
		t.Fatal("the fourth node leads a group it has no part in")
	}
	fourth.start()
	if err := fourth.host.Create(Spec{ID: keys.ReplicaID{Partition: c.p, Member: 4}}); err != nil {
		t.Fatal(err)
	}
	if err := alone.AddLearner(Member{Number: 4, Node: 4}, alone.Status().ConfIndex); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "the learner to be filled and promoted", func() bool {
		st := alone.Status()
		return alone.Promote(4, st.ConfIndex) == nil
	})
	testenv.Await(t, "the new voter to know", func() bool { st := fourth.host.Group(c.p).Status(); return st.Role == "follower" && st.Epoch == 1 })
	n.stop()
	n.start()
	if st := n.host.Group(c.p).Status(); st.Epoch != 1 || len(st.Members) != 2 {
		t.Errorf("after a restart: %+v", st)
	}
	c.leader()
}

// What is on hold may be the last copy: it can be recovered.
func TestRecoverFromHold(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "kept"); r.Err != nil {
		t.Fatal(r.Err)
	}
	n := c.nodeOf(g)
	g.Hold(errors.New("old"))
	for _, o := range c.nodes {
		if o != n {
			o.stop()
		}
	}
	if err := n.host.Recover(g.ID(), 3); err != nil {
		t.Fatal(err)
	}
	if v, err := get(c.leader(), key(1)); v != "kept" || err != nil {
		t.Errorf("%q %v", v, err)
	}
}
