package replica

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const splitRows = 200

// splitting is a table of one partition with rows, and the empty replicas of its child.
type splitting struct {
	parent, child *cluster
	members       []Member
}

func newSplitting(t *testing.T) splitting {
	c := newCluster(t, 3)
	c.table = `{"id":1,"partition_count":1}`
	c.create(3)
	for i := range splitRows {
		testenv.Await(t, "a write", func() bool { return put(c.leader(), key(i), fmt.Sprint(i)).Err == nil })
	}
	child := *c
	child.p.Index = 1
	s := splitting{parent: c, child: &child}
	for i, n := range c.nodes {
		s.members = append(s.members, Member{Number: uint64(i + 1), Node: n.id})
		if err := n.host.Create(Spec{ID: keys.ReplicaID{Partition: child.p, Member: uint64(i + 1)}, Table: []byte(c.table), Parent: &c.p}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// propose repeats a step on the parent's leader until it succeeds.
func (s splitting) propose(step func(g *Group, done func(error))) {
	testenv.Await(s.parent.t, "a step of the split", func() bool {
		done := make(chan error, 1)
		step(s.parent.leader(), func(err error) { done <- err })
		return <-done == nil
	})
}

func (s splitting) split() {
	s.propose(func(g *Group, done func(error)) { g.ProposeSplit(2, s.members, done) })
}
func (s splitting) release() { s.propose(func(g *Group, done func(error)) { g.ReleaseChild(2, done) }) }

func (s splitting) snapshots() int {
	s.parent.net.mu.Lock()
	defer s.parent.net.mu.Unlock()
	return s.parent.net.snapshots
}

func staying(i int) bool { return keys.PartitionOf(keys.RouteHash(key(i)), 2) == 0 }

// checkRows waits until a replica shows exactly its half of the rows.
func checkRows(t *testing.T, n *node, p keys.PartitionID) {
	t.Helper()
	g := n.host.Group(p)
	testenv.Await(t, "the split", func() bool { return g.Status().SplitCount == 2 })
	for i := range splitRows {
		v, found, err := g.eng.get(key(i))
		if err != nil || found != (staying(i) == (p.Index == 0)) || found && string(v.Data) != fmt.Sprint(i) {
			t.Fatalf("row %d in %s: %q, found %t, %v", i, g.id, v.Data, found, err)
		}
	}
}

func storedForeign(t *testing.T, g *Group) int {
	owner := g.Owner()
	owner.PurgeFrom = nil
	rows, err := g.eng.with(func(e *engine.Engine) (engine.ForeignRows, error) { return e.ScanForeign(owner, 1<<20, 1<<30) })
	if err != nil {
		t.Fatal(err)
	}
	return len(rows.Keys)
}

func TestSplitSendsNoRowsAndPurgesAfterTheRelease(t *testing.T) {
	s := newSplitting(t)
	s.split()
	s.split() // repeating it is harmless
	s.child.leader()
	for _, n := range s.parent.nodes {
		checkRows(t, n, s.parent.p)
		checkRows(t, n, s.child.p)
		parent := n.host.Group(s.parent.p)
		if _, _, err := parent.Purge(1 << 20); err != nil || storedForeign(t, parent) == 0 {
			t.Errorf("node %d purged before the release: %v", n.id, err)
		}
	}
	if n := s.snapshots(); n != 0 {
		t.Errorf("%d snapshots were sent", n)
	}
	s.release()
	for _, n := range s.parent.nodes {
		for _, p := range []keys.PartitionID{s.parent.p, s.child.p} {
			g := n.host.Group(p)
			testenv.Await(t, "the purge", func() bool { return !g.Status().Foreign })
			checkRows(t, n, p)
			if !g.VerifiedWithin(patience) {
				t.Errorf("%s was purged unverified", g.id)
			}
			if left := storedForeign(t, g); left != 0 {
				t.Errorf("%s still stores %d foreign rows", g.id, left)
			}
		}
	}
}

func TestLeaderGivesUpTheMovingHalfWhenItProposesTheSplit(t *testing.T) {
	s := newSplitting(t)
	moving := 0
	for staying(moving) {
		moving++
	}
	defer running.stop()() // the leader keeps its lease
	g := s.parent.leader()
	s.parent.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp })
	g.ProposeSplit(2, s.members, func(error) {})
	if g.SplitCount() != 2 || g.Owner().Count != 1 {
		t.Fatalf("requests are checked against %d partitions, and %d are applied", g.SplitCount(), g.Owner().Count)
	}
	if r := put(g, key(moving), "late"); !errors.Is(r.Err, ErrMoved) {
		t.Errorf("write: %v", r.Err)
	}
	if _, r := incr(g, key(moving)); !errors.Is(r.Err, ErrMoved) {
		t.Errorf("increment: %v", r.Err)
	}
}

func TestChildOfANodeThatMissedTheSplit(t *testing.T) {
	for name, lostParent := range map[string]bool{"fills locally": false, "takes a snapshot without its parent": true} {
		t.Run(name, func(t *testing.T) {
			s := newSplitting(t)
			late := s.parent.nodes[2]
			if lostParent {
				if err := late.host.Remove(keys.ReplicaID{Partition: s.parent.p, Member: 3}); err != nil {
					t.Fatal(err)
				}
			}
			late.stop()
			s.split()
			s.child.leader()
			late.start()
			checkRows(t, late, s.child.p)
			if sent := s.snapshots(); (sent > 0) != lostParent {
				t.Errorf("%d snapshots were sent", sent)
			}
		})
	}
}

func TestParentSetsAsideWhatARunningChildMayLack(t *testing.T) {
	s := newSplitting(t)
	s.members = nil
	s.split()
	for _, n := range s.parent.nodes {
		checkRows(t, n, s.parent.p)
		testenv.Await(t, "the purge", func() bool { return !n.host.Group(s.parent.p).Status().Foreign })
	}
	numbers := map[uint64]bool{}
	for i, n := range s.parent.nodes {
		if i > 0 { // a restart, without one of its small files
			dir := n.host.dirs.replicaDir(n.host.Stopped()[0].ID)
			if i == 1 {
				testenv.Must(t, n.host.disk.removeCurrent(dir))
			} else {
				testenv.Must(t, n.host.disk.writeSmall(dir, stoppedName, []byte("damaged")))
			}
			n.stop()
			n.start()
			checkRows(t, n, s.parent.p)
		}
		list := n.host.Stopped()
		if len(list) != 1 || list[0].ID.Partition != s.child.p || !list[0].Condition.Code.SetsAside() || list[0].SizeBytes == 0 || list[0].Applied == 0 || numbers[list[0].ID.Member] {
			t.Fatalf("node %d has set aside %+v", n.id, list)
		}
		numbers[list[0].ID.Member] = true
		ask := func(_ context.Context, q *salvage.Query) (*salvage.Answer, error) { return n.host.Readable(q) }
		merge, err := salvage.Open(t.Context(), salvage.Options{Copies: []salvage.Copy{{Replica: list[0].ID, Ask: ask}}, NoTail: true})
		testenv.Must(t, err)
		owner, err := merge.Owner(keys.Owner{})
		testenv.Must(t, err)
		kept := map[string]bool{}
		holes, err := merge.Rows(t.Context(), func(key []byte, _ mutation.Value) error {
			kept[string(key)] = owner.Keeps(key)
			return nil
		})
		for i := range splitRows {
			if err != nil || len(holes) > 0 || kept[string(key(i))] == staying(i) {
				t.Fatalf("row %d on node %d: kept %t, holes %v, %v", i, n.id, kept[string(key(i))], holes, err)
			}
		}
		if err := n.host.Remove(list[0].ID); err != nil || len(n.host.Stopped()) > 0 || n.host.Group(s.child.p) == nil {
			t.Errorf("after its removal: %+v, %v", n.host.Stopped(), err)
		}
	}
}
