package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestTrailIsReadWithoutApplyingTheLog(t *testing.T) {
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.restartWith(withTimelines)
	c.create(1)
	c.write()
	n.restartWith(withTimelines)
	g := c.leader()
	g.BeginTimeline()
	testenv.Await(t, "the idle leader's timeline", func() bool { return g.Timelines().Len() == 2 })
	want := c.write()
	c.write() // stores the commit index
	for _, from := range []string{"log", "engine"} {
		if got := n.host.disk.remainsOf(g.dir, g.log).summary().trail; got.Timelines != want.Timelines || !got.Contains(want) {
			t.Errorf("from the %s: %v, want %v", from, got, want)
		}
		flush(t, g)
	}
}

func TestPendingTrailHasUncommittedTimelines(t *testing.T) {
	c := newCluster(t, 2)
	for _, n := range c.nodes {
		n.restartWith(withTimelines)
	}
	c.create(2)
	applied := c.write()
	c.nodeOf(c.leader()).restartWith(withTimelines)
	g := c.leader()
	c.net.lose(func(_, _ keys.NodeID, m *raftpb.Message) bool { return m.GetType() == raftpb.MsgAppResp })
	g.BeginTimeline()
	testenv.Await(t, "the logged timeline", func() bool { return g.PendingTrail().Index > applied.Index })
	pending := g.PendingTrail()
	if g.Trail() != applied {
		t.Fatalf("applied %v, want %v", g.Trail(), applied)
	}
	c.net.lose(nil)
	if got := c.write(); !got.Contains(pending) || got.Forks(pending) {
		t.Errorf("%v was pending, and %v is applied", pending, got)
	}
}

func TestCandidateWithoutAppliedEntriesIsIgnored(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	c.write()
	g := c.leader()
	g.AcceptFrom(func(uint64, bool, stream.Trail) bool { return true })
	for last, want := range map[uint64]bool{1: true, 100: false} {
		if m := (&raftpb.Message{Type: raftpb.MsgVote.Enum(), Index: &last, LogTerm: new(uint64(100))}); g.ignores(m) != want {
			t.Errorf("a log that ends at %d is ignored: %t", last, !want)
		}
	}
}
