package meta

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/health"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// splitModel adds splits to the groups of a fakeCluster with the table t of 4 partitions. Replicas
// purge as soon as they may.
type splitModel struct {
	*fakeCluster
	count  map[keys.PartitionID]int32
	holds  map[keys.PartitionID]bool
	orders []metaapi.SplitPartition // that had an effect
	deaf   bool                     // leaders ignore orders to split
}

func newSplitModel(t *testing.T, nodes int) *splitModel {
	m := &splitModel{fakeCluster: newFakeCluster(t, 1, nodes), count: map[keys.PartitionID]int32{}, holds: map[keys.PartitionID]bool{}}
	m.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) {
		id := r.Partition
		r.Split = metaapi.SplitReport{Count: m.count[id], HoldsChild: m.holds[id], Foreign: m.holds[id], Unborn: id.Index >= 4 && r.Applied == 0}
		if r.Split.Unborn {
			r.LastIndex, r.Split.Count = 0, 0
		}
	}
	m.ordered = func(reply *metaapi.HeartbeatReply) {
		for _, c := range reply.Create {
			if c.Partition.Index >= 4 && len(c.Initial) > 0 {
				t.Errorf("M11: child %s is to start with members and without rows", c.Partition)
			}
		}
		for _, order := range reply.Splits {
			m.split(order)
		}
	}
	m.step(3 * time.Second)
	m.command(cmd("create t 4 3"))
	m.step(time.Minute)
	return m
}

func (m *splitModel) split(order metaapi.SplitPartition) {
	parent, child := order.Partition, keys.PartitionID{Table: order.Partition.Table, Index: order.Partition.Index + order.Count/2}
	switch {
	case order.Release:
		for _, member := range m.groups[child].members {
			if r := m.nodes[member.Node].disk.replicas[keys.ReplicaID{Partition: child, Member: member.Number}]; !member.Learner && r.applied == 0 {
				m.t.Errorf("P7: %s is released while node %d lacks its rows", child, member.Node)
			}
		}
		m.holds[parent] = false
	case m.deaf || m.count[parent] >= order.Count:
		return
	case len(order.Members) > 0:
		if m.groups[child] != nil {
			m.t.Errorf("%s is born twice", child)
		}
		m.groups[child] = &fakeRaft{members: order.Members, confIndex: 1, index: 1, term: 1}
		m.holds[parent] = true
	}
	m.count[parent], m.count[child] = order.Count, order.Count
	m.orders = append(m.orders, order)
}

func (m *splitModel) table() *metaapi.Table { return m.leader().lead.state.tableByName("t") }

func (m *splitModel) begin() {
	m.leader().BeginSplit(1, metaapi.TableSplit{From: 4}, func(err error) {
		if err != nil {
			m.t.Error(err)
		}
	})
	m.stepMetas()
}

func (m *splitModel) wantSplit() {
	m.t.Helper()
	t := m.table()
	if t.Split != nil || t.PartitionCount != 8 || t.OriginalPartitionCount != 4 {
		m.t.Fatalf("table %+v, split %+v:\n%s", t, t.Split, m.showPartitions())
	}
	for _, p := range m.leader().lead.state.partitionsOf(t) {
		if m.count[p.ID] != 8 || m.holds[p.ID] || !m.leader().lead.parts.healthOf(t, p).healthy {
			m.t.Errorf("partition %s has not finished:\n%s", p.ID, m.showPartitions())
		}
	}
}

func TestUnbornChildrenAreRoutedToTheirParents(t *testing.T) {
	m := newSplitModel(t, 4)
	m.deaf = true
	m.begin()
	m.step(10 * time.Second)
	var cfg wire.QueryCfgResponse
	m.call(wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "t"}, &cfg)
	if len(cfg.Partitions) != 8 {
		t.Fatalf("%+v", cfg)
	}
	for i, child := range cfg.Partitions[4:] {
		if child.Ballot < 1 || child.Primary == 0 || child.Primary != cfg.Partitions[i].Primary {
			t.Errorf("child %+v of %+v", child, cfg.Partitions[i])
		}
	}
	m.deaf = false
	m.step(time.Minute)
	m.wantSplit()
}

func TestParentsKeepTheRowsUntilADeadNodeIsReplaced(t *testing.T) {
	m := newSplitModel(t, 4)
	m.deaf = true
	m.begin()
	m.step(5 * time.Second)
	m.kill(m.nodes[2])
	m.step(time.Minute) // longer than the repair delay: the members of unsplit parents must stay
	m.deaf = false
	m.step(5 * time.Minute)
	m.wantSplit()
}

func TestSplitResumesAfterARebuild(t *testing.T) {
	for seconds := range 10 {
		m := newSplitModel(t, 3)
		m.begin()
		m.step(time.Duration(1+seconds) * time.Second)
		m.rebuild(1, 2, 3)
		m.step(time.Minute)
		m.wantSplit()
	}
}

// A forced recovery may keep a replica that has not applied the split.
func TestRecoveredParentSplitsAgainWithoutABirth(t *testing.T) {
	m := newSplitModel(t, 3)
	m.begin()
	m.step(time.Minute)
	m.count[keys.PartitionID{Table: 1, Index: 2}], m.orders = 0, nil
	m.step(5 * time.Second)
	if len(m.orders) != 1 || m.orders[0].Partition.Index != 2 || m.orders[0].Members != nil {
		t.Errorf("orders: %+v", m.orders)
	}
	m.wantSplit()
}

func TestImpossibleSplitsAreRefused(t *testing.T) {
	for want, spoil := range map[string]func(m *splitModel){
		"is not healthy": func(m *splitModel) { m.kill(m.nodes[1]) },
		"node 1 needs up to": func(m *splitModel) {
			m.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) { r.SizeBytes = 20 }
		},
		"cluster upgrade finalize": func(m *splitModel) { m.leader().lead.state.version = versionRow{} },
		"already being split":      func(m *splitModel) { m.deaf = true; m.begin() },
		"load job l is using": func(m *splitModel) {
			m.leader().opts.Split.Blocks = func(j *job.Job, _ *metaapi.Table) bool { return j.Kind == "load" }
			m.leader().lead.state.jobs["l"] = &job.Job{ID: "l", Kind: "load", Phase: job.Running}
		},
	} {
		m := newSplitModel(t, 3)
		spec := admin.SplitSpec{Table: "t", Partitions: 8}
		if _, err := m.leader().CheckSplit(t.Context(), "", spec); err != nil {
			t.Fatal(err)
		}
		spoil(m)
		m.step(15 * time.Second)
		if _, err := m.leader().CheckSplit(t.Context(), "", spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestAdminCLIPausesAndWatchesASplit(t *testing.T) {
	m := newSplitModel(t, 3)
	query := func() (resp wire.QueryPartitionSplitResponse) {
		m.call(wire.RPCQueryPartitionSplit, &wire.QueryPartitionSplitRequest{AppName: "t"}, &resp)
		return resp
	}
	control := func(kind wire.SplitControl, want wire.ErrorCode) {
		t.Helper()
		var resp wire.ControlPartitionSplitResponse
		m.call(wire.RPCControlPartitionSplit, &wire.ControlPartitionSplitRequest{AppName: "t", ControlType: kind, ParentPIdx: -1}, &resp)
		if resp.Err != want {
			t.Fatalf("control %d: %+v, want %s", kind, resp, want)
		}
	}
	control(wire.SplitControlPause, wire.ErrInvalidState)
	m.deaf = true
	m.begin()
	m.step(5 * time.Second)
	control(wire.SplitControlCancel, wire.ErrChildRegistered)
	control(wire.SplitControlPause, wire.ErrOK)
	m.deaf = false
	m.step(time.Minute)
	if q := query(); len(m.orders) > 0 || q.NewPartitionCount != 8 || len(q.Status) != 4 || q.Status[0] != wire.SplitPaused {
		t.Fatalf("paused: %+v, orders %+v", q, m.orders)
	}
	if why := m.leader().lead.drainWaits(m.leader().lead.state.sortedPartitions()); !strings.Contains(why, "table t is being split") {
		t.Errorf("a drain would wait for the paused split, and say %q", why)
	}
	warnings := func() []string {
		details, _ := m.leader().lead.apiPartitions("", false)
		var list []admin.Partition
		for _, d := range details {
			list = append(list, d.Partition)
		}
		return health.Judge(admin.Info{}, nil, list).Warnings
	}
	if got := warnings(); len(got) != 1 || !strings.Contains(got[0], "split of table t is paused") {
		t.Errorf("health during the pause warns of %q", got)
	}
	control(wire.SplitControlRestart, wire.ErrOK)
	m.step(time.Minute)
	if got := warnings(); len(got) > 0 {
		t.Errorf("health after the pause warns of %q", got)
	}
	if q := query(); q.Err != wire.ErrInvalidState || !slices.ContainsFunc(m.orders, func(o metaapi.SplitPartition) bool { return o.Release }) {
		t.Errorf("after the split: %+v", q)
	}
	m.wantSplit()
}

// The child may have been born only on the nodes that were lost. The survivor's parent then has the
// last copy of its rows, and must not purge them.
func TestChildIsBornAgainFromARecoveredParent(t *testing.T) {
	for name, change := range map[string]func(child *partition){
		"with a member there": func(*partition) {},
		"with a lost member":  func(child *partition) { on(child, 3).Generation-- },
	} {
		t.Run(name, func(t *testing.T) { checkRebirth(t, change) })
	}
}

func checkRebirth(t *testing.T, change func(child *partition)) {
	m := newSplitModel(t, 3)
	m.deaf = true
	m.begin()
	m.step(5 * time.Second)
	m.kill(m.nodes[3])
	m.deaf = false
	m.step(20 * time.Second)
	if m.table().Split.Phase != metaapi.SplitPurging {
		t.Fatalf("%+v", m.table().Split)
	}
	m.kill(m.nodes[1])
	m.kill(m.nodes[2])
	m.start(m.nodes[3])
	clear(m.count)
	clear(m.holds)
	for i := range int32(4) {
		delete(m.groups, keys.PartitionID{Table: 1, Index: 4 + i})
	}
	change(m.leader().lead.state.partitionsOf(m.table())[4])
	m.orders = nil
	m.step(time.Minute)
	m.recoveries(true)
	m.step(time.Minute)
	for _, p := range m.leader().lead.state.partitionsOf(m.table()) {
		if p.Epoch != 1 || m.count[p.ID] != 8 || m.leader().lead.parts.ledBy(p) != 3 {
			t.Errorf("partition %s, epoch %d, orders %+v:\n%s", p.ID, p.Epoch, m.orders, m.showPartitions())
		}
	}
}

// Empty voters can elect a leader, but cannot be one.
func TestChildWhoseOnlyStateIsDamagedIsMerged(t *testing.T) {
	for _, unborn := range []bool{false, true} {
		m := newSplitModel(t, 3)
		m.deaf = true
		m.begin()
		m.step(5 * time.Second)
		l, amend := m.leader().lead, m.amend
		damage := func(parents bool) *partition {
			m.amend = func(n *fakeNode, r *metaapi.ReplicaReport) {
				amend(n, r)
				if index, first := r.Partition.Index, n == m.nodes[1]; index == 4 && first || index == 0 && parents {
					r.Applied, r.LastIndex, r.SizeBytes, r.Quarantined, r.Condition.Code = 1, 1, 1, "damaged", errcode.Damaged
				} else if index == 4 {
					r.Leader, r.Role = 1, metaapi.RoleFollower // it never campaigns, so it never forgets its leader
				}
			}
			m.step(3 * time.Second)
			return l.state.partitions[keys.PartitionID{Table: 1, Index: 4}]
		}
		child := damage(false)
		if l.parts.hasNoQuorum(child) {
			t.Fatal("a child needs a recovery although its parent can still fill it")
		}
		child = damage(unborn).clone()
		child.Unborn = unborn
		if plan := l.parts.recovery(m.table(), child); !l.parts.hasNoQuorum(child) || len(plan.Merged) != 1 {
			t.Errorf("unborn %t: no quorum %t, %+v", unborn, l.parts.hasNoQuorum(child), plan)
		}
	}
}

func TestMergeIsToldOfASplitOnceTheChildHasAState(t *testing.T) {
	m := newSplitModel(t, 3)
	m.begin()
	for _, want := range []int32{4, 8} {
		m.deaf = want == 4
		m.step(20 * time.Second)
		l := m.leader().lead
		all := l.state.partitionsOf(m.table())
		if parent, child := l.parts.provenCount(all[3]), l.parts.provenCount(all[7]); parent != want || child != 8 {
			t.Errorf("counts %d and %d, want %d and 8", parent, child, want)
		}
	}
}

// dividing returns a parent and its child in a split that stands still, once their replicas report as edit says.
func dividing(t *testing.T, edit func(first bool, r *metaapi.ReplicaReport)) (m *splitModel, parent, child *partition) {
	m = newSplitModel(t, 3)
	m.deaf = true
	m.begin()
	m.step(5 * time.Second)
	amend := m.amend
	m.amend = func(n *fakeNode, r *metaapi.ReplicaReport) {
		amend(n, r)
		edit(n == m.nodes[1], r)
	}
	m.step(3 * time.Second)
	all := m.leader().lead.state.partitionsOf(m.table())
	return m, all[0], all[4]
}

// Restarted as it is, it would accept the keys of its child.
func TestParentThatMissedItsSplitIsMerged(t *testing.T) {
	for _, born := range []bool{false, true} {
		m, parent, _ := dividing(t, func(_ bool, r *metaapi.ReplicaReport) {
			if born && r.Partition.Index == 4 {
				r.Applied, r.LastIndex = 1, 1
			}
		})
		m.kill(m.nodes[2])
		m.kill(m.nodes[3])
		m.step(time.Minute)
		if plan := m.leader().lead.parts.recovery(m.table(), parent); plan.Member == 0 || (len(plan.Merged) > 0) != born {
			t.Errorf("born %t: %+v", born, plan)
		}
	}
}

func TestChildWithoutAStateIsMergedFromItsParent(t *testing.T) {
	m, parent, child := dividing(t, func(first bool, r *metaapi.ReplicaReport) {
		if r.Partition.Index == 0 {
			r.Split = metaapi.SplitReport{Count: 8, HoldsChild: true, Foreign: true}
		} else if r.Partition.Index == 4 && !first {
			r.SizeBytes, r.Quarantined, r.Condition.Code = 0, "no files", errcode.Damaged
		}
	})
	l := m.leader().lead
	if order, ok := l.splits.orderFor(m.table(), parent, map[keys.NodeID]int{}); ok {
		t.Errorf("the parent is told %+v", order)
	}
	plan := m.recoveries(true)
	if got := l.state.partitions[child.ID].Sources; len(got) != 3 || got[0].Parent == nil {
		t.Errorf("sources %+v after %s", got, plan)
	}
}

// A merge that cannot read the record of the birth drops the child's rows.
func TestLeftoverOfAParentStaysWhileOnlyItHasTheRowsOfTheChild(t *testing.T) {
	for _, holds := range []bool{false, true} {
		m, parent, _ := dividing(t, func(_ bool, r *metaapi.ReplicaReport) {
			if r.Partition.Index == 0 {
				r.Split = metaapi.SplitReport{Count: 8, HoldsChild: holds}
			}
		})
		pt := m.leader().lead.parts
		pt.nodes.seen[1].hb.Copies = new(salvage.Report)
		if pt.childCanSpare(parent, &metaapi.ReplicaReport{Applied: 1}, leftover{node: 1}) != holds {
			t.Errorf("the parent has the rows: %t, but the leftover goes: %t", holds, !holds)
		}
	}
}
