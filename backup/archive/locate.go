package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// The functions of this file ask a new Planner one question.

// Locate returns the base and the moment of the plan that restores a table to a time. in picks the
// table out of a backup, nil if it has none. The moment is nil for that of the backup itself.
func Locate(ctx context.Context, s *store.Store, in func(*manifest.Manifest) *manifest.Table, at hlc.Timestamp, exact bool) (*manifest.Manifest, *Moment, error) {
	plan, err := planFor(ctx, s, in, Query{At: at, Exact: exact})
	if err != nil {
		return nil, nil, err
	} else if plan.Refusal != nil {
		return nil, nil, plan.Refusal
	}
	m, err := s.Manifest(ctx, plan.Base.ID)
	return m, plan.Moment, err
}

// Latest returns the time to give Locate for the newest state of a table: the end of its log archive.
// If the log after the newest backup is missing or has a gap, it returns a time for which Locate
// explains that, so that an older state is never taken for the latest.
//
// Deprecated: Use Planner.Plan with the time Newest.
func Latest(ctx context.Context, s *store.Store, in func(*manifest.Manifest) *manifest.Table) (hlc.Timestamp, error) {
	plan, err := planFor(ctx, s, in, Query{At: Newest, Exact: true})
	switch {
	case err != nil:
		return 0, err
	case plan.Refusal != nil:
		return max(hlc.Of(time.Now()), plan.Until+1), nil
	}
	return plan.Until, nil
}

// HasBase reports whether the folder has a backup of a table, made after since, from which the log leads
// to until without a gap. A backup made after until needs no log.
//
// Deprecated: Use Planner.Plan.
func HasBase(ctx context.Context, s *store.Store, table int32, since, until time.Time) (bool, error) {
	p, err := NewPlanner(ctx, s)
	if err != nil {
		return false, err
	}
	plan, err := p.Plan(ctx, Query{Table: table, At: Newest, Exact: true})
	if err != nil || plan.Base == nil {
		return false, err
	}
	return !plan.Base.ID.Time().Before(since) && plan.Until >= hlc.Of(until), nil
}

// planFor plans for the table that in picks from the newest backup up to the query's time, or else
// from the oldest after it.
func planFor(ctx context.Context, s *store.Store, in func(*manifest.Manifest) *manifest.Table, q Query) (*Plan, error) {
	p, err := NewPlanner(ctx, s)
	if err != nil {
		return nil, err
	}
	ids := slices.Clone(p.ids)
	slices.Reverse(ids[:p.firstAfter(q.At)])
	for _, id := range ids {
		m, err := s.Manifest(ctx, id)
		if errors.Is(err, manifest.ErrInvalid) || errors.Is(err, store.ErrNoBackup) {
			continue
		} else if err != nil {
			return nil, err
		}
		if t := in(m); t != nil {
			q.Table, q.Incarnation = t.ID, incarnationIn(m, t)
			break
		}
	}
	return p.Plan(ctx, q)
}
