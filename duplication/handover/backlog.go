package handover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// stallLimit is how long a failover waits for a backlog that makes no progress.
	stallLimit = 20 * time.Second
	// settleLimit bounds one wait for a source that keeps sending.
	settleLimit = 6 * time.Second
	// With mode: consistent, the table is at the newest point in Kafka if nothing has changed for
	// pointSettled: nodes and the control plane exchange state once a second. pointLimit bounds one wait.
	pointSettled = 4 * time.Second
	pointLimit   = 20 * time.Second
)

// drain returns what the target holds of the source once nothing more arrives. Unless Spec.Now is
// set it waits for a backlog of any length, as long as that makes progress.
func (f *failover) drain(ctx context.Context, holds func(context.Context) ([]Origin, error)) ([]Origin, error) {
	began, k := f.now(), &f.target.Link
	last, moved := backlogMark(k, began), began
	for {
		pointsArrive, err := f.settlePoint(ctx)
		if err != nil {
			return nil, err
		}
		settling := f.now()
		held, err := f.settle(ctx, settleLimit, holds)
		if err != nil {
			return nil, err
		}
		arriving := pointsArrive || f.since(settling) >= settleLimit
		if err := f.target.reload(ctx); err != nil {
			return nil, err
		}
		if mark := backlogMark(k, began); mark != last {
			last, moved = mark, f.now()
		}
		if f.Now || !hasBacklog(k, began, arriving) || f.since(moved) >= stallLimit {
			return held, nil
		}
		f.Journal.Progress(0, 0, "", "Kafka has more writes of cluster "+f.source.Name+", which are applied first. To fail over without them, interrupt and add --now")
	}
}

// settlePoint waits until a table with mode: consistent is at the last point in Kafka, and reports
// whether points were still arriving at pointLimit.
func (f *failover) settlePoint(ctx context.Context) (arriving bool, err error) {
	began, changed, last := f.now(), f.now(), f.target.Link.Point
	if last == nil {
		return false, nil
	}
	err = f.until(ctx, controlPoll, func() (bool, error) {
		err := f.target.reload(ctx)
		p := f.target.Link.Point
		if err != nil || p == nil {
			return true, err
		}
		if p.At != last.At || p.To != last.To || p.More {
			last, changed = p, f.now()
		}
		arriving = f.since(began) >= pointLimit
		return arriving || last.To.IsZero() && f.since(changed) >= pointSettled, nil
	})
	return arriving, err
}

// newest returns the point that a table is at, or on its way to.
func newest(p *admin.Point) time.Time {
	if p.To.After(p.At) {
		return p.To
	}
	return p.At
}

// lagging returns the reports of the partitions that may lack writes made before a time.
func lagging(k *admin.Link, before time.Time) []admin.LinkReport {
	if k.In == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(k.In.Reports), func(r admin.LinkReport) bool {
		return r.ReachedMicros >= uint64(before.UnixMicro())
	})
}

// backlogMark returns a number that changes whenever a lagging partition applies something.
func backlogMark(k *admin.Link, before time.Time) (mark uint64) {
	for _, r := range lagging(k, before) {
		mark += r.Index + r.ReadIndex + r.Bytes
	}
	return mark
}

// hasBacklog reports whether the target has yet to apply writes made before a time. Later writes of
// a source that keeps sending do not count, nor do records after the last consistent point, which
// are never applied. arriving says that records came without a pause.
func hasBacklog(k *admin.Link, before time.Time, arriving bool) bool {
	if k.GivenUp != "" || k.Paused != "" {
		return false
	}
	if k.In != nil && len(k.In.Reports) == 0 || slices.ContainsFunc(lagging(k, before), unread) {
		return true
	}
	if p := k.Point; p != nil { // a step to the next point is finished in any case
		return (arriving || p.More || !p.To.IsZero()) && newest(p).Before(before)
	}
	return slices.ContainsFunc(lagging(k, before), func(r admin.LinkReport) bool {
		switch applier.State(r.State) {
		case applier.TargetBusy: // the fault is here, and says nothing about Kafka
			return true
		case applier.Running:
			return arriving || r.QueuedBytes > 0
		}
		return r.QueuedBytes > 0 // records that were read are applied even if Kafka is lost
	})
}

// unread reports whether a partition has yet to find out what Kafka holds, as after a restart.
func unread(r admin.LinkReport) bool {
	switch applier.State(r.State) {
	case admin.LinkUnreported, applier.Starting, applier.TargetUnreachable:
		return true
	case applier.Running, applier.Silent, applier.Splitting:
		return r.Unread
	}
	return false
}

// backlog describes the writes made before a time that the target could still apply, and how;
// "" = none are known.
func (f *failover) backlog(ctx context.Context, before time.Time) (string, error) {
	switch k := &f.target.Link; {
	case k.GivenUp != "":
		return "", nil
	case k.Paused != "":
		return fmt.Sprintf("link %s is paused here, and Kafka may have more writes of %s: pegasus link resume %s applies them", k.Name, f.source.Name, k.Name), nil
	case hasBacklog(k, before, false) && k.Point != nil:
		return fmt.Sprintf("the table has not reached the last consistent point of %s: see pegasus link status %s (if Kafka is lost too, "+
			"apply the link here with mode: fresh)", f.source.Name, k.Name), nil
	case hasBacklog(k, before, false):
		return fmt.Sprintf("Kafka has writes of %s that are not applied yet: see pegasus link status %s", f.source.Name, k.Name), nil
	}
	loads, err := f.loads(ctx)
	if err != nil || len(loads) == 0 {
		return "", err
	}
	return fmt.Sprintf("a bulk load of %s is not ingested yet: see pegasus job watch %s", f.source.Name, loads[0].ID), nil
}

// loads returns the jobs that are ingesting bulk loads of the source.
func (f *failover) loads(ctx context.Context) ([]admin.Job, error) {
	jobs, err := f.target.control.Jobs(ctx)
	return slices.DeleteFunc(jobs, func(j admin.Job) bool { return j.Ended() || f.LoadLink(j.Kind, j.Spec) != f.Link }), err
}
