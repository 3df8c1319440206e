package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/cmd/internal/admin"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/handover"
)

// drain returns what the target holds of a lost source once nothing more arrives. With wait a backlog is applied first, however long it is.
func (a *app) drain(ctx context.Context, f *failoverOf, wait bool) ([]handover.Origin, error) {
	began := time.Now()
	for first := true; ; first = false {
		round := time.Now()
		held, err := handover.Settle(ctx, settleLimit, f.held)
		if err != nil {
			return nil, err
		}
		arriving := time.Since(round) >= settleLimit
		if f.end.link, err = f.end.control.Link(ctx, f.end.link.Name); err != nil {
			return nil, err
		}
		if !wait || !hasBacklog(&f.end.link, began, arriving) {
			return held, nil
		}
		if first {
			fmt.Fprintf(a.stderr, "Kafka has more of cluster %s, which is applied first. To go without it: interrupt, and say --now\n", f.from.Name)
		}
	}
}

// hasBacklog says whether a target is applying what was written before a moment: a source that goes on sending is not waited for. arriving: records have
// come without a rest. What lies behind the last consistent point is no backlog, it is never applied.
func hasBacklog(k *admin.Link, before time.Time, arriving bool) bool {
	if k.In == nil || k.Point != nil || k.GivenUp != "" {
		return false
	}
	return slices.ContainsFunc(k.In.Reports, func(r admin.LinkReport) bool {
		getsOn := r.State == admin.LinkRunning || r.State == string(applier.TargetBusy)
		return getsOn && (arriving || r.QueuedBytes > 0) && r.ReachedMicros < uint64(before.UnixMicro())
	})
}

// toCome says what the target could still get of what a lost source wrote before a moment, and how; "" = nothing is known of.
func (f *failoverOf) toCome(ctx context.Context, before time.Time) (string, error) {
	switch k := &f.end.link; {
	case k.GivenUp != "":
		return "", nil
	case k.Paused != "":
		return fmt.Sprintf("link %s is paused here, and Kafka may have more of %s: pegasus link resume %s applies it", k.Name, f.from.Name, k.Name), nil
	case hasBacklog(k, before, false):
		return fmt.Sprintf("what Kafka has of %s is still being applied", f.from.Name), nil
	}
	loads, err := f.loads(ctx)
	if err != nil || len(loads) == 0 {
		return "", err
	}
	return fmt.Sprintf("a bulk load of %s is not in the table yet: pegasus job watch %s says whether it gets on", f.from.Name, loads[0].ID), nil
}

// loads are the jobs that are taking in bulk loads of the lost source.
func (f *failoverOf) loads(ctx context.Context) ([]admin.Job, error) {
	jobs, err := f.end.control.Jobs(ctx)
	return slices.DeleteFunc(jobs, func(j admin.Job) bool {
		var spec intake.Spec
		return j.Ended() || j.Kind != intake.FollowKind || json.Unmarshal(j.Spec, &spec) != nil || spec.Follow == nil || spec.Follow.Link != f.end.link.Name
	}), err
}

// endLoads sees to it that no load of the lost source changes rows later, as it would once that is back.
func (a *app) endLoads(ctx context.Context, f *failoverOf) error {
	loads, err := f.loads(ctx)
	if err != nil {
		return err
	}
	for _, j := range loads {
		var refused *admin.RefusedError // it was decided, or has ended
		if err := f.end.control.CancelJob(ctx, j.ID, "cluster "+f.from.Name+" was given up"); err != nil && !errors.As(err, &refused) {
			return err
		}
		if _, err := a.followJob(ctx, f.end.control, j.ID); err != nil {
			return err
		}
	}
	return nil
}
