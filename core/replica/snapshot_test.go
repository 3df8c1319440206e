package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The log of a snapshot is written by the engine that came with it: the next snapshot leaves that in its place until then.
func TestSwapWaitsForTheHeldLog(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	dir := g.host.disk.newDir(g.dir, "db")
	if err := g.eng.opened.Load().Checkpoint(dir); err != nil {
		t.Fatal(err)
	}
	g.restoring.Lock()
	swapped := make(chan error, 1)
	go func() {
		g.applyMu.Lock()
		defer g.applyMu.Unlock()
		swapped <- g.replaceEngine(dir, g.openEngine)
	}()
	for range 20 {
		time.Sleep(time.Millisecond)
		if !g.eng.mu.TryRLock() {
			t.Error("the engine is being swapped while the log is written")
			break
		}
		there := g.eng.current != nil
		g.eng.mu.RUnlock()
		if !there {
			t.Error("there is no engine while the log is written")
			break
		}
	}
	g.restoring.Unlock()
	if err := <-swapped; err != nil {
		t.Fatal(err)
	}
}

// A member that was fed by a snapshot is behind by what was written meanwhile. The log is kept for it, however much that is: else it would need
// another snapshot, and then the next one.
func TestLogIsKeptBehindASnapshot(t *testing.T) {
	c := emptyCluster(t, 2, func(n *node) {
		n.opts = func(o *HostOptions) {
			truncating(o)
			o.ElectionTicks = 10_000 // another leader would not know of it
		}
	})
	c.create(1)
	g := c.leader()
	if err := c.nodes[1].host.Create(Spec{ID: idOf(c, 2)}); err != nil {
		t.Fatal(err)
	}
	fed := c.nodes[1].host.Group(c.p)
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { // it neither gets more nor says that it has the snapshot
		return (m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgAppResp) && fed.applied.Load() > 0
	})
	order(t, func() error { return g.AddLearner(Member{Number: 2, Node: 2}, g.Status().ConfIndex) })
	testenv.Await(t, "the snapshot to arrive", func() bool { return fed.applied.Load() > 0 })
	testenv.Await(t, "the transfer to end", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		if f := g.snapSender.feeding; len(f) == 1 && f[0].moved != 0 {
			f[0].keep = 1 << 30 // else another snapshot would soon be cheaper
			return true
		}
		return false
	})
	for i := range 50 {
		c.mustPut(g, i)
	}
	for range 5 {
		flush(t, g)
		g.maintain()
		time.Sleep(5 * time.Millisecond)
	}
	last, _ := fed.log.LastIndex()
	if first, _ := g.log.FirstIndex(); first > last+1 {
		t.Errorf("the log begins at %d, and the member that was fed ends at %d", first, last)
	}
	c.net.lose(nil)
	testenv.Await(t, "the member to catch up", func() bool { return fed.applied.Load() >= g.applied.Load() })
	testenv.Await(t, "the log to be truncated", func() bool {
		flush(t, g)
		first, _ := g.log.FirstIndex()
		return first > last+1
	})
	fed.mu.Lock()
	defer fed.mu.Unlock()
	if fed.appends.installs != 1 {
		t.Errorf("it took %d snapshots", fed.appends.installs)
	}
}

// What the log is kept for has an end: time without progress, and the disk.
func TestLogIsNotKeptForEver(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	wait := func(moved int64) uint64 {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.snapSender.feeding = []*feeding{{member: 1, index: 1 << 40, moved: moved}} // which no member has confirmed
		return g.snapSender.neededByReceivers(g.rn, g.lease.promisedBy)
	}
	now := g.host.opts.Mono()
	if at := wait(now); at != 1<<40 {
		t.Errorf("needed up to %d", at)
	}
	if at := wait(now - feedingNanos - 1); at <= 1<<40 {
		t.Errorf("after all patience it is needed up to %d", at)
	}
	g.host.SetDiskFull(true)
	if at := wait(now); at <= 1<<40 {
		t.Errorf("on a full disk it is needed up to %d", at)
	}
	if at := wait(0); at != 1<<40 {
		t.Errorf("while the snapshot is sent it is needed up to %d", at)
	}
}

// A checkpoint is used for several members, but not for one that was added after it was made: that would refuse it.
func TestSnapshotKnowsTheMemberThatItIsFor(t *testing.T) {
	c := newCluster(t, 2) // whose log still reaches back to it
	c.create(1)
	g := c.leader()
	c.mustPut(g, 1)
	g.makeSnapshot()
	g.mu.Lock()
	old := g.snapSender.out
	old.madeAt += 1 << 60 // it does not expire
	g.mu.Unlock()
	if err := c.nodes[1].host.Create(Spec{ID: idOf(c, 2)}); err != nil {
		t.Fatal(err)
	}
	order(t, func() error { return g.AddLearner(Member{Number: 2, Node: 2}, g.Status().ConfIndex) })
	testenv.Await(t, "the new member to be fed", func() bool { return c.nodes[1].host.Group(c.p).applied.Load() >= g.applied.Load() })
	if _, err := g.host.disk.fs.Stat(old.dir); !isNotExist(err) {
		t.Errorf("the old checkpoint: %v", err)
	}
}
