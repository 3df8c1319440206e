package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// stallLimit is for how long a backlog is waited for of which nothing is applied.
const stallLimit = 20 * time.Second

// drain returns what the target holds of a lost source once nothing more arrives. With wait a backlog is applied first, however long it is, as long as that
// gets on: toCome tells of one that is left.
func drain(ctx context.Context, a *app.App, f *failoverOf, holds func(context.Context) ([]handover.Origin, error), wait bool) ([]handover.Origin, error) {
	began, k := time.Now(), &f.end.link
	last, moved := backlogMark(k, began), began
	for first := true; ; first = false {
		held, arriving, err := f.settle(ctx, holds)
		if err != nil {
			return nil, err
		}
		if mark := backlogMark(k, began); mark != last {
			last, moved = mark, time.Now()
		}
		if !wait || !hasBacklog(k, began, arriving) || time.Since(moved) >= stallLimit {
			return held, nil
		}
		if first {
			fmt.Fprintf(a.Stderr, "Kafka has more of cluster %s, which is applied first. To go without it: interrupt, and say --now\n", f.from.Name)
		}
	}
}

// settle waits a while for the target to come to rest, and looks at the link anew. arriving: it has not.
func (f *failoverOf) settle(ctx context.Context, holds func(context.Context) ([]handover.Origin, error)) (held []handover.Origin, arriving bool, err error) {
	began := time.Now()
	if err := f.settlePoint(ctx); err != nil {
		return nil, false, err
	}
	between := time.Now()
	if held, err = handover.Settle(ctx, settleLimit, holds); err != nil {
		return nil, false, err
	}
	arriving = between.Sub(began) >= pointLimit || time.Since(between) >= settleLimit
	f.end.link, err = f.end.control.Link(ctx, f.end.link.Name)
	return held, arriving, err
}

// reportsBehind are the reports of the partitions that may lack something of what was written before a moment.
func reportsBehind(k *admin.Link, before time.Time) []admin.LinkReport {
	if k.In == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(k.In.Reports), func(r admin.LinkReport) bool { return r.ReachedMicros >= uint64(before.UnixMicro()) })
}

// backlogMark is a number that changes when something is applied in a partition that is behind a moment.
func backlogMark(k *admin.Link, before time.Time) (mark uint64) {
	for _, r := range reportsBehind(k, before) {
		mark += r.Index + r.ReadIndex + r.Bytes
	}
	return mark
}

// hasBacklog says whether a target has yet to apply what was written before a moment: a source that goes on sending is not waited for. arriving: records have
// come without a rest. What lies behind the last consistent point is no backlog, it is never applied.
func hasBacklog(k *admin.Link, before time.Time, arriving bool) bool {
	if k.GivenUp != "" || k.Paused != "" {
		return false
	}
	if k.In != nil && len(k.In.Reports) == 0 || slices.ContainsFunc(reportsBehind(k, before), unread) {
		return true
	}
	if p := k.Point; p != nil { // a step that is under way is ended in any case
		return (arriving || p.More || !p.To.IsZero()) && later(p.At, p.To).Before(before)
	}
	return slices.ContainsFunc(reportsBehind(k, before), func(r admin.LinkReport) bool {
		switch applier.State(r.State) {
		case applier.TargetBusy: // the trouble is here, and says nothing about Kafka
			return true
		case applier.Running:
			return arriving || r.QueuedBytes > 0
		}
		return r.QueuedBytes > 0 // what was read is stored, also when Kafka is lost
	})
}

// unread reports whether a partition has yet to find out what Kafka holds, as after a restart.
func unread(r admin.LinkReport) bool {
	switch applier.State(r.State) {
	case admin.LinkUnreported, applier.Starting, applier.TargetUnreachable:
		return true
	case applier.Running, applier.Silent:
		return r.Unread
	}
	return false
}

// toCome says what the target could still get of what a lost source wrote before a moment, and how; "" = nothing is known of.
func (f *failoverOf) toCome(ctx context.Context, before time.Time) (string, error) {
	switch k := &f.end.link; {
	case k.GivenUp != "":
		return "", nil
	case k.Paused != "":
		return fmt.Sprintf("link %s is paused here, and Kafka may have more of %s: pegasus link resume %s applies it", k.Name, f.from.Name, k.Name), nil
	case hasBacklog(k, before, false) && k.Point != nil:
		return fmt.Sprintf("the table is not at the last consistent point of %s yet: pegasus link status %s says what it waits for (if Kafka is lost as well, "+
			"apply the link here with mode: fresh)", f.from.Name, k.Name), nil
	case hasBacklog(k, before, false):
		return fmt.Sprintf("what Kafka has of %s is still being applied: pegasus link status %s says whether it gets on", f.from.Name, k.Name), nil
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
func endLoads(ctx context.Context, a *app.App, f *failoverOf) error {
	loads, err := f.loads(ctx)
	if err != nil {
		return err
	}
	for _, j := range loads {
		var refused *admin.RefusedError // it was decided, or has ended
		if err := f.end.control.CancelJob(ctx, j.ID, "cluster "+f.from.Name+" was given up"); err != nil && !errors.As(err, &refused) {
			return err
		}
		if _, err := a.FollowJob(ctx, f.end.control, j.ID); err != nil {
			return err
		}
	}
	return nil
}
