package replica

import (
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
)

// A leader with slow timing must not serve after a pause in which its followers could have elected another.
func TestLeaseUnderMixedTiming(t *testing.T) {
	for name, test := range map[string]struct {
		tick           time.Duration
		ticks          int
		olderFollowers bool
	}{
		"more election ticks": {20 * time.Millisecond, 1000, false},
		"longer ticks":        {100 * time.Millisecond, 100, false},
		"older followers":     {20 * time.Millisecond, 1000, true},
	} {
		t.Run(name, func(t *testing.T) {
			var paused atomic.Int64
			c := emptyCluster(t, 3, func(n *node) {
				n.opts = func(o *HostOptions) {
					o.ElectionTicks = 100 // 2 s
					if n.id == 1 {
						o.TickInterval, o.ElectionTicks = test.tick, test.ticks
						o.Lease = func() int64 { return running.now() + paused.Load() }
					}
				}
			})
			var silent atomic.Bool
			c.net.lose(func(from, _ keys.NodeID, m *raftpb.Message) bool {
				if test.olderFollowers && m.GetType() == raftpb.MsgHeartbeatResp {
					m.Commit = nil
				}
				return silent.Load() || from != 1 && m.GetType() == raftpb.MsgPreVote
			})
			c.create(3)
			g := c.leader()
			silent.Store(true)
			paused.Add(int64(2 * time.Second))
			if err := g.TryRead(func(View) error { return nil }); err == nil {
				t.Error("the lease outlasts the election timeout of the followers")
			}
		})
	}
}

func TestPromiseSurvivesARestartWithShorterTiming(t *testing.T) {
	var skipped atomic.Int64
	ticks := 180_000 // an hour
	n := emptyCluster(t, 1, func(n *node) {
		n.opts = func(o *HostOptions) {
			o.ElectionTicks, o.Mono = ticks, func() int64 { return running.now() + skipped.Load() }
		}
	}).nodes[0]
	restart := func() time.Duration {
		n.host.StepMaintain()
		n.stop()
		n.start()
		return n.host.StartupWait()
	}
	ticks = 10
	for range 2 {
		if wait := restart(); wait < time.Hour {
			t.Fatalf("the node votes after %v", wait)
		}
	}
	skipped.Add(int64(2 * time.Hour))
	if wait := restart(); wait != defaultStartupWait {
		t.Errorf("the node still waits %v after the promise has expired", wait)
	}
}
