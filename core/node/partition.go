package node

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// Replica is a member of a partition's group as clients need it. *replica.Group has all of it.
type Replica interface {
	replica.Doer
	// ReadApplied runs fn over whatever the replica has applied: not linearizable, on any member.
	ReadApplied(fn func(replica.View) error) error
	// ReadOld is ReadApplied for clients: it fails while the state is incomplete, or a cut hides what they must not see yet.
	ReadOld(fn func(replica.View) error) error
	ID() keys.ReplicaID
	// Table is the JSON of the table's descriptor (metaapi.Table) that is stored with the replica.
	Table() json.RawMessage
}

// partition is what the handler keeps of one replica.
type partition struct {
	id      keys.PartitionID
	replica Replica
	split   splittable // the same replica; nil if it cannot split
	stats   *metrics.Replica
	policy  atomic.Pointer[policy]
	// learner says that the replica does not hold the whole state yet: it answers nobody, not even who would take old rows.
	learner atomic.Bool
	// cold says that the last rows of a readAhead came from a slow disk.
	cold atomic.Bool

	turns               turns
	meter               meter
	readKeys, writeKeys keySummary
}

// policy is what the table asks for, as it applies to one partition. It does not change; a new one takes its place.
type policy struct {
	table metaapi.Table
	env   env.Table
	owner kv.Owner // by the count that all partitions have reached

	shared tableShared
	role   *role // nil where the table needs none
}

// role is until when the table's writes may be taken; see metaapi.Table.NeedsRole. The zero value is over.
type role struct {
	until  atomic.Pointer[time.Time]
	needed bool // clients' writes have depended on it since it was last extended; guarded by partitions.mu
}

func (r *role) extend(until time.Time) {
	if old := r.until.Load(); old == nil || until.After(*old) {
		r.until.Store(&until)
	}
}

// over says whether the table's writes must not be taken, or not be acknowledged, any more. Either clock ends a role: the monotonic one stands
// still while the machine is suspended, and the wall clock, which Round(0) leaves to compare by, may be set back. If that is set forward, writes are refused
// until the role is extended.
func (p *policy) over(now time.Time) bool {
	if p.role == nil {
		return false
	}
	until := p.role.until.Load()
	return until == nil || !now.Before(*until) || !now.Round(0).Before(*until)
}

// deposed reports whether this cluster was the table's writer, and another may have taken over. That
// includes one that is read-only only because it has just started, or is in a switchover.
func (p *policy) deposed(now time.Time) bool {
	return p.over(now) && tablemode.Of(&p.table) != tablemode.ReadOnly
}

// newPolicy reads a table's settings. What cannot be read of them is logged and counts as absent.
// The caller holds mu.
func (ps *partitions) newPolicy(table metaapi.Table, index int32) *policy {
	settings, err := env.Parse(table.Envs)
	if err != nil {
		ps.log.Warn("some settings of a table cannot be read and have no effect: correct them, or upgrade this node",
			"table", table.Name, "error", err)
	}
	shared, ok := ps.shared[table.ID]
	if !ok {
		shared.walks, shared.largeReads = newWalkShare(), make(chan struct{}, ps.maxLargeReads)
	}
	shared.throttles = shared.throttles.Update(&settings, table.PartitionCount)
	ps.shared[table.ID] = shared
	settled := max(1, table.SettledCount())
	p := &policy{table: table, env: settings, owner: kv.Owner{Index: index % settled, Count: settled}, shared: shared}
	if table.NeedsRole {
		p.role = ps.roleOf(table.ID)
	}
	return p
}

// misrouted says whether a request with this hash belongs to another partition, where the table wants that checked.
func (p *policy) misrouted(hash uint64) bool {
	return p.env.ValidateHash && keys.PartitionOf(hash, p.owner.Count) != p.owner.Index
}

// partitions is the handler's map of what this node has. It learns from find, and from the tables it is told of.
type partitions struct {
	find    func(keys.PartitionID) Replica
	metrics *metrics.Registry
	log     *slog.Logger

	maxLargeReads int // of one table

	served atomic.Pointer[map[keys.PartitionID]*partition] // never changed in place
	mu     sync.Mutex                                      // guards what follows, and the replacement of served
	tables map[int32]metaapi.Table
	shared map[int32]tableShared
	roles  map[int32]*role // by table, also of those that need none now
	lapsed map[int32]int64 // see lapses; replaced, never changed
}

func newPartitions(find func(keys.PartitionID) Replica, registry *metrics.Registry, log *slog.Logger, maxLargeReads int) *partitions {
	p := &partitions{
		find: find, metrics: registry, log: log, tables: map[int32]metaapi.Table{}, roles: map[int32]*role{},
		shared: map[int32]tableShared{}, maxLargeReads: maxLargeReads,
	}
	p.served.Store(&map[keys.PartitionID]*partition{})
	return p
}

// get returns a partition, nil if this node has no replica of it.
func (ps *partitions) get(id keys.PartitionID) *partition {
	if p := (*ps.served.Load())[id]; p != nil {
		return p
	}
	return ps.learn(id)
}

// learn asks for a replica that is not served yet, or whose replica was replaced.
func (ps *partitions) learn(id keys.PartitionID) *partition {
	r := ps.find(id)
	if r == nil {
		return nil
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := (*ps.served.Load())[id]; p != nil && p.replica == r {
		return p
	}
	p := &partition{id: id, replica: r, stats: ps.metrics.Replica(id)}
	p.split, _ = r.(splittable)
	p.policy.Store(ps.newPolicy(ps.tableOf(r), id.Index))
	ps.replace(func(m map[keys.PartitionID]*partition) { m[id] = p })
	return p
}

// tableOf is the newest descriptor of a replica's table; the caller holds mu.
func (ps *partitions) tableOf(r Replica) metaapi.Table {
	id := r.ID().Partition.Table
	if t, ok := ps.tables[id]; ok {
		return t
	}
	t := metaapi.Table{ID: id}
	if err := json.Unmarshal(r.Table(), &t); err != nil {
		ps.log.Warn("table descriptor of a replica cannot be read, its settings have no effect until the control plane sends it again",
			"replica", r.ID().String(), "error", err)
		return metaapi.Table{ID: id}
	}
	ps.tables[id] = t
	return t
}

// replace changes a copy of the map; the caller holds mu.
func (ps *partitions) replace(change func(map[keys.PartitionID]*partition)) {
	old := *ps.served.Load()
	next := make(map[keys.PartitionID]*partition, len(old)+1)
	for id, p := range old {
		next[id] = p
	}
	change(next)
	ps.served.Store(&next)
}

// recheck forgets a partition whose replica refused to serve, if the node has another one by now, or none.
func (ps *partitions) recheck(p *partition) {
	if ps.find(p.id) != p.replica {
		ps.forget(p.id)
	}
}

// forget drops a partition. The next request looks for it anew.
func (ps *partitions) forget(id keys.PartitionID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if (*ps.served.Load())[id] != nil {
		ps.replace(func(m map[keys.PartitionID]*partition) { delete(m, id) })
	}
}

// setTables puts the settings of tables into effect. These are all that there are.
func (ps *partitions) setTables(tables []metaapi.Table) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.tables = make(map[int32]metaapi.Table, len(tables))
	for _, t := range tables {
		ps.tables[t.ID] = t
	}
	maps.DeleteFunc(ps.shared, func(id int32, _ tableShared) bool { _, exists := ps.tables[id]; return !exists })
	for id, p := range *ps.served.Load() {
		if t, ok := ps.tables[id.Table]; ok && !sameTable(&p.policy.Load().table, &t) {
			p.policy.Store(ps.newPolicy(t, id.Index))
		}
	}
}

// roleOf returns the role of a table; the caller holds mu.
func (ps *partitions) roleOf(table int32) *role {
	r := ps.roles[table]
	if r == nil {
		r = new(role)
		ps.roles[table] = r
	}
	return r
}

// setRoles takes in for how long after since writes of tables may be taken, in milliseconds. What was said before stays good.
func (ps *partitions) setRoles(since time.Time, roles map[int32]int64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.lapsed = map[int32]int64{}
	for table, ms := range roles {
		r := ps.roleOf(table)
		if old := r.until.Load(); r.needed && since.After(*old) {
			ps.lapsed[table] = since.Sub(*old).Milliseconds()
		}
		r.extend(since.Add(time.Duration(ms) * time.Millisecond))
		r.needed = true
	}
	for table, r := range ps.roles {
		r.needed = r.needed && ps.tables[table].NeedsRole && ps.tables[table].ReadOnly == ""
	}
}

// lapses returns how long the leases had been over that the last setRoles has renewed.
func (ps *partitions) lapses() map[int32]int64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.lapsed
}

// sameTable compares what a policy is made from: throttles go on counting when something else changes.
func sameTable(a, b *metaapi.Table) bool {
	if a.Name != b.Name || a.PartitionCount != b.PartitionCount || a.Status != b.Status || a.Filling != b.Filling || a.ReadOnly != b.ReadOnly ||
		tablemode.Of(a) != tablemode.Of(b) || a.Dividing() != b.Dividing() || a.RefuseScansUnix != b.RefuseScansUnix ||
		a.NeedsRole != b.NeedsRole || len(a.Envs) != len(b.Envs) {
		return false
	}
	for k, v := range a.Envs {
		if w, ok := b.Envs[k]; !ok || v != w {
			return false
		}
	}
	return true
}

// tableName is the name of a table for people, "" where it is not known. Names of dropped tables may be in use again.
func (ps *partitions) tableName(id int32) string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	t := ps.tables[id]
	if t.Status == metaapi.TableDropped {
		return fmt.Sprintf("%s@%d", t.Name, id)
	}
	return t.Name
}
