package meta

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
)

// offAgenda returns a partition that violates meta.M13, or nil.
func offAgenda(l *leading) *partition {
	for id, p := range l.state.partitions {
		missing := slices.ContainsFunc(p.Members, func(m member) bool {
			seen := l.nodes.last(m.Node)
			return seen != nil && seen.heard && !l.state.lost(&m) && l.nodes.report(id, &m) == nil
		})
		if !l.parts.agenda.ids[id] && (missing || p.underWay() || l.parts.adopt(p.clone())) {
			return p
		}
	}
	return nil
}

func (c *fakeCluster) checkAgenda(l *leading) {
	if p := offAgenda(l); p != nil {
		c.t.Errorf("partition %s needs attention, and is not on the agenda: %+v", p.ID, p)
	}
}

// largeCluster is a leader with tables of 1,024 partitions, whose nodes exist only as heartbeats.
type largeCluster struct {
	*fakeCluster
	beats []*metaapi.Heartbeat // complete ones
}

// newLargeCluster leaves the last spare nodes empty.
func newLargeCluster(t testing.TB, nodes, spare, tables int) *largeCluster {
	c := &largeCluster{fakeCluster: newFakeCluster(t, 1, nodes)}
	c.step(3 * time.Second)
	for _, id := range c.nodeIDs() {
		c.beats = append(c.beats, c.heartbeat(c.nodes[id]))
	}
	st, next := c.leader().lead.state, 0
	for id := int32(1); id <= int32(tables); id++ {
		st.tables[id] = &metaapi.Table{ID: id, Name: fmt.Sprint("t", id), PartitionCount: 1024, ReplicaCount: 3, Status: metaapi.TableAvailable}
		for index := range int32(1024) {
			var on []keys.NodeID
			for i := range 3 {
				on = append(on, keys.NodeID((next+i*(nodes-spare)/3)%(nodes-spare)+1))
			}
			next++
			p := st.newPartition(keys.PartitionID{Table: id, Index: index}, on)
			for i, m := range p.Initial {
				r := metaapi.ReplicaReport{Partition: p.ID, Member: m.Number, Role: metaapi.RoleFollower, Term: 2, Leader: 1, Applied: 9, ConfIndex: 1}
				if i == 0 {
					r.Role, r.Serving, r.Members = metaapi.RoleLeader, true, p.Initial
				}
				p.Members[i].Confirmed, c.beats[m.Node-1].Replicas = true, append(c.beats[m.Node-1].Replicas, r)
			}
			p.Initial, p.ConfIndex, st.partitions[p.ID] = nil, 1, p
		}
	}
	st.settings.NextTable = int32(tables) + 1
	c.second(func(hb *metaapi.Heartbeat) { hb.Base = 0 })
	return c
}

// second delivers a heartbeat of each node, with all replicas unless edit leaves them out.
func (c *largeCluster) second(edit func(*metaapi.Heartbeat)) {
	s := c.leader()
	for step := range 10 {
		for _, full := range c.beats[step*len(c.beats)/10 : (step+1)*len(c.beats)/10] {
			full.Base, full.Number, full.TablesVersion = full.Number, full.Number+1, s.lead.tables
			hb := *full
			edit(&hb)
			s.Heartbeat(&hb, func(reply *metaapi.HeartbeatReply, err error) {
				if err != nil || reply.Taken != hb.Number {
					c.t.Fatalf("heartbeat of node %d: %+v, %v", hb.Node, reply, err)
				}
			})
		}
		c.now = c.now.Add(100 * time.Millisecond)
		c.stepMetas()
	}
}

func unchanged(hb *metaapi.Heartbeat) { hb.Replicas = nil }

func TestLargeClusterPlansOnACopy(t *testing.T) {
	c := newLargeCluster(t, 10, 1, 5)
	l := c.leader().lead
	b := l.balancer
	r := &round{topology: b.topology(), rules: b.rules()}
	if r.compute(); len(r.operators) < 2 || r.operators[0].Kind != placement.KindMove {
		t.Fatalf("planned %v for an empty node", r.operators)
	}
	first, second := &r.operators[0], &r.operators[1]
	if l.parts.seen[first.Partition].serving = false; b.stillFits(r, b.rules(), first) || !b.stillFits(r, b.rules(), second) {
		t.Error("exactly the operator whose partition has lost its leader must be dropped")
	}
	l.parts.seen[first.Partition].serving = true
	if l.nodes.seen[second.Add.Node].hb.Draining = true; b.stillFits(r, b.rules(), second) {
		t.Error("a replica would be added to a node that is leaving")
	}
	for range 15 {
		c.second(unchanged)
	}
	if n := len(l.parts.agenda.ids); n == 0 || n > b.opts.MaxMoves+b.opts.MaxTransfers || offAgenda(l) != nil {
		t.Errorf("%d partitions are on the agenda, want those of the operators", n)
	}
	if clear(l.parts.agenda.ids); offAgenda(l) == nil {
		t.Error("the check is blind")
	}
}

// An operation is a second of a control plane with 100 nodes, without decoding their heartbeats.
func BenchmarkLarge(b *testing.B) {
	for _, tables := range []int{10, 100} {
		for _, load := range []struct {
			name  string
			spare int
			edit  func(*metaapi.Heartbeat)
		}{{"idle", 0, unchanged}, {"all-written", 0, func(*metaapi.Heartbeat) {}}, {"balancing", 1, unchanged}} {
			b.Run(fmt.Sprintf("%d/%s", 1024*tables, load.name), func(b *testing.B) {
				c := newLargeCluster(b, 100, load.spare, tables)
				for range 12 { // until balancing begins
					c.second(unchanged)
				}
				for b.Loop() {
					c.second(load.edit)
				}
			})
		}
	}
}
