package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// recoveredElsewhere makes a follower of p its only member, as another control plane would. It has no leader yet.
func (m *splitModel) recoveredElsewhere(p *partition) *fakeNode {
	kept := p.Members[0].Member
	if kept.Number == m.groups[p.ID].leader {
		kept = p.Members[1].Member
	}
	n, members := m.nodes[kept.Node], []metaapi.Member{kept}
	n.disk.replicas[keys.ReplicaID{Partition: p.ID, Member: kept.Number}] = fakeReplica{members: members, confIndex: 900, applied: 900, epoch: 1}
	m.groups[p.ID] = &fakeRaft{members: members, confIndex: 900, index: 900, term: 9, epoch: 1}
	return n
}

func TestNewerEpochDeposesTheLeader(t *testing.T) {
	m := newSplitModel(t, 3)
	pt, id := m.leader().lead.parts, keys.PartitionID{Table: 1, Index: 1}
	m.groups[id].term = 50
	m.step(time.Second)
	p := pt.state.partitions[id]
	node, old := pt.ledBy(p), pt.leaderReport(p)
	m.beat(m.recoveredElsewhere(p))
	if pt.absorbReport(node, old); pt.healthOf(m.table(), p).writable {
		t.Error("the leader of the earlier epoch still counts")
	}
	if m.step(3 * time.Minute); !pt.healthOf(m.table(), pt.state.partitions[id]).healthy {
		t.Errorf("a leader with a lower term does not count:\n%s", m.showPartitions())
	}
}

func TestParentOfAnUnknownEpochGetsNoSplitOrder(t *testing.T) {
	m, parent, _ := dividing(t, func(bool, *metaapi.ReplicaReport) {})
	l := m.leader().lead
	l.parts.leaderReport(parent).Epoch = 1
	if order, ok := l.splits.orderFor(m.table(), parent, map[keys.NodeID]int{}); ok {
		t.Errorf("it is told %+v", order)
	}
}

// A replica stops listing its members once it follows a leader, which may be before the next reconcile.
func TestSplitIsUndoneForAParentThatNoLongerListsItsMembers(t *testing.T) {
	m := newSplitModel(t, 3)
	m.begin()
	m.step(time.Minute)
	l := m.leader().lead
	p := l.state.partitionsOf(m.table())[1]
	n := m.recoveredElsewhere(p)
	m.count[p.ID] = 0
	l.parts.absorbNode(n.id, l.nodes.absorb(m.now, m.heartbeatAnew(n)))
	l.nodes.report(p.ID, on(p, n.id)).Members = nil
	m.wantNewChild(p.ID)
}

// The rebuild cannot tell a parent that was repaired before the split from one that was recovered without it.
func TestSplitOfARepairedTableResumesAfterARebuild(t *testing.T) {
	m := newSplitModel(t, 3)
	for _, g := range m.groups {
		g.epoch = 1
	}
	m.step(3 * time.Second)
	m.begin()
	m.step(4 * time.Second)
	m.rebuild(1, 2, 3)
	m.step(time.Minute)
	m.wantSplit()
}
