package replica

import (
	"slices"
	"sync/atomic"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestHeirOf(t *testing.T) {
	for name, c := range map[string]struct {
		own    impairment
		others []voter
		want   uint64
	}{
		"healthy":                {unimpaired, []voter{{2, unimpaired, true}, {3, unimpaired, true}}, 0},
		"only replica":           {slowData, nil, 0},
		"the fittest":            {slowLog, []voter{{2, suspect, true}, {3, unimpaired, true}}, 3},
		"the lesser evil":        {slowLog, []voter{{2, noRoom, true}, {3, suspect, true}}, 3},
		"all alike":              {noRoom, []voter{{2, noRoom, true}, {3, noRoom, true}}, 0},
		"slow majority":          {slowLog, []voter{{2, slowLog, true}, {3, unimpaired, true}}, 0},
		"a silent slow peer":     {slowLog, []voter{{2, unimpaired, false}, {3, unimpaired, true}}, 0},
		"its own vote is prompt": {slowData, []voter{{2, unimpaired, false}, {3, unimpaired, true}}, 3},
		"two replicas":           {slowLog, []voter{{2, unimpaired, true}}, 0},
	} {
		if got := heirOf(c.own, c.others, 0); got != c.want {
			t.Errorf("%s: heir %d, want %d", name, got, c.want)
		}
	}
}

func TestRejectedLeaderNeedsAMajorityThatCanConnect(t *testing.T) {
	for want, others := range map[uint64][]voter{
		3: {{2, suspect, true}, {3, unimpaired, true}},
		4: {{2, suspect, true}, {3, suspect, true}, {4, unimpaired, true}, {5, unimpaired, true}},
		0: {{2, suspect, true}, {3, suspect, true}, {4, suspect, true}, {5, unimpaired, true}},
	} {
		if got := heirOfRejected(others, 0); got != want {
			t.Errorf("heir %d, want %d", got, want)
		}
	}
}

// An older release neither sends nor reads notices.
func TestResignationNeedsNoNotices(t *testing.T) {
	s := newSharing(t)
	s.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return isShared(m) })
	old := s.groups[0]
	old.host.SetSlowDir("/data", true)
	testenv.Await(t, "another leader", func() bool {
		s.tick(1)
		return s.groups[1].Status().Serving || s.groups[2].Status().Serving
	})
	if old.leaseCheck() == nil {
		t.Error("the old leader has kept its lease")
	}
}

func TestImpairedMemberCampaignsLast(t *testing.T) {
	s := newSharing(t)
	host := s.groups[1].host
	host.SetDiskFull(true)
	var campaigned atomic.Bool
	s.net.lose(func(from, _ keys.NodeID, m *raftpb.Message) bool {
		if from == 2 && m.GetType() == raftpb.MsgPreVote {
			campaigned.Store(true)
		}
		return true
	})
	if s.tick(3 * host.opts.ElectionTicks); campaigned.Load() {
		t.Error("it has campaigned as early as a fit member")
	}
	testenv.Await(t, "its campaign", func() bool { s.tick(1); return campaigned.Load() })
}

func TestNoTransferToASlowDisk(t *testing.T) {
	s := newSharing(t)
	leader, slow := s.groups[0], s.groups[1].host
	slow.SetSlowDir("/data", false)
	s.tick(2 * noticeLife)
	if err := leader.TransferLeader(2); err == nil || !leader.Status().Serving || !slices.Contains(leader.Status().Lagging, 2) {
		t.Errorf("transfer: %v; status %+v", err, leader.Status())
	}
	slow.SetSlowDir("", false)
	s.tick(1)
	if dir, _ := slow.fitness.slowness(running.now() + int64(slowHold)); dir != "" || slow.SlowDir() != "/data" {
		t.Errorf("slow directory %q now, and %q after the hold", slow.SlowDir(), dir)
	}
	testenv.Must(t, leader.TransferLeader(2))
}

func TestStatusDoesNotWaitForAnIngest(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	g.eng.mu.Lock()
	defer g.eng.mu.Unlock()
	done := make(chan Status, 1)
	go func() { done <- g.Status() }()
	testenv.Await(t, "the status", func() bool { return len(done) > 0 })
}
