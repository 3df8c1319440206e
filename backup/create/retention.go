package create

import (
	"cmp"
	"context"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Retention applies other limits to the backups of each schedule, in a copy of their folder. Manual
// backups stay, as they do in the original.
type Retention struct {
	// Worker needs only Live, Incarnations and Schedules.
	Worker      *Worker
	KeepLast    int
	KeepSeconds int64
	Lock        store.LockPeriod

	hold *retention.Hold // a pointer, so that a Retention stays comparable
}

// decide awaits every table that exists, because a mirror cannot know which ones a schedule has left out.
func (r *Retention) decide(ctx context.Context, v *archive.Survey, now time.Time) (*retention.Plan, error) {
	if err := r.Worker.describeTables(v); err != nil {
		return nil, err
	}
	promise := (&Spec{KeepLast: r.KeepLast, KeepSeconds: r.KeepSeconds, Lock: r.Lock}).Promise()
	promise.Enforced = true
	promises := map[string]retention.Promise{}
	for i, c := range v.Copies {
		v.Copies[i].Awaited = !c.Vanished
		if c.Schedule != "" {
			promises[c.Schedule] = promise
		}
	}
	return v.Decide(ctx, promises, now)
}

// Wanted returns which of some backups, oldest first, are worth having if all are intact.
func (r *Retention) Wanted(all []archive.Backup, now time.Time) (map[manifest.ID]bool, error) {
	plan, err := r.decide(context.Background(), archive.SurveyOf(all), now)
	if err != nil {
		return nil, err
	}
	wanted := map[manifest.ID]bool{}
	for _, b := range all {
		wanted[b.ID] = true
	}
	for _, id := range plan.Remove {
		delete(wanted, manifest.ID(id))
	}
	return wanted, nil
}

// Apply removes the backups of a folder that are not wanted, unless a restore would need them. p is a
// planner of s.
func (r *Retention) Apply(ctx context.Context, s *store.Store, p *archive.Planner, now time.Time) error {
	v, err := p.Survey(ctx, s)
	if err != nil {
		return err
	}
	plan, err := r.decide(ctx, v, now)
	if err != nil {
		return err
	}
	if r.Worker.Schedules != nil {
		existing := map[string]retention.Promise{}
		for spec, p := range r.Worker.schedules() {
			existing[spec.Schedule] = retention.Promise{Paused: p.Paused}
		}
		if all, err := v.Decide(ctx, existing, now); err == nil { // only advice
			r.hold = &all.Hold
		}
	}
	return removeBackups(ctx, s, plan)
}

// Hold returns the log that the last Apply has found and will never free: that after manual backups, and
// after the last ones of a schedule that is paused or no longer exists.
func (r *Retention) Hold() retention.Hold { return *cmp.Or(r.hold, new(retention.Hold)) }
