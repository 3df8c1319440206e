package meta

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Row is a row of the control plane as its group stores it.
type Row struct{ Key, Value []byte }

// gathered is the newest heartbeat of a node that found no leader.
type gathered struct {
	at time.Time
	hb *metaapi.Heartbeat
}

// maxGathered bounds the nodes whose heartbeats are kept while this member does not lead.
const maxGathered = 10000

// rebuildSource collects the heartbeats from which a member that does not lead can rebuild the control plane.
type rebuildSource struct {
	opts     *Options
	leader   func() *MetaMember
	locked   func(func())
	gathered map[keys.NodeID]gathered // guarded by the lock
}

// gather keeps a heartbeat that arrives while this member does not lead, in case the control plane
// must be rebuilt. Only heartbeats with Detail are useful for that.
func (rs *rebuildSource) gather(now time.Time, hb *metaapi.Heartbeat) {
	if !hb.Detail || hb.ClusterName != rs.opts.ClusterName || hb.Node == 0 {
		return
	}
	if rs.gathered == nil {
		rs.gathered = map[keys.NodeID]gathered{}
	}
	if _, known := rs.gathered[hb.Node]; known || len(rs.gathered) < maxGathered {
		rs.gathered[hb.Node] = gathered{now, hb}
	}
}

// rebuilder reconstructs the rows from heartbeats.
type rebuilder struct {
	now   time.Time
	opts  *Options
	hbs   []*metaapi.Heartbeat // sorted by node
	state *state
	out   admin.Rebuild
	found map[keys.PartitionID]bool

	undone map[int32]bool // tables; see undoSplits
}

// A rebuild skips this many member numbers and table ids, which removed members and tables may have
// used (meta.M5).
const (
	spareMembers = 1000
	spareTables  = 100
)

// rebuildFrom reconstructs the state from the recent heartbeats in list.
func rebuildFrom(now time.Time, opts *Options, list map[keys.NodeID]gathered) *rebuilder {
	r := &rebuilder{now: now, opts: opts, state: newState(), found: map[keys.PartitionID]bool{}, undone: map[int32]bool{}}
	r.out = admin.Rebuild{Node: uint32(opts.Self), Nodes: []admin.RebuiltNode{}, Tables: []admin.RebuiltTable{}, Problems: []string{}}
	for _, id := range slices.Sorted(maps.Keys(list)) {
		if g := list[id]; now.Sub(g.at) < opts.NodeTimeout {
			r.hbs = append(r.hbs, g.hb)
		}
	}
	if len(r.hbs) == 0 {
		r.out.Refused = "no data node is sending heartbeats: start the nodes and retry after a few seconds"
		return r
	}
	r.cluster()
	r.nodes()
	r.omitLostTables()
	r.tables()
	r.splits()
	r.undoSplits()
	r.partitions()
	r.holdStaleNodes()
	r.state.settings.Rebuilt = knownTables{Before: r.state.settings.NextTable, IDs: r.state.tableIDs()}
	return r
}

func (r *rebuilder) problem(format string, args ...any) {
	r.out.Problems = append(r.out.Problems, fmt.Sprintf(format, args...))
}

func (r *rebuilder) cluster() {
	uuids := map[string][]keys.NodeID{}
	for _, hb := range r.hbs {
		if hb.ClusterUUID != "" {
			uuids[hb.ClusterUUID] = append(uuids[hb.ClusterUUID], hb.Node)
		}
	}
	switch len(uuids) {
	case 0:
		r.out.Refused = "no node has ever been part of a cluster: there is nothing to rebuild"
		return
	case 1:
	default:
		r.out.Refused = fmt.Sprintf("nodes belong to different clusters of this name (uuids %v): stop those of the other clusters, and retry", uuids)
		return
	}
	for uuid := range uuids {
		r.out.UUID = uuid
	}
	r.state.cluster = Cluster{UUID: r.out.UUID, Name: r.opts.ClusterName, ID: r.opts.ClusterID, CreateUnix: r.now.Unix()}
	r.state.settings = settings{Level: Lively, NextTable: 1 + spareTables}
}

func (r *rebuilder) nodes() {
	r.state.version = rebuiltVersion(r.hbs)
	for _, hb := range r.hbs {
		r.state.nodes[hb.Node] = &node{
			ID: hb.Node, Incarnation: hb.Incarnation, Generation: 1, ClientAddr: hb.ClientAddr, PeerAddr: hb.PeerAddr, Labels: hb.Labels,
			Version: hb.Version, StartUnixMS: hb.StartUnixMS, FirstSeenUnix: r.now.Unix(),
		}
		r.state.sequences[hb.Node] = hb.LogSequence
		r.out.Nodes = append(r.out.Nodes, admin.RebuiltNode{ID: uint32(hb.Node), Addr: hb.ClientAddr, Replicas: len(hb.Replicas)})
	}
}

// descriptorVotes counts the reports of each descriptor, by table id.
type descriptorVotes map[int32]map[string]int

func (v descriptorVotes) add(table int32, descriptor []byte) {
	if v[table] == nil {
		v[table] = map[string]int{}
	}
	v[table][string(descriptor)]++
}

// tables picks, for each table, the descriptor that most nodes report.
func (r *rebuilder) tables() {
	votes := descriptorVotes{}
	for _, hb := range r.hbs {
		for i := range hb.Tables {
			raw, err := json.Marshal(&hb.Tables[i])
			if err != nil || hb.Tables[i].ID < 1 || hb.Tables[i].PartitionCount < 1 {
				r.problem("node %d has an invalid descriptor of table %d", hb.Node, hb.Tables[i].ID)
				continue
			}
			votes.add(hb.Tables[i].ID, raw)
		}
	}
	for id, texts := range r.stoppedTables() {
		if votes[id] == nil { // a replica may have stopped long ago
			votes[id] = texts
		}
	}
	for _, id := range slices.Sorted(maps.Keys(votes)) {
		texts := slices.SortedFunc(maps.Keys(votes[id]), func(a, b string) int { return cmp.Or(cmp.Compare(votes[id][b], votes[id][a]), cmp.Compare(a, b)) })
		t := new(metaapi.Table)
		if err := json.Unmarshal([]byte(texts[0]), t); err != nil {
			r.problem("table %d: %v", id, err)
			continue
		}
		if len(texts) > 1 {
			r.problem("nodes describe table %d in %d different ways; most say %q with %s: check its settings", id, len(texts), t.Name, units.Plural(t.PartitionCount, "partition"))
		}
		if other := r.state.tableByName(t.Name); other != nil && t.Status != metaapi.TableDropped {
			r.problem("tables %d and %d are both named %q: table %d is renamed to %q", other.ID, id, t.Name, id, fmt.Sprintf("%s_%d", t.Name, id))
			t.Name = fmt.Sprintf("%s_%d", t.Name, id)
		}
		r.state.tables[id] = t
		r.state.settings.NextTable = max(r.state.settings.NextTable, id+1+spareTables)
		r.links(t)
	}
}

// stoppedTables counts the descriptors in replicas that are not open.
func (r *rebuilder) stoppedTables() descriptorVotes {
	votes := descriptorVotes{}
	for _, hb := range r.hbs {
		for _, raw := range cmp.Or(hb.Copies, new(salvage.Report)).Tables {
			var t metaapi.Table
			if json.Unmarshal(raw, &t) != nil || t.ID < 1 || t.PartitionCount < 1 {
				continue
			}
			votes.add(t.ID, raw)
		}
	}
	return votes
}

// links keeps a table's streams and inbound links running. Nodes do not have the link definitions,
// so it reports those as lost.
func (r *rebuilder) links(t *metaapi.Table) {
	for i := range t.Streams {
		r.state.settings.LastGeneration = max(r.state.settings.LastGeneration, t.Streams[i].Generation)
	}
	for i := range t.Inbound {
		r.state.settings.LastGeneration = max(r.state.settings.LastGeneration, uint32(t.Inbound[i].Seed))
	}
	if r.state.version.Acknowledged >= metaapi.Version5 {
		t.OtherWriter = links.WriterWithoutLinks(t, r.now)
	}
	if links.HasLinkStreams(t) {
		r.problem("table %q is duplicated, and its link definitions are lost: duplication continues; run pegasus link apply to restore them", t.Name)
	}
}

// partitions picks, for each partition, the newest configuration that a replica reports.
func (r *rebuilder) partitions() {
	best := map[keys.PartitionID]*metaapi.ReplicaReport{}
	highest, isOrphan := map[keys.PartitionID]uint64{}, r.orphans()
	for _, hb := range r.hbs {
		for i := range hb.Replicas {
			rep := &hb.Replicas[i]
			if isOrphan(rep) {
				continue
			}
			id := rep.Partition
			highest[id] = max(highest[id], rep.Member)
			for _, m := range rep.Members {
				highest[id] = max(highest[id], m.Number)
			}
			old := best[id]
			if len(rep.Members) > 0 && (old == nil || cmp.Or(cmp.Compare(rep.Epoch, old.Epoch), cmp.Compare(rep.ConfIndex, old.ConfIndex)) > 0) {
				best[id] = rep
			}
			if id.Table > 0 && !r.undone[id.Table] {
				r.tableFor(id)
			}
		}
	}
	for _, id := range r.state.tableIDs() {
		t := r.state.tables[id]
		row := admin.RebuiltTable{ID: id, Name: t.Name, Status: string(t.Status), Partitions: int(t.PartitionCount)}
		for i := range t.PartitionCount {
			if r.partition(keys.PartitionID{Table: id, Index: i}, best, highest) {
				row.Found++
			}
		}
		r.out.Tables = append(r.out.Tables, row)
	}
}

// tableFor invents a table for replicas that have no descriptor, which would otherwise be removed
// as strays.
func (r *rebuilder) tableFor(id keys.PartitionID) {
	t := r.state.tables[id.Table]
	if t == nil {
		t = &metaapi.Table{
			ID: id.Table, Name: fmt.Sprintf("unknown_%d", id.Table), Status: metaapi.TableAvailable, PartitionCount: 2, ReplicaCount: int32(r.opts.Replicas),
			CreateUnix: r.now.Unix(), AppType: appType,
		}
		r.state.tables[id.Table] = t
		r.state.settings.NextTable = max(r.state.settings.NextTable, id.Table+1+spareTables)
		r.problem("table %d has replicas but no descriptor: it is named %q, and its settings are lost", t.ID, t.Name)
	}
	for id.Index >= t.PartitionCount && id.Index < r.opts.MaxPartitions {
		t.PartitionCount *= 2
	}
}

func (r *rebuilder) partition(id keys.PartitionID, best map[keys.PartitionID]*metaapi.ReplicaReport, highest map[keys.PartitionID]uint64) bool {
	p := &partition{ID: id, NextMember: highest[id] + 1 + spareMembers + r.stagger()}
	r.state.partitions[id] = p
	rep := best[id]
	if rep == nil && r.unbornChild(p) {
		return true
	}
	if rep == nil && highest[id] != 0 {
		r.problem("partition %s: none of its replicas opens: afterwards, merge them with pegasus unsafe recover", id)
		return true
	}
	if rep == nil {
		r.problem("partition %s: no node has a replica of it; its data is lost unless a node with one returns", id)
		return false
	}
	p.Epoch, p.ConfIndex = rep.Epoch, rep.ConfIndex
	heard := 0
	for _, m := range rep.Members {
		p.Members = append(p.Members, member{Member: m, Generation: 1, Confirmed: true})
		if r.has(m.Node, keys.ReplicaID{Partition: id, Member: m.Number}) && !m.Learner {
			heard++
		}
	}
	if heard < p.voters()/2+1 {
		r.problem("partition %s: only %d of its %d voters are reachable: restart their nodes, or run pegasus unsafe recover, which may lose writes", id, heard, p.voters())
	}
	return true
}

// stagger keeps the new members of two control planes apart, which were rebuilt from different nodes.
func (r *rebuilder) stagger() uint64 {
	const membersEach = 10
	return uint64(r.hbs[0].Node-1) * membersEach % spareMembers
}

func (p *partition) voters() (n int) {
	for i := range p.Members {
		if !p.Members[i].Learner {
			n++
		}
	}
	return n
}

func (r *rebuilder) has(id keys.NodeID, rid keys.ReplicaID) bool {
	for _, hb := range r.hbs {
		if hb.Node == id {
			return slices.ContainsFunc(hb.Replicas, func(o metaapi.ReplicaReport) bool { return o.Partition == rid.Partition && o.Member == rid.Member })
		}
	}
	return false
}

// rows encodes the rebuilt state, sorted by key.
func (r *rebuilder) rows() []Row {
	st := r.state
	named := map[string][]byte{
		rowCluster: encodeRow(st.cluster), rowSettings: encodeRow(st.settings), rowSequences: encodeRow(st.sequences),
	}
	if st.version.Finalized > metaapi.Version1 {
		named[rowClusterVersion] = encodeRow(st.version)
	}
	for id, t := range st.tables {
		named[tableRow(id)] = encodeRow(t)
	}
	for id, p := range st.partitions {
		named[partitionRow(id)] = encodeRow(p)
	}
	for id, n := range st.nodes {
		named[nodeRow(id)] = encodeRow(n)
	}
	var rows []Row
	for _, name := range slices.Sorted(maps.Keys(named)) {
		rows = append(rows, Row{Key: rowKey(name), Value: named[name]})
	}
	return rows
}

// planRebuild plans a rebuild from the heartbeats that this member has gathered.
func (rs *rebuildSource) planRebuild() *rebuilder {
	var r *rebuilder
	rs.locked(func() { r = rebuildFrom(rs.opts.Now(), rs.opts, rs.gathered) })
	if m := rs.leader(); m != nil {
		r.out.Leader = uint32(m.Node)
		r.out.Refused = fmt.Sprintf("node %d leads the control plane: there is nothing to rebuild", m.Node)
	} else if rs.opts.Rebuild == nil {
		r.out.Refused = "this member does not support rebuilding the control plane"
	}
	return r
}

// rebuildAPI runs a rebuild on this member. It never redirects to a leader.
func (rs *rebuildSource) rebuildAPI(_ *http.Request, q admin.ConfirmRebuild) (admin.Rebuild, outcome) {
	r := rs.planRebuild()
	if r.out.Refused != "" {
		return admin.Rebuild{}, failed(wire.ErrInvalidState, "%s", r.out.Refused)
	}
	if ids := r.state.tableIDs(); !slices.Equal(ids, q.Tables) {
		return admin.Rebuild{}, failed(wire.ErrInvalidState, "the nodes now report tables %v, not %v: nothing was done; review the plan again", ids, q.Tables)
	}
	rs.opts.Logger.Warn("rebuilding the control plane from the data nodes", "nodes", len(r.hbs), "tables", len(r.state.tables), "problems", strings.Join(r.out.Problems, "; "))
	if err := rs.opts.Rebuild(r.rows()); err != nil {
		return admin.Rebuild{}, failed(wire.ErrInvalidState, "%v", errors.Join(errors.New("the control plane was not rebuilt"), err))
	}
	return r.out, done
}
