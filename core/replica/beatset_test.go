package replica

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// sharing is a sleeping group. Its hosts tick, and its lease clock advances, only in tick.
type sharing struct {
	*cluster
	clock  atomic.Int64
	groups []*Group // the leader first
}

func newSharing(t *testing.T) *sharing {
	s := &sharing{cluster: newCluster(t, 3)}
	s.clock.Store(1)
	for _, n := range s.nodes {
		n.stop()
		n.opts = func(o *HostOptions) { o.TickInterval, o.Lease = time.Hour, s.clock.Load }
		n.start()
	}
	s.create(3)
	s.mustPut(s.leader(), 0)
	for _, n := range s.nodes {
		s.groups = append(s.groups, n.host.Group(s.p))
	}
	s.settle()
	return s
}

func (s *sharing) tick(n int) {
	for range n {
		s.clock.Add(int64(time.Hour))
		for _, node := range s.nodes {
			node.host.Tick()
			s.awaitRounds()
		}
	}
}

// awaitRounds waits for all groups but those that a test has closed or locked.
func (s *sharing) awaitRounds() {
	testenv.Await(s.t, "raft rounds to end", func() bool {
		return !slices.ContainsFunc(s.groups, func(g *Group) bool {
			g.mu.Lock()
			defer g.mu.Unlock()
			return !g.closed.Load() && (g.raftQueued.Load() || g.ticks.Load() > 0 || g.inbox.len() > 0)
		})
	})
}

func (s *sharing) settle() {
	s.t.Helper()
	testenv.Await(s.t, "all members to sleep", func() bool {
		s.tick(1)
		return !slices.ContainsFunc(s.groups, func(g *Group) bool { return g.awake.Load() })
	})
}

func isShared(m *raftpb.Message) bool { return m.GetFrom() == 0 }

func (s *sharing) onlyShared() {
	s.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return !isShared(m) })
}

// leaseLasts lets the lease of a leader that gets no more promises expire.
func (s *sharing) leaseLasts() bool {
	for range s.nodes[0].host.opts.ElectionTicks {
		s.tick(1)
		if s.groups[0].leaseCheck() != nil {
			return false
		}
	}
	return true
}

// votes reports whether the first follower answers a vote request.
func (s *sharing) votes() bool {
	g := s.groups[1]
	term := g.Status().Term
	vote := message(raftpb.MsgVote, 3, 2, term+1)
	vote.Index, vote.LogTerm = new(uint64(1000)), &term
	g.host.HandleRaft(3, []transport.Envelope{{Group: s.p, Msg: vote}})
	s.awaitRounds()
	return g.Status().Term > term
}

func TestSleepingGroupKeepsItsLease(t *testing.T) {
	s := newSharing(t)
	var shared, ordinary atomic.Int64
	s.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool {
		if isShared(m) {
			shared.Add(1)
		} else {
			ordinary.Add(1)
		}
		return false
	})
	for range 5 {
		if !s.leaseLasts() || s.votes() {
			t.Fatal("the lease has lapsed, or a follower has voted")
		}
	}
	s.tick(1)
	if shared.Load() < 100 || shared.Load() > 104 || ordinary.Load() > 2 { // the vote request replays a response
		t.Errorf("%d shared and %d ordinary messages in 51 ticks", shared.Load(), ordinary.Load())
	}
	s.mustPut(s.groups[0], 1)
	s.settle()
	for _, g := range s.groups {
		if g.applied.Load() != s.groups[0].applied.Load() {
			t.Errorf("member %d sleeps at index %d, behind its leader", g.id.Member, g.applied.Load())
		}
	}
	testenv.Must(t, s.groups[0].RemoveMember(3, s.groups[0].Status().ConfIndex)) // raft knows who is active
}

func TestSharedLeaseCountsFromTheSending(t *testing.T) {
	s := newSharing(t)
	late := map[keys.NodeID]*raftpb.Message{}
	s.net.lose(func(from, _ keys.NodeID, m *raftpb.Message) bool {
		if m.GetType() == raftpb.MsgHeartbeatResp && isShared(m) {
			late[from] = m // on the test's goroutine
		}
		return from != 1
	})
	s.tick(2)
	sent, host := s.clock.Load(), s.nodes[0].host
	s.clock.Add(host.promises.leaseNanos)
	for from, m := range late {
		host.HandleRaft(from, []transport.Envelope{{Group: setsGroup, Msg: m, Stamp: sent}})
	}
	if err := s.groups[0].leaseCheck(); len(late) != 2 || !errors.Is(err, ErrNoLease) {
		t.Errorf("after %d late answers: %v", len(late), err)
	}
}

func TestFollowerThatLeavesKeepsItsPromise(t *testing.T) {
	s := newSharing(t)
	for s.tick(1); s.nodes[0].host.sets.sinceBeat != 0; { // until it has just answered
		s.tick(1)
	}
	s.net.lose(func(keys.NodeID, keys.NodeID, *raftpb.Message) bool { return true })
	s.groups[1].leaveSeats()
	s.tick(s.nodes[0].host.opts.ElectionTicks - 2)
	if s.votes() {
		t.Fatal("voted within an election timeout of its answer")
	}
	if s.tick(1); !s.votes() {
		t.Fatal("did not vote after an election timeout")
	}
}

func TestSilentSetEndsInTimeForAnElection(t *testing.T) {
	s := newSharing(t)
	s.net.lose(func(keys.NodeID, keys.NodeID, *raftpb.Message) bool { return true })
	if s.leaseLasts() || s.votes() {
		t.Fatal("the lease lasts without answers, or a follower votes as soon as it ends")
	}
	if s.tick(3); !s.votes() {
		t.Fatal("did not vote after an election timeout")
	}
}

func TestSeatThatWasGivenUpPromisesNothing(t *testing.T) {
	s := newSharing(t)
	s.onlyShared()
	s.groups[1].shut(ErrClosed)
	if !s.leaseLasts() {
		t.Fatal("one follower is a majority with its leader")
	}
	if s.groups[2].shut(ErrClosed); s.leaseLasts() {
		t.Error("the lease lasts without followers")
	}
}

func TestRestartedNodeDoesNotAnswerForItsPredecessor(t *testing.T) {
	s := newSharing(t)
	s.onlyShared()
	for i, n := range s.nodes[1:] {
		n.stop()
		n.start()
		s.groups[i+1] = n.host.Group(s.p)
	}
	if s.leaseLasts() {
		t.Error("the lease lasts, although no follower has a seat")
	}
}

func TestStoppedLeaderIsReplaced(t *testing.T) {
	for name, stop := range map[string]func(*Group) (resume func()){
		"quarantined": func(g *Group) func() { g.quarantine(errors.New("planted")); return func() {} },
		"hung":        func(g *Group) func() { g.mu.Lock(); g.host.wakeRaft(g); return g.mu.Unlock },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSharing(t)
			defer stop(s.groups[0])()
			s.groups = s.groups[1:]
			s.net.lose(func(from, to keys.NodeID, _ *raftpb.Message) bool { return from != 1 && to != 1 })
			s.tick(2 * s.nodes[0].host.opts.ElectionTicks)
			if slices.ContainsFunc(s.groups, func(g *Group) bool { return !g.awake.Load() }) {
				t.Fatal("a follower still sleeps")
			}
			s.net.lose(nil)
			testenv.Await(t, "a new leader", func() bool {
				s.tick(1)
				return s.groups[0].Status().Serving || s.groups[1].Status().Serving
			})
		})
	}
}

func TestOlderReleaseGetsOrdinaryHeartbeats(t *testing.T) {
	s := newSharing(t)
	s.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return isShared(m) })
	s.tick(2 * s.nodes[0].host.opts.ElectionTicks)
	testenv.Await(t, "a lease", func() bool {
		s.tick(1)
		return slices.ContainsFunc(s.groups, func(g *Group) bool { return g.Status().Serving })
	})
	slices.SortFunc(s.groups, func(a, b *Group) int { return int(b.soft.Load().role) - int(a.soft.Load().role) })
	if s.tick(s.nodes[0].host.opts.ElectionTicks); !s.leaseLasts() {
		t.Error("the lease lapses")
	}
}

func TestFollowerAppliesInBatches(t *testing.T) {
	s := newSharing(t)
	follower, batches := s.groups[1], map[uint64]bool{}
	const writes = 40
	for i := range writes {
		s.mustPut(s.groups[0], i)
		s.tick(1)
		batches[follower.applied.Load()] = true
	}
	if len(batches) < 2 || len(batches) > writes/2 {
		t.Errorf("%d batches for %d entries, one per tick", len(batches), writes)
	}
}

// A worker takes a group from its queue before it locks the group, and a tick can put the group to
// sleep in between. The round must restore the ticks, which repeat a lost entry and apply a committed one.
func TestRoundWakesGroupThatFellAsleepBeforeIt(t *testing.T) {
	s := newSharing(t)
	leader, done := s.groups[0], make(chan Result, 1)
	s.onlyShared()
	leader.raftQueued.Store(true) // the group was queued while it was still awake
	leader.Propose(&Write{
		RouteKey:  keys.RouteKey([]byte("h1"), []byte("s")),
		Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: key(1), Value: []byte("v")}},
		Done:      func(r Result) { done <- r },
	})
	leader.raftQueued.Store(false)
	leader.process(&outbox{}) // its messages are lost
	if !leader.awake.Load() {
		t.Fatal("the leader sleeps with an entry that no follower has")
	}
	s.net.lose(nil)
	s.settle()
	if r := <-done; r.Err != nil {
		t.Fatal(r.Err)
	}
	s.equalDigests()
}

func FuzzSetMessages(f *testing.F) {
	beat := setBeat{set: 1, changes: []seatChange{{partition: keys.PartitionID{Table: 1}, leader: 1, follower: 2, term: 3}, {remove: 1}}}
	f.Add(beat.envelope(1).Msg.GetContext())
	f.Add((&setAnswer{set: 1, number: 2, givenUp: []uint64{1}}).message().GetContext())
	f.Fuzz(func(t *testing.T, payload []byte) {
		h := &Host{opts: HostOptions{Lease: func() int64 { return 0 }}}
		h.sets.host, h.distances.peers = h, map[keys.NodeID]distance{}
		h.sets.add(1, 1, true)
		for _, kind := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp} {
			m := message(kind, 0, 0, 0)
			m.Context = payload
			h.sets.receive(1, &transport.Envelope{Msg: m})
		}
		if s := h.sets.find(1, false); s != nil && len(s.seats) > 0 {
			t.Error("a host without groups has taken a seat")
		}
	})
}
