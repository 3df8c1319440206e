package archive

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

var (
	// ErrNoCut is wrapped by the refusal of a time that only an exact restore can reach.
	ErrNoCut = errors.New("the log archive has no consistent cut of the table")
	// ErrNoLog is wrapped by a refusal if the folder has no segment of the table.
	ErrNoLog = errors.New("the folder has no log archive of the table")
)

// outside explains that the log does not lead from a plan's base to the time, and names the times
// around it that can be restored.
func (p *Planner) outside(ctx context.Context, q *Query, plan *Plan, gap *GapError) (refusal, err error) {
	asked, base := "latest", plan.Base
	if q.At != Newest {
		asked = q.At.String()
	}
	refusal = fmt.Errorf("%w: %s", ErrOutside, asked)
	if len(plan.Skipped) > 0 {
		refusal = fmt.Errorf("%w: %w", refusal, plan.Skipped[0].err())
	}
	if gap.noLog {
		return fmt.Errorf("%w: %w; --backup %s restores it as it was at %s, and pegasus archive start "+
			"enables point-in-time recovery from now on", refusal, gap, base.ID, base.At()), nil
	}
	refusal = fmt.Errorf("%w: %w; before that, you can restore any time from %s (backup %s) up to %s",
		refusal, gap, base.At(), base.ID, plan.Until)
	if gap.Next == 0 {
		return fmt.Errorf("%w: use --at %s for the last cut, or --exact %[2]s for the writes after it too", refusal, plan.Until), nil
	}
	after, err := First(p.After(ctx, q.At), q.covers)
	if after != nil {
		return fmt.Errorf("%w; the first restorable time after that is %s (backup %s)", refusal, after.At(), after.ID), nil
	}
	if errors.Is(err, manifest.ErrInvalid) {
		err = nil
	}
	return fmt.Errorf("%w, and there is no later backup", refusal), err
}

func (s Skipped) err() error { return fmt.Errorf("backup %s cannot be used: %w", s.ID, s.Why) }

// withoutBase is the plan of a query that no backup can serve. damaged is the error of a manifest.
func (p *Planner) withoutBase(ctx context.Context, q *Query, skipped []Skipped, damaged error) (*Plan, error) {
	plan := &Plan{Skipped: skipped}
	switch {
	case len(skipped) > 0 && q.Backup != "":
		plan.Refusal = skipped[0].err()
	case len(skipped) > 0:
		plan.Refusal = fmt.Errorf("%w; no older usable backup has the table", skipped[0].err())
	case damaged != nil:
		plan.Refusal = damaged
	case q.Backup != "":
		plan.Refusal = fmt.Errorf("%w: backup %s is from after %s, or lacks the table", ErrOutside, q.Backup, q.At)
	}
	if plan.Refusal != nil {
		return plan, nil
	}
	oldest, err := First(p.After(ctx, q.At), q.covers)
	switch {
	case errors.Is(err, manifest.ErrInvalid):
		plan.Refusal = err
	case err != nil:
		return nil, err
	case oldest == nil:
		plan.Refusal = fmt.Errorf("%w: no backup in %s has the table", ErrOutside, p.store)
	default:
		plan.Refusal = fmt.Errorf("%w: %s is before the table's oldest backup, %s, made at %s", ErrOutside, q.At, oldest.ID, oldest.At())
	}
	return plan, nil
}
