package create

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Promise returns the retention of a schedule.
func (s *Spec) Promise() retention.Promise {
	const most = int64(100 * 365 * 24 * time.Hour / time.Second) // longer ones would overflow
	return retention.Promise{Count: s.KeepLast, Window: time.Duration(min(s.KeepSeconds, most)) * time.Second, Lock: s.Lock.Duration(), NoLog: s.NoLog}
}

// tidy applies the retention after a backup, and returns what the job has to say about that. A failure is also
// left in the state, for statuses.
func (w *Worker) tidy(ctx context.Context, s *store.Store, spec *Spec, state *saved) (said string) {
	archived := func(t Table) bool { return slices.Contains(t.Archives, spec.To) }
	if spec.Schedule == "" && !spec.NoLog && slices.ContainsFunc(state.Tables, archived) {
		return "; warning: the archived log after a manual backup never expires. " + retention.ReleaseAdvice(spec.To, string(state.Backup))
	}
	if spec.Schedule == "" || spec.First || spec.KeepLast == 0 && spec.KeepSeconds == 0 {
		return ""
	}
	var warnings []string
	stored, err := s.StatManifest(ctx, state.Backup)
	if w.IsMirror != nil && w.IsMirror(spec.To, s.Identity()) {
		err = errors.New(spec.To + " is a mirror: give the schedule another folder")
	} else if err == nil {
		warnings, err = w.retire(ctx, s, spec, state.LeftOut, retention.Now(time.Now(), stored.Modified))
	}
	if err != nil { // the next run does it
		said = "; older backups were not removed: " + err.Error()
	}
	state.Failure = ""
	if err != nil && !errors.Is(err, store.ErrPinned) { // a restore has only delayed it
		state.Failure = err.Error()
	}
	for _, text := range warnings {
		said += "; warning: " + text
	}
	return said
}

// retire removes the backups that a schedule does not keep, and what only they needed. While a manifest
// cannot be read, their objects stay: the error is then that of the sweep, which names it.
func (w *Worker) retire(
	ctx context.Context, s *store.Store, spec *Spec, leftOut map[string]string, now time.Time,
) (warnings []string, _ error) {
	promises, specs := w.promises(spec, s.Identity()) // before describeTables, which fails on a node that has stopped leading
	v, err := (&archive.Planner{Incremental: true}).Survey(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := w.describeTables(v); err != nil {
		return nil, err
	}
	holders := map[string]int{} // the last table with each name
	for i, b := range v.Backups {
		holders[b.Name] = v.Copies[i].Table
	}
	for i, b := range v.Backups {
		v.Copies[i].Awaited = leftOut[b.Name] != "" && holders[b.Name] == v.Copies[i].Table
		for _, o := range specs {
			if o.All || slices.Contains(o.Tables, b.Name) {
				v.Copies[i].CoveredBy = append(v.Copies[i].CoveredBy, o.Schedule)
			}
		}
	}
	plan, err := v.Decide(ctx, promises, now)
	if err != nil {
		return nil, err
	}
	if plan.Hold.OnlyBytes > 0 {
		warnings = plan.Hold.Warnings(spec.To)
	}
	if err := removeBackups(ctx, s, plan); err != nil {
		return warnings, err
	}
	retired, err := archive.PlannedHorizon(plan).Retire(ctx, s, false) // it lets go of objects
	if err != nil {
		return warnings, err
	}
	swept, err := s.Sweep(ctx, false)
	return append(warnings, retention.OrphanWarnings(spec.To, retired.OrphanBytes+swept.OrphanBytes)...), err
}

// schedules yields each schedule with its promise, the paused ones first.
func (w *Worker) schedules() iter.Seq2[Spec, retention.Promise] {
	return func(yield func(Spec, retention.Promise) bool) {
		if w.Schedules == nil {
			return
		}
		running, paused := w.Schedules()
		for i, spec := range slices.Concat(paused, running) {
			p := spec.Promise()
			p.Paused = i < len(paused)
			if !yield(spec, p) {
				return
			}
		}
	}
}

// promises returns those of the schedules that may write to a job's folder: a URL that has not been used
// yet may be another spelling of it. Only the job's own is enforced.
func (w *Worker) promises(own *Spec, identity string) (_ map[string]retention.Promise, specs []Spec) {
	promises := map[string]retention.Promise{own.Schedule: own.Promise()}
	for spec, p := range w.schedules() {
		if spec.To == own.To || w.Remembered == nil || slices.Contains([]string{"", identity}, w.Remembered(spec.To)) {
			promises[spec.Schedule], specs = p, append(specs, spec)
		}
	}
	if p := promises[own.Schedule]; own.Promise().Covers(p) { // else it was raised while the job ran
		p = own.Promise()
		p.Enforced = true
		promises[own.Schedule] = p
	}
	return promises, specs
}

// describeTables adds what the cluster knows to a survey.
func (w *Worker) describeTables(v *archive.Survey) error {
	v.Live = w.live
	if w.Incarnations == nil {
		return nil
	}
	known, err := w.Incarnations()
	vanished := map[int]bool{} // by each table's last backup
	for i, b := range v.Backups {
		is, exists := known[b.Table]
		vanished[v.Copies[i].Table] = !exists || !b.Incarnation.Is(is)
	}
	for i := range v.Copies {
		v.Copies[i].Vanished = vanished[v.Copies[i].Table]
	}
	return err
}

// removeBackups fails if one was pinned since the plan, which is then outdated.
func removeBackups(ctx context.Context, s *store.Store, plan *retention.Plan) error {
	for _, id := range plan.Remove {
		if err := s.Remove(ctx, manifest.ID(id)); err != nil && !errors.Is(err, store.ErrNoBackup) {
			return err
		}
	}
	return nil
}
