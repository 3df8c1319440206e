// Package compactjob is the job behind `pegasus table compact` and the manual_compact envs.
//
// It has up to three stages. Leaders apply the default TTL to existing rows, if asked to. Leaders
// remove expired rows. Then every voter compacts its replica. The first two go through the raft log,
// so replicas stay identical; the last changes no row. Every stage can be repeated, so after a change
// of the control plane's leader the job restarts the partitions that it has not saved as finished.
package compactjob

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Cluster is what the job needs of the control plane's leader.
type Cluster interface {
	// Tables describes the available tables.
	Tables() ([]meta.InventoryTable, error)
	// Leaders returns the leading node of each partition, 0 where there is none.
	Leaders(table int32) ([]keys.NodeID, error)
	Jobs() []*job.Job
	Call(ctx context.Context, node keys.NodeID, q *Request) (*Response, error)
}

// Worker implements job.Worker.
type Worker struct{ Cluster Cluster }

// Check implements job.Worker.
func (Worker) Check(raw json.RawMessage) error {
	var spec admin.CompactSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return err
	}
	if spec.Table == "" {
		return errors.New("table is required")
	}
	return nil
}

// Undo implements job.Worker. Nodes stop by themselves when they are no longer asked.
func (Worker) Undo(context.Context, *job.Handle) error { return nil }

// Remains implements job.Irreversible.
func (Worker) Remains(j *job.Job) string {
	var spec admin.CompactSpec
	if j.Data == nil || json.Unmarshal(j.Spec, &spec) != nil || spec.ApplyTTLSeconds == 0 {
		return ""
	}
	return fmt.Sprintf("rows that were already rewritten keep their TTL of %d s, and will be deleted", spec.ApplyTTLSeconds)
}

// stageWithin is the deadline for a stage to finish another partition. A throttled node compacts a
// TB in about a day.
const stageWithin = 14 * 24 * time.Hour

// saved is the job's durable state.
type saved struct {
	TableID int32 `json:"table_id"`
	Stage   Stage `json:"stage"`
	// Finished lists the partitions that are through the stage, which began with Count partitions.
	// They are listed by node for StageCompact, and otherwise under node 0.
	Count    int32                   `json:"count,omitempty"`
	Finished map[keys.NodeID][]int32 `json:"finished,omitempty"`
	// Rows that were given a TTL and removed, and the bytes of all replicas.
	Rewritten   int64  `json:"rewritten"`
	Removed     int64  `json:"removed"`
	BeforeBytes uint64 `json:"before_bytes"`
	AfterBytes  uint64 `json:"after_bytes"`
	// Inexact: a node failed or the job was resumed, so some rows may not have been counted.
	Inexact bool `json:"inexact,omitempty"`
}

// run is one call of Run.
type run struct {
	Cluster
	h    *job.Handle
	spec admin.CompactSpec
	id   int32 // of the table

	unsaved atomic.Bool // tasks have finished since the last save

	mu               sync.Mutex // guards what follows while a stage runs
	saved            saved
	completed, total int64 // tasks of the round
}

// Run implements job.Worker.
func (w Worker) Run(ctx context.Context, h *job.Handle) error {
	r := &run{Cluster: w.Cluster, h: h}
	if err := r.load(); err != nil {
		return err
	}
	for r.saved.Stage != stageDone {
		if err := r.save(ctx); err != nil {
			return err
		}
		if err := r.stage(ctx, r.saved.Stage); err != nil {
			return err
		}
		r.saved.Stage = r.saved.Stage.next()
		r.saved.Count = 0
		r.saved.Finished = nil
	}
	return h.Enter(ctx, string(stageDone), time.Minute, r.summary(), r.saved)
}

// save makes the state durable. Tasks may run meanwhile.
func (r *run) save(ctx context.Context) error {
	r.mu.Lock()
	s := r.saved
	s.Finished = maps.Clone(s.Finished) // its lists are only appended to
	r.mu.Unlock()
	return r.h.Enter(ctx, string(s.Stage), stageWithin, s.Stage.doing(), s)
}

// load reads the job's state, or makes the first one.
func (r *run) load() error {
	if err := json.Unmarshal(r.h.Spec(), &r.spec); err != nil {
		return err
	}
	if data := r.h.Data(); data != nil {
		err := json.Unmarshal(data, &r.saved)
		r.id = r.saved.TableID
		r.saved.Inexact = r.saved.Inexact || r.saved.Stage == StageTTL || r.saved.Stage == StageSweep
		return err
	}
	t, err := r.find(func(t *meta.InventoryTable) bool { return t.Name == r.spec.Table })
	if err != nil {
		return err
	}
	if first := oldestRunning(r.Jobs(), t.ID, t.Name); first != nil && first.ID != r.h.ID() {
		return fmt.Errorf("job %s is already compacting table %s: run pegasus job watch %[1]s", first.ID, t.Name)
	}
	r.id, r.saved = t.ID, saved{TableID: t.ID, Stage: StageSweep}
	if r.spec.ApplyTTLSeconds > 0 {
		r.saved.Stage = StageTTL
	}
	return nil
}

func (r *run) find(is func(*meta.InventoryTable) bool) (*meta.InventoryTable, error) {
	tables, err := r.Tables()
	if err != nil {
		return nil, err
	}
	for i := range tables {
		if is(&tables[i]) {
			return &tables[i], nil
		}
	}
	if slices.ContainsFunc(tables, func(t meta.InventoryTable) bool { return t.Name == r.spec.Table }) {
		return nil, fmt.Errorf("table %s was replaced by another one of that name, for example by a swap: start the compaction again", r.spec.Table)
	}
	return nil, fmt.Errorf("there is no available table %q", r.spec.Table)
}

// table returns the table as it is now, or why the stage must not continue.
func (r *run) table(stage Stage) (*meta.InventoryTable, error) {
	t, err := r.find(func(t *meta.InventoryTable) bool { return t.ID == r.id })
	if err != nil {
		return nil, err
	}
	spec := r.spec
	if stage != StageTTL {
		spec.ApplyTTLSeconds = 0
	}
	return t, Refusal(spec, Table{Envs: t.Envs, ReadOnly: t.ReadOnly, Receives: len(t.Inbound) > 0})
}

// Table is what Refusal needs to know of a table.
type Table struct {
	Envs     map[string]string
	ReadOnly string // the reason, "" if it is writable
	Receives bool   // a link
}

// Refusal returns why a table cannot be compacted as asked, or nil.
func Refusal(spec admin.CompactSpec, t Table) error {
	settings, _ := env.Parse(t.Envs) // an unreadable default_ttl counts as none
	switch {
	case env.ParseCompaction(t.Envs).Disabled:
		return fmt.Errorf("manual compaction is disabled: run pegasus table env unset %s %s", spec.Table, env.CompactDisabled)
	case spec.ApplyTTLSeconds == 0:
	case settings.DefaultTTLSeconds != spec.ApplyTTLSeconds:
		return fmt.Errorf("default_ttl of table %s is %d, not the %d seconds that were confirmed",
			spec.Table, settings.DefaultTTLSeconds, spec.ApplyTTLSeconds)
	case t.ReadOnly != "":
		return fmt.Errorf("table %s is read-only (%s): apply the TTL at the cluster that accepts its writes", spec.Table, t.ReadOnly)
	case t.Receives && !spec.AllowInbound:
		return fmt.Errorf("table %s receives a link, and a rewritten row would override a write that is still on its way: "+
			"make sure that no other cluster writes to it, then add --allow-inbound", spec.Table)
	}
	return nil
}

func (r *run) summary() string {
	s, least := r.saved, ""
	if s.Inexact {
		least = "at least "
	}
	text := fmt.Sprintf("removed %s%s; the replicas went from %s to %s",
		least, units.Plural(s.Removed, "expired row"), units.Bytes(s.BeforeBytes), units.Bytes(s.AfterBytes))
	if r.spec.ApplyTTLSeconds > 0 {
		text = fmt.Sprintf("gave %s%s a TTL of %d s; %s", least, units.Plural(s.Rewritten, "row"), r.spec.ApplyTTLSeconds, text)
	}
	return text
}

// Of reports whether a job compacts the table with this id and name.
func Of(j *job.Job, id int32, name string) bool {
	var spec admin.CompactSpec
	var s saved
	if j.Kind != admin.CompactKind {
		return false
	}
	if json.Unmarshal(j.Data, &s) == nil {
		return s.TableID == id
	}
	return json.Unmarshal(j.Spec, &spec) == nil && spec.Table == name
}

// oldestRunning returns the table's job that may run, nil if it has none. One that has begun wins.
func oldestRunning(jobs []*job.Job, id int32, name string) (first *job.Job) {
	for _, j := range jobs {
		switch {
		case j.Ended() || !Of(j, id, name):
		case j.Data != nil:
			return j
		case first == nil || j.CreateUnix < first.CreateUnix || j.CreateUnix == first.CreateUnix && j.ID < first.ID:
			first = j
		}
	}
	return first
}
