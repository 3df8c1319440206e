package replica

import (
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestLoadIsNotTakenForDistance(t *testing.T) {
	const near, far = time.Millisecond, 40 * time.Millisecond
	d := distances{peers: map[keys.NodeID]distance{}}
	for _, step := range []struct {
		what         string
		samples      int
		logged       int64
		sample, want time.Duration
	}{
		{"a dial", 1, 0, far, 0},
		{"one prompt answer", 1, 0, near, 0},
		{"a busy processor", periodSamples - 2, 0, far, 0},
		{"a flood of writes", 10 * periodSamples, 1 << 20, far, 0},
		{"a longer route", periodSamples, 0, far, far},
		{"a flood on that route", 10 * periodSamples, 1 << 20, 10 * far, far},
		{"a shorter route", 1, 0, near, 0},
	} {
		for range step.samples {
			d.logged.Add(step.logged)
			d.observe(2, -int64(step.sample), 0)
		}
		if got, _ := d.to(2, 0); got != step.want {
			t.Errorf("after %s: %v, want %v", step.what, got, step.want)
		}
	}
}

func TestRoundTripIsThatOfTheNearestMajority(t *testing.T) {
	d := distances{peers: map[keys.NodeID]distance{}}
	members := []Member{{Number: 1, Node: 1}, {Number: 2, Node: 2, Learner: true}, {Number: 3, Node: 3}, {Number: 5, Node: 5}}
	for i, c := range []struct {
		answer []keys.NodeID // each after ten times its number in ms
		want   time.Duration
	}{{[]keys.NodeID{2, 3, 5}, 30 * time.Millisecond}, {[]keys.NodeID{2, 5}, 50 * time.Millisecond}, {[]keys.NodeID{2}, 0}} {
		now := int64(i) * int64(silentAfter)
		for _, node := range c.answer {
			for range leastSamples {
				d.observe(node, now-int64(node)*int64(10*time.Millisecond), now)
			}
		}
		if got := d.toMajority(members, 1, now); got != c.want {
			t.Errorf("nodes %v answer: %v, want %v", c.answer, got, c.want)
		}
	}
}

func TestWindowGrowsWithTheRoundTrip(t *testing.T) {
	for trip, want := range map[time.Duration]int{0: 4, 35 * time.Millisecond: 32, 155 * time.Millisecond: 128, time.Minute: 128} {
		w, admitted := windows{lastTable: 2}, 0
		for w.admits(new(*turn), 1, 64<<10, trip, 1, nil) {
			admitted++
		}
		if admitted != want {
			t.Errorf("round trip %v: %d entries of 64 KiB, want %d", trip, admitted, want)
		}
	}
}

func TestPipelineIsBounded(t *testing.T) {
	h := &Host{opts: HostOptions{Mono: func() int64 { return int64(time.Hour) }}}
	h.opts.setDefaults()
	for bytes, want := range map[int]int{100: 64, 64 << 10: 16, 1 << 20: 1} {
		p := proposer{g: &Group{host: h}, roundTrip: time.Second}
		for len(p.inflight) <= want && p.mayOverlap(&pendingEntry{}) {
			p.inflight = append(p.inflight, &pendingEntry{bytes: bytes})
		}
		if len(p.inflight) != want {
			t.Errorf("a small entry waits behind %d of %d bytes, want %d", len(p.inflight), bytes, want)
		}
	}
}

func TestCongestedMemberIsProbedOncePerRoundTrip(t *testing.T) {
	s := newSharing(t)
	g := s.groups[0]
	var probes atomic.Int64
	s.net.lose(func(from, to keys.NodeID, m *raftpb.Message) bool {
		if to == 3 && len(m.GetEntries()) > 0 {
			probes.Add(1)
		}
		return from == 3 || to == 3
	})
	g.host.Unreachable(3)
	s.mustPut(g, 1)
	for range 2 {
		late := transport.Envelope{Group: s.p, Msg: message(raftpb.MsgHeartbeatResp, 3, 1, g.Status().Term), Stamp: s.clock.Load()}
		s.tick(g.host.opts.ElectionTicks)
		probes.Store(0)
		for range 20 {
			g.host.HandleRaft(3, []transport.Envelope{late})
		}
		s.awaitRounds()
		s.mustPut(g, 1) // the probes are sent by now
		if n := probes.Load(); n != 1 {
			t.Fatalf("20 late heartbeat responses caused %d probes, want 1", n)
		}
	}
}

func TestCrossingPreVotesElectALeader(t *testing.T) {
	s := newSharing(t)
	s.net.lose(func(from, to keys.NodeID, _ *raftpb.Message) bool { return from == 1 || to == 1 })
	rivals, term := s.groups[1:], s.groups[0].Status().Term
	var requests outbox
	for _, g := range rivals {
		g.mu.Lock()
		testenv.Must(t, g.campaign())
		g.handleReady(g.rn.Ready(), 1, &requests, nil)
	}
	for i, g := range rivals {
		g.host.HandleRaft(rivals[1-i].host.opts.Node, requests.boxes[requests.at[g.host.opts.Node]].msgs)
	}
	for _, g := range rivals {
		g.mu.Unlock()
	}
	testenv.Await(t, "the lower member to win the next term without a tick", func() bool {
		st := rivals[0].soft.Load()
		return st.role == raft.StateLeader && st.term == term+1
	})
}
