package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// addLearner adds node 2 to the group that g leads, and returns its replica.
func (c *cluster) addLearner(g *Group) *Group {
	c.t.Helper()
	if err := c.nodes[1].host.Create(Spec{ID: idOf(c, 2)}); err != nil {
		c.t.Fatal(err)
	}
	order(c.t, func() error { return g.AddLearner(Member{Number: 2, Node: 2}, g.Status().ConfIndex) })
	return c.nodes[1].host.Group(c.p)
}

func TestSnapshotThatDoesNotFitIsRefused(t *testing.T) {
	var room atomic.Uint64
	room.Store(100)
	c := emptyCluster(t, 2, func(n *node) {
		n.opts = func(o *HostOptions) { o.Room = func(string) uint64 { return room.Load() } }
	})
	c.create(1)
	learner := c.addLearner(c.leader())
	testenv.Await(t, "the refusal", func() bool { return learner.Status().RefusedBytes > 100 })
	if learner.applied.Load() > 0 {
		t.Error("the snapshot was installed")
	}
	room.Store(1 << 30)
	testenv.Await(t, "the snapshot", func() bool { st := learner.Status(); return st.Applied > 0 && st.RefusedBytes == 0 })
}

// endless is a network on which no snapshot transfer ends unless it is aborted.
type endless struct {
	Transport
	began atomic.Int32
	cause atomic.Pointer[string] // of the first abort
}

func (e *endless) SendSnapshot(ctx context.Context, _ keys.NodeID, _ transport.SnapshotHeader, _ string) error {
	e.began.Add(1)
	<-ctx.Done()
	e.cause.CompareAndSwap(nil, new(context.Cause(ctx).Error()))
	return ctx.Err()
}

func endlessCluster(t *testing.T) (*cluster, *endless) {
	net := &endless{}
	return emptyCluster(t, 2, func(n *node) {
		n.opts = func(o *HostOptions) {
			if n.id == 1 {
				net.Transport, o.Transport = o.Transport, net
			}
			o.LogKeepBytes, o.SnapshotSends = 1, 3
			o.Reserved = func(p keys.PartitionID) bool { return p.Table == 0 }
		}
	}), net
}

func TestUselessTransferIsAborted(t *testing.T) {
	for cause, event := range map[string]func(c *cluster, g *Group){
		"was removed": func(c *cluster, g *Group) {
			order(c.t, func() error { return g.RemoveMember(2, g.Status().ConfIndex) })
		},
		"lost its leadership": func(_ *cluster, g *Group) {
			g.deliver(inMessage{msg: &raftpb.Message{
				Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(g.Status().Term + 1),
			}})
		},
		"disk full": func(c *cluster, g *Group) {
			c.mustPut(g, 1)
			g.host.SetDiskFull(true)
		},
	} {
		t.Run(cause, func(t *testing.T) {
			c, net := endlessCluster(t)
			c.create(1)
			g := c.leader()
			c.addLearner(g)
			testenv.Await(t, "the transfer", func() bool { return net.began.Load() > 0 })
			event(c, g)
			testenv.Await(t, "the abort", func() bool { return net.cause.Load() != nil })
			if got := *net.cause.Load(); !strings.Contains(got, cause) {
				t.Errorf("aborted because %s", got)
			}
		})
	}
}

// Three transfers take all slots. A fourth table waits without pinning anything; the control plane does not wait.
func TestLongTransfersBlockOnlyOtherTables(t *testing.T) {
	c, net := endlessCluster(t)
	start := func(table, transfers int32) *Group {
		c.p.Table = table
		c.create(1)
		g := c.nodes[0].host.Group(c.p)
		testenv.Await(t, "a leader", func() bool { return g.Status().Serving })
		learner := c.addLearner(g)
		testenv.Await(t, "the transfers", func() bool { return learner.Status().Leader != 0 && net.began.Load() == transfers })
		return g
	}
	for table := int32(1); table <= 3; table++ {
		start(table, table)
	}
	waiting := start(4, 3)
	start(0, 4)
	waiting.mu.Lock()
	defer waiting.mu.Unlock()
	if waiting.snapSender.out != nil || len(waiting.snapSender.feeding) > 0 {
		t.Error("the waiting group pins a checkpoint or its log")
	}
}

func TestLogIsKeptForADayWhileTheMemberAnswers(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	g.mu.Lock()
	defer g.mu.Unlock()
	f := &feeding{member: 1, index: 1 << 40, moved: g.host.opts.Mono()}
	g.snapSender.feeding = []*feeding{f}
	for minute := range 24 * 60 {
		f.moved -= int64(time.Minute)
		g.lease.ack(f.member, g.lease.since, int64(time.Hour)+int64(minute))
		if g.snapSender.neededByReceivers(g.rn, g.lease.promisedBy) != f.index {
			t.Fatalf("the log is released after %d minutes", minute)
		}
	}
}

// Each would keep a copy of the partition on the disk until the replica is reopened.
func TestSnapshotsThatRaftNeverSeesAreRemoved(t *testing.T) {
	c := emptyCluster(t, 1, func(*node) {})
	c.create(1)
	g := c.leader()
	received := func(to uint64) inMessage {
		dir := g.host.disk.newDir(g.dir, "db")
		if err := g.host.disk.fs.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		return inMessage{from: 2, dir: dir, msg: &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(2)), To: &to, Term: new(uint64(1))}}
	}
	for name, c := range map[string]struct {
		before int
		to     []uint64
	}{"full inbox": {maxInbox, []uint64{1}}, "not acceptable": {0, []uint64{7}}, "same index twice": {0, []uint64{1, 1}}} {
		var dirs []string
		g.mu.Lock() // holds up the raft worker
		for range c.before {
			g.inbox.add(inMessage{msg: &raftpb.Message{}})
		}
		for _, to := range c.to {
			in := received(to)
			dirs = append(dirs, in.dir)
			g.inbox.add(in)
		}
		g.mu.Unlock()
		g.host.wakeRaft(g)
		t.Run(name, func(t *testing.T) {
			testenv.Await(t, "the removal", func() bool {
				return !slices.ContainsFunc(dirs, func(dir string) bool { _, err := g.host.disk.fs.Stat(dir); return err == nil })
			})
		})
	}
}

func TestPauseAfterAFailedTransferDependsOnTheCause(t *testing.T) {
	for cause, pause := range map[error]time.Duration{
		&transport.RefusedError{Reason: transport.ReasonBusy}:        100 * time.Millisecond,
		&transport.RefusedError{Reason: transport.ReasonNotAdmitted}: time.Second,
		errPostponed: time.Second,
	} {
		var now int64
		s := snapshotSender{logger: slog.New(slog.DiscardHandler), mono: func() int64 { return now }, hasSlot: func(int32) bool { return true }}
		s.failed(job{send: new(raftpb.Message), out: new(outgoing)}, fmt.Errorf("send: %w", cause))
		if now = int64(pause) - 1; s.maySend(0) {
			t.Errorf("%v: a transfer may start before %s", cause, pause)
		}
		if now++; !s.maySend(0) {
			t.Errorf("%v: no transfer may start after %s", cause, pause)
		}
	}
}

func TestBusyReceiverIsNoWarningAndHidesNone(t *testing.T) {
	var log strings.Builder
	s := snapshotSender{logger: slog.New(slog.NewTextHandler(&log, nil)).With("member", 1), mono: func() int64 { return 0 }}
	busy := &transport.RefusedError{Reason: transport.ReasonBusy}
	for _, cause := range []error{busy, busy, transport.ErrStalled, transport.ErrStalled} {
		s.failed(job{send: new(raftpb.Message), out: new(outgoing)}, cause)
	}
	for text, want := range map[string]int{"level=INFO": 1, "level=WARN": 1, transport.ErrStalled.Error(): 1, " member=": 2} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("%q appears %d times, want %d:\n%s", text, got, want, &log)
		}
	}
}
