package replica

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// twoSites has the only voter on node 1, and at another site its follower on node 2 and an empty node 3.
type twoSites struct {
	*cluster
	lead, neighbour *Group
	lastSender      atomic.Uint64
	lastRefusal     atomic.Pointer[error]
	// asked runs before the neighbour gets a request, and sending before the neighbour's transfer.
	asked   func(context.Context, *endpoint.Delegation) error
	sending func(dir string)
}

func newTwoSites(t *testing.T) *twoSites {
	s := &twoSites{asked: func(context.Context, *endpoint.Delegation) error { return nil }, sending: func(string) {}}
	s.cluster = emptyCluster(t, 3, func(n *node) {
		n.opts = func(o *HostOptions) {
			o.DisableAutomaticCompaction = true
			withTimelines(o)
			o.Site = func(node keys.NodeID) string { return []string{1: "east", "west", "west"}[node] }
			o.Transport = tapped{o.Transport, func(h transport.SnapshotHeader, dir string) error {
				if s.lastSender.Store(h.FromMember); h.FromMember == 2 {
					s.sending(dir)
				}
				return nil
			}}
			o.Delegate = func(ctx context.Context, node keys.NodeID, q *endpoint.Delegation) (*endpoint.Delegated, error) {
				if err := s.asked(ctx, q); err != nil {
					return nil, err
				}
				reply, err := s.nodes[node-1].host.SendDelegated(ctx, q)
				if err != nil {
					s.lastRefusal.Store(&err)
				}
				return reply, err
			}
		}
	})
	s.table = `{"id":1,"partition_count":1,"streams":[{"name":"s"}]}`
	s.create(1)
	s.lead = s.leader()
	fillBlocks(t, s.lead)
	s.neighbour = s.addLearner(s.lead)
	testenv.Await(t, "the neighbour", func() bool { return s.neighbour.applied.Load() > 0 && len(s.lead.Status().Lagging) == 0 })
	return s
}

// join adds node 3, and checks who has filled it and that it has the rows and the stream's log.
func (s *twoSites) join(sender uint64) {
	s.t.Helper()
	if err := s.nodes[2].host.Create(Spec{ID: idOf(s.cluster, 3)}); err != nil {
		s.t.Fatal(err)
	}
	order(s.t, func() error { return s.lead.AddLearner(Member{Number: 3, Node: 3}, s.lead.Status().ConfIndex) })
	g := s.nodes[2].host.Group(s.p)
	testenv.Await(s.t, "the snapshot", func() bool { return g.applied.Load() > 0 })
	row := 19
	for !staying(row) { // a split must not have moved the row
		row--
	}
	_, found, err := g.eng.get(key(row))
	last := put(s.lead, key(row), "later")
	testenv.Await(s.t, "the log", func() bool { return g.applied.Load() >= last.Index })
	if err = errors.Join(err, last.Err, g.Verify(damage.Unpaced)); err != nil || !found || s.lastSender.Load() != sender {
		s.t.Errorf("filled by member %d, want %d; row found: %v, %v", s.lastSender.Load(), sender, found, err)
	}
	if truncated, _ := g.log.Truncated(); truncated > s.lead.meta.Load().streams.held() {
		s.t.Errorf("the stream's log is missing up to %d", truncated)
	}
}

func TestNeighbourSendsANewerSnapshot(t *testing.T) {
	s := newTwoSites(t)
	s.asked = func(_ context.Context, q *endpoint.Delegation) error {
		r := put(s.lead, key(1), "newer")
		q.Index = r.Index
		return r.Err
	}
	s.join(2)
	testenv.Await(t, "the expiry of the checkpoint", func() bool {
		s.neighbour.mu.Lock()
		defer s.neighbour.mu.Unlock()
		if out := s.neighbour.snapSender.out; out != nil {
			out.madeAt -= int64(100 * time.Millisecond)
		}
		return s.neighbour.snapSender.idle()
	})
}

func TestBusyAndSlowNeighbourIsAwaited(t *testing.T) {
	testenv.Slow(t)
	s := newTwoSites(t)
	var calls atomic.Int32
	s.neighbour.host.sending.Add(2)
	s.asked = func(ctx context.Context, _ *endpoint.Delegation) error {
		if calls.Add(1) == 2 {
			s.neighbour.host.sending.Add(-2)
			end := running.now() + s.lead.host.neighbourPatience()*3/2
			testenv.Await(t, "the end of the leader's patience", func() bool { return running.now() > end })
		}
		return ctx.Err()
	}
	if s.join(2); calls.Load() != 2 {
		t.Errorf("the neighbour was asked %d times", calls.Load())
	}
	testenv.Await(t, "the leader to forget the wait", func() bool {
		s.lead.mu.Lock()
		defer s.lead.mu.Unlock()
		return s.lead.snapSender.delegations.lastPostponed == 0
	})
}

func TestWaitForABusyNeighbourIsBounded(t *testing.T) {
	var d delegations
	for _, start := range []int64{1, int64(time.Hour)} {
		for waited := int64(0); waited < 3*maxPostponement; waited += refusalPause {
			if got := d.postpone(start + waited); got != (waited < maxPostponement) {
				t.Fatalf("after %v: %v", time.Duration(waited), got)
			}
		}
	}
}

func TestLeaderReplacesAnUnfitNeighbour(t *testing.T) {
	testenv.Slow(t)
	for name, impair := range map[string]func(s *twoSites){
		"without the call": func(s *twoSites) {
			s.asked = func(context.Context, *endpoint.Delegation) error { return &transport.CallError{Status: 404} }
		},
		"behind": func(s *twoSites) {
			s.net.lose(func(_, to keys.NodeID, m *raftpb.Message) bool { return to == 2 && m.GetType() == raftpb.MsgApp })
		},
		"frozen": func(s *twoSites) {
			s.asked = func(ctx context.Context, _ *endpoint.Delegation) error {
				s.net.lose(func(from, _ keys.NodeID, _ *raftpb.Message) bool { return from == 2 })
				<-ctx.Done()
				return ctx.Err()
			}
		},
		"damaged":   func(s *twoSites) { s.sending = func(dir string) { spoil(s.t, s.neighbour.host.disk.fs, dir, ".sst") } },
		"disk full": func(s *twoSites) { s.neighbour.host.SetDiskFull(true) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newTwoSites(t)
			impair(s)
			s.join(1)
		})
	}
}

func TestLeaderSendsWhatItsNeighbourRefuses(t *testing.T) {
	for reason, prepare := range map[string]func(t *testing.T, s *twoSites){
		"split": func(_ *testing.T, s *twoSites) {
			splitting{parent: s.cluster, members: []Member{{Number: 1, Node: 1}}}.split()
		},
		"bulk load": func(t *testing.T, s *twoSites) { startLoad(t, s.lead, "load") },
		"another history": func(t *testing.T, s *twoSites) {
			other := newTwoSites(t).write()
			s.asked = func(_ context.Context, q *endpoint.Delegation) error { q.Trail = other; return nil }
		},
	} {
		t.Run(reason, func(t *testing.T) {
			s := newTwoSites(t)
			prepare(t, s)
			s.join(1)
			if err := s.lastRefusal.Load(); err == nil {
				t.Error("the neighbour has not refused")
			} else if !strings.Contains((*err).Error(), reason) {
				t.Errorf("refused with %v", *err)
			}
		})
	}
}

func TestNeighbourRefusesAnUnsafeSnapshot(t *testing.T) {
	s := newTwoSites(t)
	refused := func(want string, q endpoint.Delegation) {
		t.Helper()
		q.Partition, q.Leader = s.p, 1
		if _, err := s.neighbour.host.SendDelegated(t.Context(), &q); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	term := s.lead.Status().Term
	refused("no member 7", endpoint.Delegation{Sender: 7, Receiver: 1, Term: term})
	refused("no checkpoint for member 3", endpoint.Delegation{Sender: 2, Receiver: 3, Term: term})
	refused("is of term", endpoint.Delegation{Sender: 2, Receiver: 1, Term: term - 1})
	s.nodes[1].log.Truncate(s.neighbour.log, 10)
	testenv.Await(t, "the truncation", func() bool { return s.neighbour.Status().FirstIndex > 10 })
	refused("has not published", endpoint.Delegation{Sender: 2, Receiver: 1, Term: term})
}
