package meta

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// The types below are the JSON of /api/v1. Fields are only ever added.

type apiTable struct {
	ID         int32             `json:"id"`
	Name       string            `json:"name"`
	Status     string            `json:"status"` // creating, available or dropped
	Partitions int               `json:"partitions"`
	Replicas   int               `json:"replicas"`
	Envs       map[string]string `json:"envs,omitempty"`
	Created    time.Time         `json:"created"`
	Dropped    *time.Time        `json:"dropped,omitempty"`
	Expires    *time.Time        `json:"expires,omitempty"` // of a dropped one: its data is deleted then
	Linked     bool              `json:"linked,omitempty"`  // deletes leave tombstones
	ReadOnly   string            `json:"read_only,omitempty"`
	Restored   *time.Time        `json:"restored,omitempty"` // when it was set back to an older state
}

func newAPITable(t *metaapi.Table) apiTable {
	out := apiTable{
		ID: t.ID, Name: t.Name, Status: string(t.Status), Partitions: int(t.PartitionCount), Replicas: int(t.ReplicaCount), Envs: t.Envs,
		Created: time.Unix(t.CreateUnix, 0).UTC(), Linked: t.Linked, ReadOnly: t.ReadOnly,
	}
	if t.Status == metaapi.TableDropped {
		dropped, expires := time.Unix(t.DropUnix, 0).UTC(), time.Unix(t.DropExpireUnix, 0).UTC()
		out.Dropped, out.Expires = &dropped, &expires
	}
	if t.RestoredMicros != 0 {
		restored := time.UnixMicro(int64(t.RestoredMicros)).UTC()
		out.Restored = &restored
	}
	return out
}

func (s *state) apiTables(withDropped bool) []apiTable {
	list := []apiTable{}
	for _, id := range s.tableIDs() {
		if t := s.tables[id]; withDropped || t.Status != metaapi.TableDropped {
			list = append(list, newAPITable(t))
		}
	}
	return list
}

type apiMeta struct {
	Node   keys.NodeID `json:"node"`
	Client string      `json:"client"`
	Leader bool        `json:"leader"`
	Alive  bool        `json:"alive"`
	Role   MemberRole  `json:"role"`
}

type apiCluster struct {
	Name    string            `json:"name"`
	ID      uint8             `json:"id"`
	UUID    string            `json:"uuid"`
	Created time.Time         `json:"created"`
	Leader  string            `json:"meta_leader"`
	Metas   []apiMeta         `json:"metas"`
	Removed []keys.NodeID     `json:"removed_metas,omitempty"`
	Level   string            `json:"level"`           // as it was set
	Acting  string            `json:"effective_level"` // lower where too few nodes are alive
	Knobs   map[string]string `json:"knobs"`
	Version uint64            `json:"routing_version"` // grows with each change of routing
	Left    balanceCount      `json:"balance_operations"`
}

func (l *leading) apiCluster() apiCluster {
	c := l.state.cluster
	out := apiCluster{
		Name: c.Name, ID: c.ID, UUID: c.UUID, Created: time.Unix(c.CreateUnix, 0).UTC(), Leader: l.s.selfAddr(),
		Level: l.state.settings.Level.String(), Acting: l.nodes.level().String(), Knobs: map[string]string{}, Version: l.parts.routingVersion(), Left: l.balancer.balanceCount(),
	}
	members, removed := l.opts.Membership.Members()
	out.Removed = removed
	for _, m := range members {
		self := m.Node == l.opts.Self
		out.Metas = append(out.Metas, apiMeta{Node: m.Node, Client: m.ClientAddr, Leader: self, Alive: self || l.nodes.memberAlive(m.Node), Role: m.Role})
	}
	for _, k := range knobs {
		out.Knobs[k.Name] = l.state.knob(k.Name)
	}
	return out
}

type apiNode struct {
	ID        keys.NodeID       `json:"id"`
	Addr      string            `json:"addr"`
	PeerAddr  string            `json:"peer_addr"`
	State     string            `json:"state"` // alive or dead
	Draining  bool              `json:"draining,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
	Leaders   int               `json:"leaders"`
	Replicas  int               `json:"replicas"`
	Version   string            `json:"version,omitempty"`
	Started   time.Time         `json:"started,omitzero"`
	LastHeard time.Time         `json:"last_heard,omitzero"`
	DiskBytes uint64            `json:"disk_bytes,omitempty"`
	FreeBytes uint64            `json:"free_bytes,omitempty"`
	// Life counts the node's disks: it grows when the node comes with a new one, or with an older state of one. Wiped says why.
	Life   uint32 `json:"life"`
	Wiped  string `json:"wiped,omitempty"`
	Reason string `json:"reason,omitempty"` // why it is not alive
	// Impaired says why the node leads nothing although it is alive.
	Impaired string `json:"impaired,omitempty"`
}

func (l *leading) apiNodes() []apiNode {
	list := []apiNode{}
	byNode := l.parts.countsOf(nil)
	for _, id := range l.state.nodeIDs() {
		if n := l.state.nodes[id]; !n.Removed {
			list = append(list, l.apiNode(n, byNode[id]))
		}
	}
	return list
}

func (l *leading) apiNode(n *node, c counts) apiNode {
	out := apiNode{
		ID: n.ID, Addr: n.ClientAddr, PeerAddr: n.PeerAddr, State: "alive", Draining: n.Draining, Labels: n.Labels, Leaders: c.leaders,
		Replicas: c.total(), Version: n.Version, Started: time.UnixMilli(n.StartUnixMS).UTC(), Life: n.Generation, Wiped: n.Wiped,
	}
	seen := l.nodes.last(n.ID)
	if seen != nil && seen.heard {
		out.LastHeard, out.Impaired = seen.at.UTC(), seen.hb.Impaired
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

type apiReplica struct {
	Node   keys.NodeID `json:"node"`
	Addr   string      `json:"addr"`
	Member uint64      `json:"member"`
	Role   string      `json:"role"` // leader, follower, learner
	Alive  bool        `json:"alive"`
	Behind bool        `json:"behind,omitempty"`
	Broken string      `json:"broken,omitempty"` // why the replica does not run
}

type apiPartition struct {
	Table     string       `json:"table"`
	TableID   int32        `json:"table_id"`
	Index     int32        `json:"index"`
	Wanted    int          `json:"replicas_wanted"`
	Serving   bool         `json:"serving"`
	Healthy   bool         `json:"healthy"`
	Term      uint64       `json:"term"`
	ConfIndex uint64       `json:"conf_index"`
	Replicas  []apiReplica `json:"replicas"`
	SizeBytes uint64       `json:"size_bytes"`
	LogBytes  uint64       `json:"log_bytes"`
	// Operator is the change under way, Waiting what it waits for.
	Operator string `json:"operator,omitempty"`
	Waiting  string `json:"waiting,omitempty"`
	// NoSpace: the partition needs a replica that is too large for every node.
	NoSpace bool `json:"no_space,omitempty"`
}

// apiPartitions lists the partitions of a table, or (name "") of all that are not dropped; down leaves out the healthy ones.
func (l *leading) apiPartitions(name string, down bool) ([]apiPartition, outcome) {
	list := []apiPartition{}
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

func (l *leading) apiPartition(t *metaapi.Table, p *partition) apiPartition {
	h := l.parts.healthOf(t, p)
	out := apiPartition{
		Table: t.Name, TableID: t.ID, Index: p.ID.Index, Wanted: int(t.ReplicaCount), Serving: h.writable, Healthy: h.healthy,
		ConfIndex: p.ConfIndex, Waiting: l.balancer.waitsFor(p.ID), Replicas: []apiReplica{},
	}
	seen := l.parts.last(p.ID)
	if seen != nil {
		out.Term = seen.term
	}
	if p.Operator != nil {
		out.Operator = p.Operator.String()
	} else if why := l.balancer.lacksSpace(p.ID); why != "" {
		out.Waiting, out.NoSpace = why, true
	}
	for i := range p.Members {
		m := &p.Members[i]
		r := l.nodes.report(p.ID, m)
		out.Replicas = append(out.Replicas, l.apiReplica(p, m, r))
		if r != nil {
			out.SizeBytes, out.LogBytes = max(out.SizeBytes, r.SizeBytes), max(out.LogBytes, r.LogBytes)
		}
	}
	return out
}

func (l *leading) apiReplica(p *partition, m *member, r *metaapi.ReplicaReport) apiReplica {
	out := apiReplica{Node: m.Node, Member: m.Number, Role: "follower", Alive: l.nodes.alive(m.Node), Addr: l.state.address(m.Node).String()}
	seen := l.parts.last(p.ID)
	switch {
	case m.Learner:
		out.Role = "learner"
	case l.parts.ledBy(p) == m.Node && seen.leader == m.Number:
		out.Role = "leader"
	}
	out.Behind = seen != nil && slices.Contains(seen.lagging, m.Number)
	switch {
	case l.state.lost(m):
		out.Broken = "its data is lost"
	case !m.Confirmed:
		out.Broken = "not made yet"
	case r != nil:
		out.Broken = r.Quarantined
	}
	return out
}

// drainNode marks a node for its replicas to move away, or takes the mark off.
func (tx *tx) drainNode(id keys.NodeID, on bool) outcome {
	n, out := tx.node(id)
	if out.ok() && n.Draining != on {
		n.Draining = on
		tx.putNode(n)
		tx.l.log.Info("drain node", "node", id, "on", on)
	}
	return out
}

// removeNode forgets a node that is dead or empty: its replicas are made anew elsewhere at once, and it is refused until it comes with
// an empty disk. With force it does so also if partitions cannot serve without the node.
func (tx *tx) removeNode(id keys.NodeID, force bool) outcome {
	n, out := tx.node(id)
	if !out.ok() {
		return out
	}
	if held := tx.l.state.holds(id); tx.l.nodes.alive(id) && held > 0 {
		return failed(wire.ErrInvalidState, "node %d is alive and holds %d replicas: drain it first", id, held)
	}
	if down := tx.l.parts.needing(id); down > 0 && !force {
		return failed(wire.ErrInvalidState, "%d partitions have lost their quorum and a replica on node %d: start it again, or give up what it has with pegasus unsafe recover; --force removes it all the same. Dropped tables that can still be recalled count too", down, id)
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

// holds counts the members on a node, those of dropped tables as well.
func (s *state) holds(id keys.NodeID) int {
	n := 0
	for _, p := range s.partitions {
		for _, m := range p.all() {
			if m.Node == id {
				n++
			}
		}
	}
	return n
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
