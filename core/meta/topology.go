package meta

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
)

// planner answers what operators need, for one topology.
type planner struct {
	*placement.Planner
	partitions map[keys.PartitionID]*placement.Partition
}

func (l *leading) planner() *planner {
	t := l.topology()
	p := &planner{Planner: placement.NewPlanner(t, l.rules()), partitions: make(map[keys.PartitionID]*placement.Partition, len(t.Partitions))}
	for i := range t.Partitions {
		p.partitions[t.Partitions[i].ID] = &t.Partitions[i]
	}
	return p
}

func (p *planner) next(id keys.PartitionID) placement.Decision { return p.Next(p.partitions[id]) }

// topology is what placement looks at: durable rows, and what is heard.
func (l *leading) topology() *placement.Topology {
	t := &placement.Topology{}
	for _, id := range l.state.nodeIDs() {
		t.Nodes = append(t.Nodes, l.topologyNode(l.state.nodes[id]))
	}
	for _, p := range l.state.sortedPartitions() {
		t.Partitions = append(t.Partitions, l.topologyPartition(p))
	}
	return t
}

func (l *leading) topologyNode(n *node) placement.Node {
	out := placement.Node{
		ID: n.ID, Labels: n.Labels, Alive: l.fresh(n.ID), Gone: l.gone(n.ID), Draining: n.Draining,
		Closed: slices.Contains(l.knobList(knobBlackList), n.ClientAddr),
	}
	if seen := l.seen[n.ID]; seen != nil {
		out.Leaving = seen.hb.Draining
		out.Impaired, out.Slow = seen.hb.Impaired, seen.hb.Slow
		out.Full = l.full(seen.hb.Disks)
		out.Disks = slices.DeleteFunc(slices.Clone(seen.hb.Disks), func(d metaapi.Disk) bool { return d.NoReplicas })
	}
	return out
}

// full says whether one of the disks has too little room for another replica: any of them may be the one that it grows on, and one that is nearly full
// keeps the whole node from writing.
func (l *leading) full(disks []metaapi.Disk) bool {
	return slices.ContainsFunc(disks, func(d metaapi.Disk) bool {
		return d.AvailableBytes*100 < d.CapacityBytes*uint64(l.s.opts.FullPercent)
	})
}

func (l *leading) topologyPartition(p *partition) placement.Partition {
	out := placement.Partition{
		ID: p.ID, Want: int(l.state.tables[p.ID.Table].ReplicaCount),
		Leader: l.servingLeader(p), NextMember: p.NextMember, Operator: p.Operator, Vacated: p.Vacated, SizeBytes: l.sizeOf(p),
	}
	for i := range p.Members {
		m := &p.Members[i]
		r := l.report(p.ID, m)
		// A replica without room for the snapshot it needs never catches up. Removing it frees its space.
		useless := r != nil && (r.Quarantined != "" || r.RefusedBytes > 0 && l.lagging(p, m, r))
		out.Members = append(out.Members, placement.Member{
			Member:  m.Member,
			Lost:    l.state.lost(m) || useless || l.unmade(p, m),
			Lagging: l.lagging(p, m, r),
		})
	}
	return out
}

// unmade says whether a member of a new group was not made in time, and its node cannot make it now: that may stay so for ever.
func (l *leading) unmade(p *partition, m *member) bool {
	seen := l.seen[m.Node]
	if m.Confirmed || seen == nil || seen.hb.Impaired == "" || seen.hb.Slow {
		return false
	}
	age := l.s.opts.Now().Unix() - l.state.tables[p.ID.Table].CreateUnix
	return age >= int64(l.repairDelay()/time.Second)
}

// servingLeader is the member that leads p and serves, 0 = none. A leader with a configuration that is not stored yet is taken as none:
// it would be judged by an old one.
func (l *leading) servingLeader(p *partition) uint64 {
	seen := l.parts[p.ID]
	if l.ledBy(p) == 0 || seen.confIndex != p.ConfIndex || seen.epoch != p.Epoch {
		return 0
	}
	return seen.leader
}

// lagging says whether a member is not caught up: by what its leader says, and for a learner also by what it says itself.
func (l *leading) lagging(p *partition, m *member, r *metaapi.ReplicaReport) bool {
	if seen := l.parts[p.ID]; seen != nil && slices.Contains(seen.lagging, m.Number) {
		return true
	}
	return m.Learner && (r == nil || r.Applied < p.ConfIndex)
}

// rules are what placement goes by at the present level.
func (l *leading) rules() placement.Rules {
	level := l.level()
	rules := placement.Rules{
		RackLabel: l.s.opts.RackLabel, Repair: level >= Steady, Balance: level >= Lively,
		LeadersOnly: l.knobBool(knobOnlyMovePrimary) || l.knobBool(knobOnlyPrimary),
		MaxIncoming: l.maxIncoming(), MaxMoves: l.s.opts.MaxMoves, MaxTransfers: l.s.opts.MaxTransfers,
		LeaderSlack: l.s.opts.LeaderSlack, LeaderSlackPercent: l.s.opts.LeaderSlackPercent,
		Frozen: map[int32]bool{},
	}
	for id, t := range l.state.tables { // placed well when it was made; its leaders shall settle before anybody moves them
		if age := l.s.opts.Now().Unix() - t.CreateUnix; age < int64(l.s.opts.TableRest/time.Second) {
			rules.Frozen[id] = true
		}
	}
	for _, id := range l.knobInts(knobIgnoredApps) {
		rules.Frozen[int32(id)] = true
	}
	return rules
}

// unlimitedIncoming stands for a node that may take in any number of replicas at once.
const unlimitedIncoming = 1 << 20

func (l *leading) maxIncoming() int {
	if !l.knobBool(knobFlowControl) {
		return unlimitedIncoming
	}
	return l.knobInt(knobMaxIncoming)
}
