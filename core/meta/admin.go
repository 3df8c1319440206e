package meta

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

func newAPITable(t *metaapi.Table) admin.Table {
	out := admin.Table{
		ID: t.ID, Name: t.Name, Status: string(t.Status), Partitions: int(t.PartitionCount), Replicas: int(t.ReplicaCount), Envs: t.Envs,
		Created: time.Unix(t.CreateUnix, 0).UTC(), Linked: t.Linked, ReadOnly: t.ReadOnly, OriginalPartitions: int(t.OriginalPartitionCount),
		OtherWriter: t.OtherWriter,
	}
	if t.Status == metaapi.TableDropped {
		dropped, expires := time.Unix(t.DropUnix, 0).UTC(), time.Unix(t.DropExpireUnix, 0).UTC()
		out.Dropped, out.Expires = &dropped, &expires
	}
	if t.Split != nil {
		out.Split = string(t.Split.Phase)
	}
	if t.ClockAcceptedMicros != 0 {
		out.ClockAccepted = links.TimeOf(t.ClockAcceptedMicros)
	}
	if t.RestoredMicros != 0 {
		restored := time.UnixMicro(int64(t.RestoredMicros)).UTC()
		out.Restored = &restored
	}
	return out
}

func (s *state) apiTables(withDropped bool) []admin.Table {
	list := []admin.Table{}
	for _, id := range s.tableIDs() {
		if t := s.tables[id]; withDropped || t.Status != metaapi.TableDropped {
			list = append(list, newAPITable(t))
		}
	}
	return list
}

func (l *leading) apiCluster() admin.InfoDetail {
	c := l.state.cluster
	out := admin.InfoDetail{
		Info: admin.Info{
			Name: c.Name, ID: c.ID, UUID: c.UUID, Created: time.Unix(c.CreateUnix, 0).UTC(), Leader: l.opts.selfAddr(),
			Level: l.state.settings.Level.String(), Acting: l.nodes.level().String(), ClusterVersion: l.state.version.Finalized.OrFirst(),
			Damage: l.unrepairedDamage(), UnknownTables: l.unknownTables(),
		},
		Knobs: map[string]string{}, Version: l.parts.routingVersion(), Left: l.balancer.balanceCount(),
	}
	_, removed := l.opts.Membership.Members()
	for _, id := range removed {
		out.RemovedMetas = append(out.RemovedMetas, uint32(id))
	}
	out.Metas = l.apiMetas()
	for _, k := range knobs {
		out.Knobs[k.Name] = l.state.knob(k.Name)
	}
	return out
}

func (l *leading) apiMetas() (list []admin.Meta) {
	members, _ := l.opts.Membership.Members()
	for _, m := range members {
		self := m.Node == l.opts.Self
		out := admin.Meta{Node: uint32(m.Node), Client: m.ClientAddr, Leader: self, Alive: self || l.nodes.memberAlive(m.Node), Role: string(m.Role)}
		if l.opts.MemberPlace != nil {
			out.Member = l.opts.MemberPlace(m.Node)
		}
		list = append(list, out)
	}
	return list
}

func (l *leading) apiNodes() []admin.NodeDetail {
	list := []admin.NodeDetail{}
	byNode, held := l.parts.countsOf(nil), l.state.holdings()
	bound, draining := l.state.boundTables(), l.state.drainingPartitions()
	for _, id := range l.state.nodeIDs() {
		if n := l.state.nodes[id]; !n.Removed {
			out := l.apiNode(n, byNode[id].leaders, held[id])
			if out.Replicas > 0 {
				out.HeldAtSite, out.DrainWaits = l.heldAtSite(n, bound), l.drainWaits(draining[id])
			}
			list = append(list, out)
		}
	}
	return list
}

func (l *leading) apiNode(n *node, leaders, replicas int) admin.NodeDetail {
	out := admin.NodeDetail{PeerAddr: n.PeerAddr, Life: n.Generation, Node: admin.Node{
		ID: uint32(n.ID), Addr: n.ClientAddr, State: "alive", Draining: n.Draining, Labels: n.Labels, Leaders: leaders,
		Replicas: replicas, Version: n.Version, Started: time.UnixMilli(n.StartUnixMS).UTC(), Wiped: n.Wiped,
		SiteUnconfirmed: l.nodes.siteUnconfirmed(n),
	}}
	seen := l.nodes.last(n.ID)
	if seen != nil && seen.heard {
		out.LastHeard = seen.at.UTC()
		if seen.hb.ImpairedCode != errcode.Certificate { // the judges take an impaired node for one that cannot store writes
			out.Impaired, out.ImpairedCode = seen.hb.Impaired, seen.hb.ImpairedCode
		}
		out.AbsentDirs, out.Cut = l.nodes.absentDirs(n.ID), seen.hb.Cut
		for _, d := range seen.hb.Disks {
			out.DiskBytes += d.CapacityBytes
			out.FreeBytes += d.AvailableBytes
		}
	}
	if !l.nodes.alive(n.ID) {
		out.State, out.Reason = "dead", "no heartbeat for "+l.nodes.silence(seen)
	}
	return out
}

// apiPartitions lists the partitions of a table, or of all live tables if name is "". down omits
// the healthy ones.
func (l *leading) apiPartitions(name string, down bool) ([]admin.PartitionDetail, outcome) {
	list := []admin.PartitionDetail{}
	if name != "" {
		if _, out := l.state.tableNamed(name); !out.ok() {
			return nil, out
		}
	}
	for _, p := range l.state.sortedPartitions() {
		t := l.state.tables[p.ID.Table]
		if t.Status == metaapi.TableDropped || name != "" && t.Name != name {
			continue
		}
		if a := l.apiPartition(t, p); !down || !a.Healthy {
			list = append(list, a)
		}
	}
	return list, done
}

func (l *leading) apiPartition(t *metaapi.Table, p *partition) admin.PartitionDetail {
	h := l.parts.healthOf(t, p)
	out := admin.PartitionDetail{Healthy: h.healthy, ConfIndex: p.ConfIndex, Replicas: []admin.ReplicaDetail{}, Partition: admin.Partition{
		Table: t.Name, TableID: t.ID, Index: p.ID.Index, Wanted: int(t.ReplicaCount), Serving: h.writable,
		Waiting: l.balancer.waitsFor(p.ID), SplitPaused: t.Split != nil && t.Split.Paused, CompareOverdue: l.comparisonOverdue(t, p),
	}}
	l.parts.describeLosses(t, p, &out.Partition)
	for i, a := range out.Aside {
		out.Aside[i].LostTable = l.state.ofLostTable(a.Of(p.ID))
	}
	seen := l.parts.last(p.ID)
	if seen != nil {
		out.Term = seen.term
	}
	out.Disputed = p.Compared.Disputed && p.voters() > 1
	if p.Compared.EqualUnix != 0 {
		out.Compared = time.Unix(p.Compared.EqualUnix, 0).UTC()
	}
	if !h.writable {
		out.DownSince = l.parts.downSince(p)
	}
	if p.Operator != nil {
		out.Operator = p.Operator.String()
	} else if why := l.balancer.lacksSpace(p.ID); why != "" {
		out.Waiting, out.NoSpace = why, true
	} else if l.balancer.noSite[p.ID] {
		out.Waiting, out.NoSite = l.awaitsSite(t), true
	}
	for i := range p.Members {
		m := &p.Members[i]
		r := l.nodes.report(p.ID, m)
		out.Replicas = append(out.Replicas, l.apiReplica(p, m))
		if r != nil && (l.nodes.alive(m.Node) || !out.Serving) { // a dead node's report is out of date
			out.SizeBytes, out.LogBytes = max(out.SizeBytes, r.SizeBytes), max(out.LogBytes, r.LogBytes)
		}
	}
	return out
}

func (l *leading) apiReplica(p *partition, m *member) admin.ReplicaDetail {
	out := admin.ReplicaDetail{Member: m.Number, Replica: admin.Replica{
		Node: uint32(m.Node), Role: "follower", Alive: l.nodes.alive(m.Node), Addr: l.state.address(m.Node).String(),
	}}
	seen := l.parts.last(p.ID)
	switch {
	case m.Learner:
		out.Role = "learner"
	case l.parts.ledBy(p) == m.Node && seen.leader == m.Number:
		out.Role = "leader"
	}
	out.Behind = seen != nil && slices.Contains(seen.lagging, m.Number)
	out.Broken, out.BrokenCode = l.parts.broken(p, m)
	return out
}

// drainNode starts or stops moving replicas off a node.
func (tx *tx) drainNode(id keys.NodeID, on bool) outcome {
	n, out := tx.node(id)
	if out.ok() && n.Draining != on {
		n.Draining = on
		tx.putNode(n)
		tx.l.log.Info("drain node", "node", id, "on", on)
	}
	return out
}

// drainingPartitions lists the partitions of each draining node.
func (s *state) drainingPartitions() map[keys.NodeID][]*partition {
	byNode, all := map[keys.NodeID][]*partition{}, sync.OnceValue(s.sortedPartitions)
	for id, n := range s.nodes {
		if n.Draining {
			byNode[id] = slices.DeleteFunc(slices.Clone(all()), func(p *partition) bool { return !p.isOn(id) })
		}
	}
	return byNode
}

// drainWaits says why a draining node cannot give up its partitions now, or returns "". It plans in batches,
// because it runs under Service.mu and needs only the first reason.
func (l *leading) drainWaits(partitions []*partition) string {
	for batch := range slices.Chunk(partitions, 1024) {
		if why := l.immovable(batch); why != "" {
			return why
		}
	}
	return ""
}

// immovable asks the planner what it would do if no node were busy with other copies.
func (l *leading) immovable(partitions []*partition) string {
	rules, movable := l.balancer.rules(), map[keys.PartitionID]bool{}
	rules.Balance, rules.MaxIncoming = false, unlimitedIncoming
	for _, op := range placement.Plan(l.balancer.topologyOf(partitions), rules) {
		movable[op.Partition] = true
	}
	for _, p := range partitions {
		t := l.state.tables[p.ID.Table]
		table := "table"
		until := ""
		if t.Status == metaapi.TableDropped {
			table, until = "dropped table", ", or wait until its data is deleted at "+time.Unix(t.DropExpireUnix, 0).UTC().Format(time.RFC3339)
		}
		switch {
		case movable[p.ID]:
		case l.state.settings.Level < Steady:
			return fmt.Sprintf(`the meta level is %s: send {"level":"steady"} to %s`, l.state.settings.Level, admin.SetLevelRoute.Pattern)
		case l.nodes.level() < Steady:
			return "too few nodes are alive (meta.live_percentage): restart the dead ones, or remove those that are lost"
		case l.parts.hasNoQuorum(p):
			return fmt.Sprintf("partition %d of %s %s has lost its quorum: restart its nodes, or run pegasus unsafe recover%s", p.ID.Index, table, t.Name, until)
		case l.state.awaitsBirth(p):
			return fmt.Sprintf("%s %s is being split: see pegasus job ls", table, t.Name)
		case l.balancer.noSite[p.ID]:
			return fmt.Sprintf("%s %s: %s", table, t.Name, l.awaitsSite(t))
		case p.Operator == nil && l.parts.servingLeader(p) != 0:
			return fmt.Sprintf("no other node can host %s %s: add a node, or see in pegasus node ls which are dead, full or impaired, and check %s%s", table, t.Name, knobBlackList, until)
		case l.parts.ledBy(p) == 0:
			return fmt.Sprintf("partition %d of %s %s has no leader: see pegasus cluster health", p.ID.Index, table, t.Name)
		case p.Operator != nil && l.parts.stalledFor(l.opts.Now(), p) > 30*time.Second:
			return fmt.Sprintf("partition %d of %s %s does not move: %s", p.ID.Index, table, t.Name, cmp.Or(l.balancer.waitsFor(p.ID), p.Operator.String()))
		}
	}
	return ""
}

// removeNode removes a dead or empty node. Its replicas are rebuilt elsewhere immediately, and it
// is refused until it returns with an empty disk. force removes it even if partitions need it for a
// quorum.
func (tx *tx) removeNode(id keys.NodeID, force bool) outcome {
	n, out := tx.node(id)
	if !out.ok() {
		return out
	}
	if held := tx.l.state.holdings()[id]; tx.l.nodes.alive(id) && held > 0 {
		return failed(wire.ErrInvalidState, "node %d is alive and still has replicas (%d): run pegasus node drain %[1]d first", id, held)
	}
	if down := tx.l.parts.needing(id); down > 0 && !force {
		return failed(wire.ErrInvalidState, "node %d has replicas of partitions that have lost their quorum (%d, including those of dropped tables): restart the node, or run pegasus unsafe recover and lose the writes that only it has; --force removes it anyway", id, down)
	}
	if why := tx.l.onlyCopiesOn(n); len(why) > 0 && !force {
		return failed(wire.ErrInvalidState, "node %d may have the only copy of some rows, and the cluster refuses the disk of a removed node: "+
			"%s; --force removes it anyway", id, why[0])
	}
	if out := tx.state().checkSiteRemains(n); !out.ok() && !force {
		return out
	}
	n.Removed, n.Draining = true, false
	tx.putNode(n)
	tx.l.log.Info("remove node", "node", id)
	return done
}

// needing counts the partitions without a quorum that have a voter on a node.
func (pt *partitionTracker) needing(id keys.NodeID) int {
	n := 0
	for _, p := range pt.state.partitions {
		if pt.hasNoQuorum(p) && slices.ContainsFunc(p.Members, func(m member) bool { return m.Node == id && !m.Learner && !pt.state.lost(&m) }) {
			n++
		}
	}
	return n
}

// holdings counts the members on each node, including joining ones and those of dropped tables.
func (s *state) holdings() map[keys.NodeID]int {
	byNode := map[keys.NodeID]int{}
	for _, p := range s.partitions {
		for _, m := range p.all() {
			byNode[m.Node]++
		}
	}
	return byNode
}

// node returns a copy of a node's row.
func (tx *tx) node(id keys.NodeID) (*node, outcome) {
	old := tx.state().nodes[id]
	if old == nil || old.Removed {
		return nil, failed(wire.ErrObjectNotFound, "there is no node %d", id)
	}
	n := *old
	return &n, done
}
