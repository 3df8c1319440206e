package replica

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestWriteAndReadOnThreeMembers(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	for i := range 200 {
		if r := put(g, key(i), fmt.Sprint(i)); r.Err != nil || r.Index == 0 {
			t.Fatalf("put %d: %+v", i, r)
		}
	}
	for i := range 200 {
		if v, err := get(g, key(i)); err != nil || v != fmt.Sprint(i) {
			t.Fatalf("get %d: %q %v", i, v, err)
		}
	}
	for _, n := range c.nodes {
		f := n.host.Group(c.p)
		if f == g {
			continue
		}
		var notLeader *NotLeaderError
		if _, err := get(f, key(1)); !errors.As(err, &notLeader) {
			t.Errorf("a follower answers a linearizable read with %v", err)
		}
		if r := put(f, key(1), "x"); !errors.As(r.Err, &notLeader) {
			t.Errorf("a follower answers a write with %v", r.Err)
		}
	}
	c.equalDigests()
}

// equalDigests waits until all members have applied the same index, and compares what they hold.
func (c *cluster) equalDigests() {
	c.t.Helper()
	var index uint64
	testenv.Await(c.t, "all members at one index", func() bool {
		index = 0
		for _, n := range c.nodes {
			if g := n.host.Group(c.p); n.stop != nil && g != nil {
				if a := g.applied.Load(); index == 0 {
					index = a
				} else if a != index {
					return false
				}
			}
		}
		return true
	})
	var first *engine.Digest
	for _, n := range c.nodes {
		g := n.host.Group(c.p)
		if n.stop == nil || g == nil {
			continue
		}
		err := g.ReadApplied(func(v View) error {
			d, err := v.Engine().Digest(c.t.Context(), engine.DigestOptions{AtSeconds: 1})
			if err != nil {
				return err
			}
			if first == nil {
				first = &d
			} else if *first != d {
				c.t.Errorf("node %d at index %d holds %+v, another member %+v", n.id, index, d, *first)
			}
			return nil
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

func TestHotCounterCountsEveryIncrementOnce(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	const clients, each = 16, 50
	var mu sync.Mutex
	seen := map[int]bool{}
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for range each {
				n, r := incr(g, key(0))
				if r.Err != nil {
					t.Errorf("incr: %v", r.Err)
					return
				}
				mu.Lock()
				if seen[n] {
					t.Errorf("%d handed out twice", n)
				}
				seen[n] = true
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if v, err := get(g, key(0)); err != nil || v != fmt.Sprint(clients*each) {
		t.Fatalf("counter is %s (%v), want %d", v, err, clients*each)
	}
}

// A failed check reads what is proposed but not applied; it must not be answered before that is applied.
func TestFailedCheckWaitsForWhatItRead(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp })
	wrote := make(chan Result, 1)
	g.Propose(&Write{RouteKey: []byte("h0"), Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: key(0), Value: []byte("1")}},
		Done: func(r Result) { wrote <- r }})
	errExists := errors.New("exists")
	checked := make(chan Result, 1)
	g.Propose(&Write{RouteKey: []byte("h0"), Evaluate: func(r Reader, _ Now) ([]mutation.Mutation, error) {
		if _, ok, err := r.Get(key(0)); err != nil || !ok {
			return nil, fmt.Errorf("the overlay does not show the proposed row: %v", err)
		}
		return nil, errExists
	}, Done: func(r Result) { checked <- r }})
	walked := make(chan Result, 1)
	g.Propose(&Write{RouteKey: []byte("h0"), Evaluate: func(r Reader, _ Now) ([]mutation.Mutation, error) {
		lower, upper := keys.HashKeyBounds([]byte("h0"))
		_, err := r.(*overlayReader).Settled(lower, upper, func(*engine.Engine) error { return errors.New("a range is read without the proposed row") })
		return nil, err
	}, Done: func(r Result) { walked <- r }})
	select {
	case r := <-checked:
		t.Fatalf("answered %v before the row it read was applied", r.Err)
	case r := <-walked:
		t.Fatalf("answered %v before the range was settled", r.Err)
	case <-time.After(50 * time.Millisecond):
	}
	c.net.lose(nil)
	if r := <-wrote; r.Err != nil {
		t.Fatal(r.Err)
	}
	if r := <-checked; !errors.Is(r.Err, errExists) {
		t.Fatal(r.Err)
	}
	if r := <-walked; r.Err != nil {
		t.Fatal(r.Err)
	}
}

func TestRestartOfAllKeepsEveryAcknowledgedWrite(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	for i := range 500 {
		if r := put(g, key(i), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.start()
	}
	g = c.leader()
	for i := range 500 {
		if v, err := get(g, key(i)); err != nil || v != "v" {
			t.Fatalf("row %d after the restart: %q %v", i, v, err)
		}
	}
	c.equalDigests()
}

// powerCut takes what was not synced from a node, and starts it again.
func (n *node) powerCut(fs *vfs.MemFS) {
	fs.SetIgnoreSyncs(true)
	n.stop()
	fs.ResetToSyncedState()
	fs.SetIgnoreSyncs(false)
	n.start()
}

// newStrictNode is a cluster of one node whose disk loses what was not synced.
func newStrictNode(t *testing.T) (*cluster, *node, *vfs.MemFS) {
	c := newCluster(t, 1)
	n, fs := c.nodes[0], vfs.NewStrictMem()
	n.stop()
	n.fs = fs
	if err := fs.MkdirAll("node", 0o755); err != nil {
		t.Fatal(err)
	}
	n.opts = func(o *HostOptions) { o.Dir = "node/replicas" }
	n.start()
	c.create(1)
	if r := put(c.leader(), key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	return c, n, fs
}

// A member that finds no replicas would make its group anew, and vote again: a crash right after the first start must not have that effect.
func TestTheDirectoryOfReplicasOutlivesACrash(t *testing.T) {
	c, n, fs := newStrictNode(t)
	n.powerCut(fs)
	if v, err := get(c.leader(), key(1)); err != nil || v != "v" {
		t.Fatalf("%q %v after the crash", v, err)
	}
}

// A replica that was removed must not come back after a crash, least of all without the log that remembers its votes.
func TestARemovedReplicaDoesNotComeBack(t *testing.T) {
	c, n, fs := newStrictNode(t)
	if err := n.host.Remove(keys.ReplicaID{Partition: c.p, Member: 1}); err != nil {
		t.Fatal(err)
	}
	n.powerCut(fs)
	if g := n.host.Group(c.p); g != nil || len(n.host.Failed()) > 0 {
		t.Fatalf("the replica is back: %t, failed: %v", g != nil, n.host.Failed())
	}
}

func TestLeaderLossElectsAnother(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "before"); r.Err != nil {
		t.Fatal(r.Err)
	}
	old := c.nodeOf(g)
	old.stop()
	g2 := c.leader()
	if g2 == g {
		t.Fatal("the stopped member still leads")
	}
	if v, err := get(g2, key(1)); err != nil || v != "before" {
		t.Fatalf("%q %v", v, err)
	}
	if r := put(g2, key(1), "after"); r.Err != nil {
		t.Fatal(r.Err)
	}
	old.start()
	testenv.Await(t, "the old member to catch up", func() bool {
		return old.host.Group(c.p).applied.Load() >= g2.applied.Load()
	})
	c.equalDigests()
}

// (P3) The leader's right to read ends at the moment it starts a transfer, not when it hears of the new term.
func TestLeaseEndsWithTransfer(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	// The order to campaign never arrives: the transfer is aborted, the lease stays away all the same.
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return m.GetType() == raftpb.MsgTimeoutNow })
	term := g.Status().Term
	if err := g.TransferLeader(other(g)); err != nil {
		t.Fatal(err)
	}
	if err := g.TryRead(func(View) error { return nil }); err == nil {
		t.Fatal("a lease survived the start of a transfer")
	}
	time.Sleep(15 * 20 * time.Millisecond)
	if err := g.TryRead(func(View) error { return nil }); err == nil && g.Status().Term == term {
		t.Fatal("a lease was taken again in the same term")
	}
	if v, err := get(g, key(1)); err == nil && v != "v" {
		t.Fatalf("without a lease: %q %v", v, err)
	}
	c.net.lose(nil)
	testenv.Await(t, "the hand-over", func() bool { return c.leader() != g })
}

// TestAbortedTransferFindsAnHeir: raft forgets whom it has heard once in an election time-out. A leader that looks for an heir at such a
// moment must not look again only when the next one has passed.
func TestAbortedTransferFindsAnHeir(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	heard := func() (n int) {
		g.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			if id != g.id.Member && pr.RecentActive {
				n++
			}
		})
		return n
	}
	g.mu.Lock()
	for range g.host.opts.ElectionTicks {
		if g.rn.Tick(); heard() == 0 {
			break
		}
	}
	none := heard() == 0
	g.lease.surrender()
	g.handover.begin(g.host.opts.ElectionTicks - 1)
	g.handover.tick(g.rn, g.id.Member, g.host.opts.ElectionTicks)
	g.mu.Unlock()
	if !none {
		t.Fatal("raft has not begun to count anew")
	}
	testenv.Await(t, "another leader that serves", func() bool { return !g.Status().Serving && c.leader() != g })
}

func other(g *Group) uint64 {
	for _, m := range g.Status().Members {
		if m.Number != g.id.Member && !m.Learner {
			return m.Number
		}
	}
	return 0
}

// (P3) A leader that cannot reach a quorum stops answering reads before anybody else can be elected.
func TestLeaseEndsWithoutQuorum(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	n := c.nodeOf(g)
	c.net.mu.Lock()
	for _, o := range c.nodes {
		c.net.cut[[2]keys.NodeID{n.id, o.id}] = true
		c.net.cut[[2]keys.NodeID{o.id, n.id}] = true
	}
	c.net.mu.Unlock()
	testenv.Await(t, "another leader", func() bool {
		for _, o := range c.nodes {
			if og := o.host.Group(c.p); og != g && og.Status().Serving {
				if err := g.TryRead(func(View) error { return nil }); err == nil {
					t.Fatal("two members answer reads under a lease")
				}
				return true
			}
		}
		return false
	})
}

// (P3) A member that was just restarted votes for nobody until every lease that it may have granted has run out.
func TestRestartedMemberDoesNotVoteAtOnce(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	defer running.stop()()
	for _, n := range c.nodes {
		if n.host == g.host {
			continue
		}
		n.stop()
		n.start()
		f := n.host.Group(c.p)
		m := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: new(g.id.Member), To: new(f.id.Member), Term: new(uint64(100))}
		now := n.host.opts.Mono()
		if f.acceptable(m, now) {
			t.Error("a vote is accepted right after the start")
		}
		if !f.acceptable(m, now+int64(n.host.StartupWait())+1) {
			t.Error("a vote is refused for longer than it has to be")
		}
	}
}

func TestMessagesThatNoMemberMaySend(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	for _, typ := range []raftpb.MessageType{raftpb.MsgTransferLeader, raftpb.MsgProp, raftpb.MsgHup, raftpb.MsgReadIndex, raftpb.MsgForgetLeader, raftpb.MsgBeat} {
		m := &raftpb.Message{Type: typ.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(1))}
		if g.acceptable(m, g.host.opts.Mono()) {
			t.Errorf("%s is let in from the network", typ)
		}
	}
}

func TestLearnerIsFedBySnapshotPromotedAndOthersRemoved(t *testing.T) {
	c := newCluster(t, 4)
	c.create(3)
	g := c.leader()
	for i := range 3000 {
		if r := put(g, key(i%700), fmt.Sprint(i)); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	fourth := c.nodes[3]
	if err := fourth.host.Create(Spec{ID: keys.ReplicaID{Partition: c.p, Member: 4}}); err != nil {
		t.Fatal(err)
	}
	if err := g.AddLearner(Member{Number: 4, Node: fourth.id}, g.Status().ConfIndex+1); !errors.Is(err, ErrStaleOrder) {
		t.Fatalf("an order for another configuration: %v", err)
	}
	if err := g.AddLearner(Member{Number: 4, Node: fourth.id}, g.Status().ConfIndex); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "the learner to be promoted", func() bool {
		for _, m := range g.Status().Members {
			if m.Number == 4 && !m.Learner {
				return true
			}
		}
		err := g.Promote(4, g.Status().ConfIndex)
		if err != nil && !errors.Is(err, ErrBehind) && !errors.Is(err, ErrStaleOrder) {
			t.Fatal(err)
		}
		return false
	})
	var victim uint64
	for _, m := range g.Status().Members {
		if m.Number != g.id.Member && m.Number != 4 {
			victim = m.Number
		}
	}
	testenv.Await(t, "the removal to be proposed", func() bool {
		err := g.RemoveMember(victim, g.Status().ConfIndex)
		if err != nil && !errors.Is(err, ErrStaleOrder) { // the promotion may just be being applied
			t.Fatal(err)
		}
		return err == nil
	})
	testenv.Await(t, "the removal", func() bool { return len(g.Status().Members) == 3 })
	gone := keys.ReplicaID{Partition: c.p, Member: victim}
	if err := c.nodes[victim-1].host.Remove(gone); err != nil {
		t.Fatal(err)
	}
	if r := put(g, key(1), "three again"); r.Err != nil {
		t.Fatal(r.Err)
	}
	c.equalDigests()
	fourth.stop()
	fourth.start()
	testenv.Await(t, "the new member after its restart", func() bool { return fourth.host.Group(c.p).applied.Load() >= g.applied.Load() })
	c.equalDigests()
}

func TestMemberThatMissedTooMuchGetsASnapshot(t *testing.T) {
	c := newCluster(t, 3)
	for _, n := range c.nodes { // keep no log for laggards
		n.stop()
		n.opts = func(o *HostOptions) { o.LogKeepBytes = 1 }
		n.start()
	}
	c.create(3)
	g := c.leader()
	var late *node
	for _, n := range c.nodes {
		if n.host != g.host {
			late = n
		}
	}
	late.stop()
	for i := range 2000 {
		if r := put(g, key(i), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	testenv.Await(t, "the leader's log to be truncated", func() bool {
		if err := g.eng.current.Flush(); err != nil {
			t.Fatal(err)
		}
		g.maintain()
		g.host.opts.Log.Step()
		return g.Status().FirstIndex > 1000
	})
	late.start()
	testenv.Await(t, "the late member to catch up", func() bool { return late.host.Group(c.p).applied.Load() >= g.applied.Load() })
	c.equalDigests()
	if r := put(g, key(1), "after"); r.Err != nil {
		t.Fatal(r.Err)
	}
	c.equalDigests()
}

// (P2) An entry whose batches were evaluated in another term has no effect, on any member.
func TestStaleEvaluationIsDropped(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	if r := put(g, key(1), "right"); r.Err != nil {
		t.Fatal(r.Err)
	}
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: 1, Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: key(1), Value: []byte("stale")}}})
	before := g.applied.Load()
	g.mu.Lock()
	err := g.rn.Propose(b.Seal(mutation.KindData, g.soft.Load().term+1, hlc.MaxTimestamp, 0))
	g.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	g.host.wakeRaft(g)
	testenv.Await(t, "the entry to be applied", func() bool { return g.applied.Load() > before })
	if v, err := get(g, key(1)); err != nil || v != "right" {
		t.Fatalf("%q %v", v, err)
	}
	c.equalDigests()
}

func TestSweepRemovesOnlyWhatItHasSeen(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	for i := range 2 {
		done := make(chan Result, 1)
		g.Propose(&Write{RouteKey: []byte(fmt.Sprintf("h%d", i)), Done: func(r Result) { done <- r },
			Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: key(i), Value: []byte("old"), ExpireTS: 10}}})
		if r := <-done; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	var rows []engine.SweepRow
	err := g.TryRead(func(v View) (err error) {
		rows, _, err = v.Engine().SweepScan(nil, 11, 100, 100)
		return err
	})
	if err != nil || len(rows) != 2 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	if r := put(g, key(0), "new"); r.Err != nil { // written again between the scan and the removal
		t.Fatal(r.Err)
	}
	done := make(chan error, 1)
	g.ProposeSweep(SweepMutations(rows, 11), func(err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	err = g.TryRead(func(v View) error {
		if val, ok, _ := v.Get(key(0)); !ok || string(val.Data) != "new" {
			t.Error("the sweep removed a row that had been written again")
		}
		if _, ok, _ := v.Get(key(1)); ok {
			t.Error("the sweep left an expired row")
		}
		if at, err := SweptTo(v.Engine()); err != nil || at != 11 {
			t.Errorf("swept-to is %d, %v", at, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	c.equalDigests()
}

func TestLimits(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	if r := put(g, key(1), string(make([]byte, 1<<20))); !errors.Is(r.Err, ErrTooLarge) {
		t.Fatalf("a write over the limit: %v", r.Err)
	}
	evaluated := make(chan Result, 1)
	g.Propose(&Write{Done: func(r Result) { evaluated <- r }, Evaluate: func(Reader, Now) ([]mutation.Mutation, error) {
		return []mutation.Mutation{{Op: mutation.OpPut, Key: key(1), Value: make([]byte, maxEvaluatedBytes)}}, nil
	}})
	if r := <-evaluated; !errors.Is(r.Err, ErrTooLarge) {
		t.Fatalf("a result that fits into no raft message: %v", r.Err)
	}
	g.host.SetDiskFull(true)
	if r := put(g, key(1), "x"); !errors.Is(r.Err, ErrDiskFull) {
		t.Fatalf("a write to a full disk: %v", r.Err)
	}
	if _, err := get(g, key(1)); err != nil {
		t.Fatalf("a read from a full disk: %v", err)
	}
	for _, c := range []struct {
		readOnly string
		want     error
	}{{"", ErrDiskFull}, {"a switchover", nil}, {"", nil}} {
		table, done := g.meta.Load().table, make(chan error, 1)
		table.ReadOnly = c.readOnly
		g.SetTable(mustJSON(table), func(err error) { done <- err })
		if err := <-done; !errors.Is(err, c.want) {
			t.Fatalf("a descriptor with read_only %q on a full disk: %v", c.readOnly, err)
		}
	}
	g.host.SetDiskFull(false)
	if r := put(g, key(1), "x"); r.Err != nil {
		t.Fatal(r.Err)
	}
	if err := g.host.Create(Spec{ID: g.id}); !errors.Is(err, ErrExists) {
		t.Fatalf("a second replica of the same partition: %v", err)
	}
}

func TestNoMemberIsRemovedWhenTheRestHasNoMajority(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	var dead, alive uint64
	for _, n := range c.nodes {
		switch f := n.host.Group(c.p); {
		case f == g:
		case dead == 0:
			dead = f.id.Member
			n.stop()
		default:
			alive = f.id.Member
		}
	}
	testenv.Await(t, "the leader to miss the dead one", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return errors.Is(g.quorumWithout(alive), ErrNoQuorum)
	})
	if err := g.RemoveMember(alive, g.Status().ConfIndex); !errors.Is(err, ErrNoQuorum) {
		t.Fatalf("remove the last member that is heard: %v", err)
	}
	testenv.Await(t, "the removal of the dead one", func() bool {
		err := g.RemoveMember(dead, g.Status().ConfIndex)
		if err != nil && !errors.Is(err, ErrNoQuorum) && !errors.Is(err, ErrStaleOrder) {
			t.Fatal(err)
		}
		return len(g.Status().Members) == 2
	})
}

// An entry whose leader has stepped down before it was committed was waiting for that all the time, not for its apply since the host began.
func TestTimesOfAnOrphan(t *testing.T) {
	var got Result
	e := pendingEntry{index: 7, term: 2, proposedAt: 100, writes: []pendingWrite{{done: func(r Result) { got = r }, enqueuedAt: 90}}}
	for _, c := range e.resolve(nil, appliedEntry{index: 7, term: 2}, 250) {
		c.done(c.result)
	}
	if want := (Times{Start: 90, Queue: 100, Commit: 250, Apply: 250}); got.Times != want {
		t.Errorf("times %+v, want %+v", got.Times, want)
	}
}

// A group may be closed while its applier is at a change of members: that is the end of a replica that was removed, and no damage.
func TestMembersChangeWhileAGroupCloses(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	g.mu.Lock()
	rn := g.rn
	g.rn = nil
	g.mu.Unlock()
	func() {
		defer func() {
			if p := recover(); p != nil {
				t.Error(p)
				g.mu.Unlock() // where it came from
			}
		}()
		g.afterApply(&applier{g: g, applied: g.eng.current.Applied(), changes: []appliedChange{{next: g.conf}}})
	}()
	g.mu.Lock()
	g.rn = rn
	g.mu.Unlock()
}

// Whoever comes while a group is shut is answered, too: a read that was about to wait for a quorum, and a write to a leader that is just being opened.
func TestNobodyWaitsForAGroupThatIsShut(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	term := g.soft.Load().term
	g.shut(ErrClosed)
	confirmed := make(chan error, 1)
	g.Confirm(func(err error) { confirmed <- err })
	g.prop.lead(term, 0)
	written := make(chan error, 1)
	finish := g.prop.append([]mutation.Mutation{{Op: mutation.OpPut, Key: key(1)}}, func(r Result) { written <- r.Err }, nil, own)
	if finish != nil {
		finish()
	}
	for what, answered := range map[string]chan error{"read": confirmed, "write": written} {
		select {
		case err := <-answered:
			if !errors.Is(err, ErrClosed) {
				t.Errorf("the %s got %v", what, err)
			}
		default:
			t.Errorf("the %s waits", what)
		}
	}
}
