package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/rules/restoretest"
)

// RehearsalKind is that of jobs that restore backups only to see whether that works.
const RehearsalKind = "rehearsal"

// RehearsalSpec is what is asked of a rehearsal.
type RehearsalSpec struct {
	From     string   `json:"from"`               // address of the folder of backups, as the nodes see it
	Tables   []string `json:"tables,omitempty"`   // none = all that any backup has
	Schedule string   `json:"schedule,omitempty"` // whose backups are restored, "" = any
	Replicas int32    `json:"replicas,omitempty"` // of the scratch tables; 0 = 1: it takes the least disk
}

// Check says what is wrong with the spec.
func (s *RehearsalSpec) Check() error {
	switch {
	case s.From == "":
		return errors.New("a restore test needs \"from\"")
	case s.Replicas < 0:
		return errors.New("replicas cannot be negative")
	}
	return nil
}

// Rehearser does rehearsals: of each table it restores the newest backup and the log after it as a restore does, into a scratch table that serves nobody, compares the
// digests, and removes the scratch table, whatever comes of it and whoever dies meanwhile. A table that cannot be restored does not keep the
// others from being tried.
type Rehearser struct {
	Worker
	// Proven is told of each table whose rows were equal.
	Proven func(ctx context.Context, table string) error
	// ProvenOther, if set, is told instead when the backup is not of the live table of that name.
	ProvenOther func(ctx context.Context, table string) error
}

var _ job.Worker = (*Rehearser)(nil)

// Check implements job.Worker.
func (w *Rehearser) Check(raw json.RawMessage) error {
	var spec RehearsalSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return err
	}
	return spec.Check()
}

func (w *Rehearser) begin(h *job.Handle) (*run, *RehearsalSpec, error) {
	spec := new(RehearsalSpec)
	if err := json.Unmarshal(h.Spec(), spec); err != nil {
		return nil, nil, err
	}
	r := &run{w: &w.Worker, h: h, schedule: spec.Schedule}
	if raw := h.Data(); len(raw) > 0 {
		if err := json.Unmarshal(raw, &r.saved); err != nil {
			return nil, nil, err
		}
	}
	r.rehearse(spec)
	return r, spec, nil
}

// rehearse has the run restore the table whose turn it is.
func (r *run) rehearse(s *RehearsalSpec) {
	r.backup, r.source = nil, nil
	r.spec = Spec{From: s.From, Replicas: max(s.Replicas, 1), Table: scratchName(r.h.ID(), r.saved.Done)}
	if r.saved.Done < len(r.saved.Rehearse) {
		r.spec.Source, r.spec.SourceID, r.spec.Backup = parseRehearsed(r.saved.Rehearse[r.saved.Done])
	}
}

// withLog extends the plan of a backup to the end of the log after it. The backup stays the base: a
// test must not hide its damage by going around it.
func (p *planning) withLog(ctx context.Context, backup *Plan) (*Plan, error) {
	p.Latest, p.Backup = true, backup.Base.ID
	q, doubt := p.query(*backup.Base)
	p.unreported = len(doubt.silent) > 0 // the test itself settles the doubt about keys
	q.Exact = true                       // it needs no cut, and reads the most
	plan, err := p.planner.Plan(ctx, q)
	if err == nil && plan.Base == nil && errors.Is(plan.Refusal, archive.ErrForked) { // it is intact, but restores pass it over
		q.Backup = ""
		plan, err = p.planner.Plan(ctx, q)
	}
	if err == nil && plan.Gap != nil && p.endsByReuse(ctx, backup.Base, plan.Gap) {
		q.At = plan.Until // the rest is the other table's log
		plan, err = p.planner.Plan(ctx, q)
	}
	switch {
	case err != nil:
		return nil, err
	case plan.Refusal == nil:
		return &Plan{Plan: *plan}, nil
	case backup.Abandoned:
		return nil, fmt.Errorf("backup %s is not in the current history, as after a disk rollback or a forced recovery: "+
			"restore the lost writes that you need from it, and back the table up again if it exists", backup.Base.ID)
	case errors.Is(plan.Refusal, archive.ErrNoLog), backup.Base.PrecedesLog(plan.Gap):
		return backup, nil // it was made while the table was not archived
	}
	return nil, plan.Refusal
}

// endsByReuse reports whether a gap in a backup's log is where another table has got its id.
func (p *planning) endsByReuse(ctx context.Context, b *archive.Backup, gap *archive.GapError) bool {
	next := p.known.Incarnations[b.Table]
	if other, _ := archive.First(p.planner.After(ctx, b.At()), func(o archive.Backup) bool { return o.Table == b.Table && !o.SameTable(*b) }); other != nil {
		next = other.Incarnation
	}
	afterGap := archive.Incarnation{Seen: gap.Next.Time().Unix()}
	return !b.Incarnation.Is(next) && (errors.Is(gap.Cause, archive.ErrForked) || gap.Cause == nil && afterGap.Is(next))
}

// FailureOf says why a rehearsal could not restore a table, given the data of its job. It is "" if the
// rehearsal has restored the table or has not tried it.
func FailureOf(data json.RawMessage, table string) string {
	return restoretest.Of(data).FailureOf(table)
}

// scratchName is the same for a table of a job whoever asks, and valid as the name of a table.
func scratchName(job string, table int) string {
	return fmt.Sprintf("rehearsal.%s.%d", strings.ReplaceAll(job, "-", "_"), table)
}

// Run implements job.Worker.
func (w *Rehearser) Run(ctx context.Context, h *job.Handle) error {
	r, spec, err := w.begin(h)
	if err != nil {
		return err
	}
	if r.saved.Rehearse == nil {
		if err := r.search(ctx); err != nil {
			return err
		}
	}
	if err := r.patiently(ctx, func(ctx context.Context, s *store.Store) error { return w.all(ctx, r, spec, s) }); err != nil {
		return err
	}
	if n := len(r.saved.Failed); n > 0 {
		return fmt.Errorf("%d of %d tables cannot be restored: %s", min(n, len(r.saved.Rehearse)), len(r.saved.Rehearse), strings.Join(r.saved.Failed, "; "))
	}
	said := "restored and verified against their backups: " + strings.Join(r.saved.Rehearse, ", ")
	if len(r.saved.Replaced) > 0 {
		said += fmt.Sprintf(". This is NO TEST of the live %s: the newest backup of that name is of another table, as after a swap "+
			"or a disk rollback. Make a new backup", strings.Join(r.saved.Replaced, ", "))
	}
	if len(r.saved.Uncertain) > 0 {
		said += fmt.Sprintf(". It is UNKNOWN whether this tested the live %s: a partition has not reported its history. "+
			"Repeat the test when all have leaders", strings.Join(r.saved.Uncertain, ", "))
	}
	tables := int64(len(r.saved.Rehearse))
	h.Progress(tables, tables, "tables", said)
	return nil
}

func (w *Rehearser) all(ctx context.Context, r *run, spec *RehearsalSpec, s *store.Store) (err error) {
	if r.saved.Rehearse == nil {
		var damaged []error
		if r.saved.Rehearse, damaged, err = spec.tablesIn(ctx, s); err != nil {
			return err
		}
		for _, err := range damaged {
			r.saved.Failed = append(r.saved.Failed, "cannot list the tables of a backup: "+err.Error())
		}
	}
	for r.rehearse(spec); r.saved.Done < len(r.saved.Rehearse); r.rehearse(spec) {
		unlike := r.fill(ctx, s)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(unlike, blob.ErrUnavailable) && r.saved.Table != 0 { // no verdict on the backup
			return unlike
		}
		if err := w.clean(ctx, r, s); err != nil {
			return err
		}
		failed := r.saved.Failed
		if unlike != nil {
			failed = append(failed, restoretest.FailurePrefix(r.saved.Rehearse[r.saved.Done])+unlike.Error())
		} else if err := w.passed(ctx, r, s); err != nil {
			return err
		}
		r.saved = saved{Rehearse: r.saved.Rehearse, Done: r.saved.Done + 1, Failed: failed, Replaced: r.saved.Replaced, Uncertain: r.saved.Uncertain}
		why := fmt.Sprintf("%d of %d tables tested, and %d could not be restored", r.saved.Done, len(r.saved.Rehearse), len(failed))
		if err := r.h.Enter(ctx, "rehearsing", lookWithin, why, &r.saved); err != nil {
			return err
		}
	}
	return nil
}

// passed records a successful test in the folder and in the cluster.
func (w *Rehearser) passed(ctx context.Context, r *run, s *store.Store) error {
	v := store.Verification{Table: r.source.ID, Backup: r.saved.Backup, Until: r.saved.Backup.Time(), At: time.Now()}
	if r.saved.Moment != nil {
		v.Until = r.saved.Moment.At.Time()
	}
	if err := s.NoteVerified(ctx, v); err != nil {
		w.Logger.Info("cannot record a restore test in the backup folder", "job", r.h.ID(), "error", err)
	}
	if r.spec.SourceID != 0 { // the name is another table's
		return nil
	}
	if w.Known != nil && w.ProvenOther != nil {
		known, err := w.Known(ctx)
		if err != nil {
			return err
		}
		b := archive.BackupOf(r.backup.Manifest, r.source)
		if known.ClusterUUID != s.Root().ClusterUUID || known.Tables[b.Name] != b.Table || !b.Incarnation.Is(known.Incarnations[b.Table]) {
			if known.ClusterUUID == s.Root().ClusterUUID && known.Tables[b.Name] != 0 && !slices.Contains(r.saved.Replaced, b.Name) {
				r.saved.Replaced = append(r.saved.Replaced, b.Name)
			}
			return w.ProvenOther(ctx, r.spec.Source)
		}
	}
	if r.saved.Unreported {
		r.saved.Uncertain = append(r.saved.Uncertain, r.spec.Source)
		return nil
	}
	return w.Proven(ctx, r.spec.Source)
}

// clean removes the scratch table, and lets the backup go.
func (w *Rehearser) clean(ctx context.Context, r *run, s *store.Store) error {
	if err := w.Cluster.Unfill(ctx, r.h.ID(), r.spec.Table); err != nil {
		return err
	}
	return s.Unpin(ctx, r.h.ID())
}

// Undo implements job.Worker.
func (w *Rehearser) Undo(ctx context.Context, h *job.Handle) error {
	r, _, err := w.begin(h)
	if err != nil {
		return err
	}
	return r.undo(ctx)
}
