package meta

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// plant gives a node a replica whose configuration would win against any other.
func (m *splitModel) plant(n *fakeNode, table, index int32) (id keys.ReplicaID, exists func() bool) {
	id = keys.ReplicaID{Partition: keys.PartitionID{Table: table, Index: index}, Member: 2}
	n.disk.replicas[id] = fakeReplica{members: []metaapi.Member{{Number: 2, Node: n.id}}, confIndex: 900, applied: 900, epoch: 3}
	return id, func() bool { return n.disk.replicas[id].applied > 0 }
}

func (m *splitModel) discard(id keys.PartitionID, members ...uint64) (ok bool) {
	m.leader().decide(func(tx *tx) outcome { return tx.discardAside(id, members) }, func(out outcome) { ok = out.ok() })
	m.step(5 * time.Second)
	return ok
}

func TestChildrenOfAnUndoneSplitAreSetAside(t *testing.T) {
	for _, returns := range []string{"before", "during", "after"} {
		t.Run(returns+" the next split", func(t *testing.T) {
			m := newSplitModel(t, 3)
			if m.deaf = returns == "during"; returns != "before" {
				m.begin()
				m.step(30 * time.Second)
			}
			n := m.addNode(4, "a")
			n.draining = true
			child, exists := m.plant(n, 1, 5)
			m.plant(n, 1, 9)
			m.step(5 * time.Second)
			if m.deaf = false; returns == "before" {
				m.begin()
			}
			m.store.elect(2)
			m.step(30 * time.Second)
			m.wantSplit()
			list, _ := m.leader().lead.apiPartitions("", false)
			p := list[1]
			if len(p.Aside) != 2 || p.Aside[0].Of(p.ID()) != child || p.Aside[0].Gone || p.State() == admin.Healthy || !n.held[child] {
				t.Fatalf("not set aside: %+v", p)
			}
			if m.discard(p.ID(), 2) || !exists() {
				t.Fatal("two replicas were discarded, and one was confirmed")
			}
			if !m.discard(p.ID(), 2, 2) || exists() {
				t.Error("not discarded")
			}
		})
	}
}

func TestSplitThatAParentHasKeptIsResumed(t *testing.T) {
	m := newSplitModel(t, 3)
	child, _ := m.plant(m.nodes[2], 1, 5)
	m.groups[child.Partition] = &fakeRaft{members: m.nodes[2].disk.replicas[child].members, confIndex: 900, index: 900, term: 1, epoch: 3}
	m.count[keys.PartitionID{Table: 1, Index: 1}], m.count[child.Partition] = 8, 8
	for _, id := range []keys.NodeID{1, 3} { // the parent's leader reports first
		m.beat(m.nodes[id])
	}
	m.step(2 * time.Minute)
	m.wantSplit()
}

func TestGoldenLineageAndOrphan(t *testing.T) {
	for row, into := range map[string]any{
		`{"from":2,"phase":"preparing","lineage":1700000000}`: new(metaapi.TableSplit),
		`{"member":2,"node":2,"code":"ahead","child":3}`:      new(setAside),
	} {
		err := json.Unmarshal([]byte(row), into)
		if again, _ := json.Marshal(into); err != nil || string(again) != row {
			t.Errorf("%v\n%s", err, again)
		}
	}
}

func TestUnknownTablesAreReportedUntilDiscarded(t *testing.T) {
	m := newSplitModel(t, 3)
	_, otherExists := m.plant(m.nodes[2], 5, 0)
	id, exists := m.plant(m.nodes[2], 7, 0)
	m.step(5 * time.Second)
	if !exists() || !m.discard(id.Partition) || exists() || !otherExists() {
		t.Errorf("the node has %v", m.nodes[2].disk.replicas)
	}
	if got := m.leader().lead.unknownTables(); len(got) != 1 || got[0].ID != 5 || !slices.Equal(got[0].Nodes, []uint32{2}) {
		t.Errorf("unknown tables: %+v", got)
	}
}

// The control plane is on disks from before table 2, whose only replica is on node 3.
func TestNewTableGetsNoIDOfALostOne(t *testing.T) {
	for _, away := range []bool{false, true} {
		m := newSplitModel(t, 3)
		_, exists := m.plant(m.nodes[3], 2, 0)
		m.nodes[3].up = !away
		m.store.elect(1)
		m.step(5 * time.Second)
		create := func(name string) (id int32) {
			o := wire.CreateAppOptions{PartitionCount: 2, ReplicaCount: 2, AppType: appType, IsStateful: true}
			m.leader().command(func(tx *tx) { id, _ = tx.createTable(name, o, filling{}) }, func(outcome) {})
			m.step(time.Second)
			return id
		}
		first, second := create("v"), create("w")
		m.nodes[3].up = true
		m.step(time.Minute)
		if got := m.leader().lead.unknownTables(); len(got) != 1 || got[0].ID != 2 || !exists() || second != first+1 {
			t.Errorf("away %t: the new ids are %d and %d, and the unknown tables %+v", away, first, second, got)
		}
	}
}

// Node 4 has joined in a lost history, in which table 1 was another one.
func TestLostTableWithAReusedIDIsSetAside(t *testing.T) {
	m := newSplitModel(t, 3)
	n := m.addNode(4, "a")
	n.draining = true
	id, exists := m.plant(n, 1, 1)
	m.plant(n, 1, 5)
	m.step(time.Minute)
	list, _ := m.leader().lead.apiPartitions("", false)
	if a := list[1].Aside; len(a) != 2 || !a[0].LostTable || !a[1].LostTable || a[0].Of(id.Partition) != id || !n.held[id] {
		t.Fatalf("not set aside: %+v", list[1])
	}
	if m.expire("t"); !exists() {
		t.Fatal("it has expired with the other table")
	}
	if !m.discard(id.Partition, 2, 2) || exists() || m.leader().lead.state.tables[1] != nil {
		t.Error("not discarded")
	}
}

func (m *splitModel) expire(table string) {
	m.leader().decide(func(tx *tx) outcome { return tx.dropTable(table, wire.DropAppOptions{ReserveSeconds: 1}, tx.now) }, func(outcome) {})
	m.step(10 * time.Second)
}

func TestLostTableWithAnExpiredIDIsUnknown(t *testing.T) {
	m := newSplitModel(t, 3)
	m.expire("t")
	_, exists := m.plant(m.addNode(4, "a"), 1, 1)
	m.step(10 * time.Second)
	if got := m.leader().lead.unknownTables(); len(got) != 1 || !exists() {
		t.Errorf("unknown tables: %+v", got)
	}
}

func TestRebuildKeepsTablesWithOneIDApart(t *testing.T) {
	now, list := time.Unix(300, 0), map[keys.NodeID]gathered{}
	for node, table := range map[keys.NodeID]metaapi.Table{
		1: {ID: 1, Name: "lost", PartitionCount: 4, CreateUnix: 100}, 2: {ID: 1, Name: "new", PartitionCount: 2, CreateUnix: 200},
	} {
		hb := &metaapi.Heartbeat{Node: node, ClusterUUID: "u", Detail: true, Tables: []metaapi.Table{table}}
		for i := range table.PartitionCount {
			hb.Replicas = append(hb.Replicas, metaapi.ReplicaReport{Partition: keys.PartitionID{Table: 1, Index: i}, Member: inLineage(uint64(table.CreateUnix), 1)})
		}
		list[node] = gathered{at: now, hb: hb}
	}
	if got := rebuildFrom(now, &Options{NodeTimeout: time.Second, MaxPartitions: 8}, list).state.tables[1]; got.Name != "new" || got.PartitionCount != 2 {
		t.Errorf("rebuilt %+v", got)
	}
}

// Node 4 has served partition 1 undivided, after a forced recovery by a control plane that knew no split.
func TestParentOfAnotherHistoryKeepsTheRowsOfItsChild(t *testing.T) {
	for _, rebuilt := range []bool{false, true} {
		m := newSplitModel(t, 3)
		m.begin()
		m.step(time.Minute)
		n := m.addNode(4, "a")
		parent := m.leader().lead.state.partitionsOf(m.table())[1]
		members := []metaapi.Member{{Number: parent.NextMember + spareMembers, Node: n.id}}
		n.disk.replicas[keys.ReplicaID{Partition: parent.ID, Member: members[0].Number}] = fakeReplica{members: members, confIndex: 900, applied: 900, epoch: 1}
		m.groups[parent.ID] = &fakeRaft{members: members, confIndex: 900, index: 900, term: 9, epoch: 1}
		m.leader().lead.state.partitionsOf(m.table())[6].Holes = &holes{Partitions: 8, Ranges: salvage.Ranges{{From: []byte("a"), To: []byte("b")}}}
		if m.count[parent.ID] = 0; rebuilt {
			m.rebuild(1, 2, 3, 4)
		}
		m.wantNewChild(parent.ID)
		if lost := m.leader().lead.state.partitionsOf(m.table())[2].Holes; !rebuilt && (lost == nil || !lost.Ranges.Contain([]byte("a"))) {
			t.Errorf("the lost ranges of another child have become %+v", lost)
		}
	}
}

// wantNewChild expects that a parent splits with a birth, and that its earlier child is set aside.
func (m *splitModel) wantNewChild(parent keys.PartitionID) {
	m.t.Helper()
	child, ordered, born := keys.PartitionID{Table: 1, Index: parent.Index + 4}, m.ordered, false
	m.ordered = func(reply *metaapi.HeartbeatReply) {
		for _, o := range reply.Splits {
			if o.Partition == parent && !o.Release && !born {
				if born = true; o.Members == nil {
					m.t.Error("the parent is told to purge rows that its child lacks")
				}
				delete(m.groups, child)
			}
		}
		ordered(reply)
	}
	m.deaf = false
	m.step(2 * time.Minute)
	if p := m.leader().lead.state.partitions[parent]; !slices.ContainsFunc(p.Aside, func(a setAside) bool { return a.Child == child.Index }) {
		m.t.Errorf("the child is not set aside:\n%s", m.showPartitions())
	}
}

func TestChildThatReturnsToAnUndividedParentIsSetAside(t *testing.T) {
	m, parent, old := dividing(t, func(_ bool, r *metaapi.ReplicaReport) {
		if r.Partition.Index == 4 {
			r.Applied, r.LastIndex, r.Quarantined = 1, 1, "held"
		}
	})
	amend := m.amend
	m.amend = func(n *fakeNode, r *metaapi.ReplicaReport) {
		if r.Partition != old.ID || !old.disowns(r.Member) {
			amend(n, r)
		}
		if r.Partition == parent.ID {
			r.Epoch = 1
		}
	}
	parent.Epoch = 1
	m.wantNewChild(parent.ID)
}

func TestLeaderOfAnEarlierEpochResumesNoSplit(t *testing.T) {
	m := newSplitModel(t, 3)
	id := keys.PartitionID{Table: 1, Index: 1}
	m.leader().lead.parts.seen[id].epoch, m.count[id] = 1, 8
	m.leader().lead.parts.agenda.add(id)
	m.step(5 * time.Second)
	if got := m.table(); got.Split != nil || got.PartitionCount != 4 {
		t.Errorf("%+v", got)
	}
}

func TestGivenUpReplicaIsUncomparedWhileItsPartitionIsDown(t *testing.T) {
	l := newSplitModel(t, 3).leader().lead
	p := l.state.partitions[keys.PartitionID{Table: 1}]
	l.parts.forget(p.ID)
	left := replicaCopy{ReplicaReport: &metaapi.ReplicaReport{Partition: p.ID, Member: 99, Applied: 50, LastIndex: 50, SizeBytes: 1}}
	for p.Epoch = range uint64(2) {
		if got := l.parts.mayBeSetAside(p, left); got != (p.Epoch > 0) {
			t.Errorf("in epoch %d: %t", p.Epoch, got)
		}
	}
}

func TestNodeWithTheOnlyCopyOfRowsIsNotRemoved(t *testing.T) {
	for _, table := range []int32{1, 7} { // set aside, and unknown
		m := newSplitModel(t, 3)
		n := m.addNode(4, "a")
		n.draining = true
		id, _ := m.plant(n, table, 1)
		m.step(10 * time.Second)
		remove := func() (ok bool) {
			m.leader().decide(func(tx *tx) outcome { return tx.removeNode(n.id, false) }, func(out outcome) { ok = out.ok() })
			m.step(time.Second)
			return ok
		}
		if remove() || !m.discard(id.Partition, 2) || !remove() {
			t.Errorf("table %d: want a refusal until the replica is discarded", table)
		}
	}
}

func TestReturnedNodeIsNotRemovedBeforeItsReplicaIsCompared(t *testing.T) {
	m := newSplitModel(t, 3)
	n := m.addNode(4, "a")
	n.draining = true
	m.plant(n, 1, 1)
	uncompared := false
	for range 100 {
		m.step(100 * time.Millisecond)
		if list, _ := m.leader().lead.apiPartitions("", false); len(list[1].Uncompared) > 0 {
			uncompared = true
			m.leader().decide(func(tx *tx) outcome { return tx.removeNode(n.id, false) }, func(outcome) {})
		}
	}
	if removed := m.leader().lead.state.nodes[n.id].Removed; removed || !uncompared {
		t.Errorf("removed: %t, was uncompared: %t", removed, uncompared)
	}
}
