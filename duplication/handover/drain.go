package handover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// To drain means here that a failover's target applies the backlog in Kafka, unlike the drain of a
// switchover, in which the source refuses writes. heads are the headers of the target's partitions.
// A backlog's Unknown says why Kafka could not be read, and Uncounted how many records were not
// read.

// A failover decides by positions (handover.T5). Its own clock only measures how long it has waited.
const (
	// stallLimit is how long a failover waits for a backlog that makes no progress.
	stallLimit = 20 * time.Second
	// unknownLimit is how long it tries to read the topic: enough for Kafka to elect a leader.
	unknownLimit = 10 * time.Second
	// measureEvery bounds the time between two measurements, which may not have found the last records.
	measureEvery = 2 * time.Minute
	// settleLimit bounds the wait of a failover that does not drain, for records that are on their way.
	settleLimit = 6 * time.Second
	// The control plane knows the point of a table with mode: consistent once nothing has changed for
	// pointSettled: it exchanges state with the nodes once a second. pointLimit bounds that wait.
	pointSettled = 4 * time.Second
	pointLimit   = 20 * time.Second
)

// drain waits until the target has applied what Kafka had at the first measurement, or has stopped
// making progress. A backlog of any length is waited for, also at the pace of a quota.
func (f *failover) drain(ctx context.Context) error {
	lastProgress := progress{at: f.now()}
	for {
		heads, err := f.reloadHeads(ctx)
		if err != nil {
			return err
		}
		limits := probeLimits
		if f.automatic() {
			limits.timeout = automaticReadTimeout
		}
		backlog, err := f.measureWithSlowestLink(ctx, heads, limits)
		if errors.Is(err, errors.ErrUnsupported) { // the target's nodes are of an older release
			return f.drainByReports(ctx)
		} else if err != nil {
			return err
		}
		stallTimeout, status := stallLimit, "Kafka has more writes of cluster "+f.source.Name+", which are applied first"
		if backlog.Unknown != "" {
			stallTimeout, status = unknownLimit, "cannot count the writes of cluster "+f.source.Name+" in Kafka: "+backlog.Unknown
		}
		shortcut := "interrupt and add --now"
		if f.automatic() {
			stallTimeout, shortcut = automaticStallLimit, "run pegasus site failover --now"
		}
		if !f.mayStillApply(backlog) {
			if backlog.Uncounted == 0 { // the count is exact, so the report can reuse it
				f.finalBacklog = backlog
			}
			return nil
		}
		f.Journal.Progress(0, 0, "", status+". To fail over without them, "+shortcut)
		if err := f.awaitProgress(ctx, backlog, &lastProgress, stallTimeout); errors.Is(err, errAwaitsClock) {
			return nil // a dry run may not accept the backlog's timestamps, so it cannot drain further
		} else if err != nil || f.since(lastProgress.at) >= stallTimeout {
			// The drain has failed or stalled. A stall is no error: the caller judges what is left.
			if f.automatic() && backlog.Unknown != "" { // the report need not wait for Kafka again
				f.finalBacklog = backlog
			}
			return err
		}
	}
}

// mayStillApply reports whether the target may still apply a part of a backlog. A target with mode: consistent applies
// records only up to a consistent point, and only if the other links of its group can reach the same cut. An unknown
// backlog is not Empty, so it counts as applicable.
func (f *failover) mayStillApply(b *KafkaBacklog) bool {
	if point := f.target.Link.Point; point != nil && b.Unknown == "" { // only a consistent link has a Point
		return !b.Empty() && b.mayHaveUnreachedPoint(point.To) && !f.slowestLink.blocksAllCuts(point, b)
	}
	return !b.Empty()
}

// reloadHeads reloads the link, and returns the headers of the target's partitions. It fails if the target's initial
// sync has not finished.
func (f *failover) reloadHeads(ctx context.Context) ([]export.Header, error) {
	if err := f.target.reload(ctx); err != nil {
		return nil, err
	}
	heads, err := f.target.Heads(ctx, false) // current headers; only the nodes' descriptor of the table is not refreshed
	if err == nil {
		_, err = f.lostTable.Held(heads) // only for that check
	}
	return heads, err
}

// progress is a counter that changes while the target applies records, and the time of its last change.
type progress struct {
	counter uint64
	at      time.Time
}

// awaitProgress polls the target while it applies backlog b, and updates last whenever it advances. Measurements use up
// Kafka quota, so it returns only once the next one is useful: the target has reached the last records of b, has paused
// or stalled, or has been polled for measureEvery.
func (f *failover) awaitProgress(ctx context.Context, b *KafkaBacklog, last *progress, stallTimeout time.Duration) error {
	began := f.now()
	return f.poll(ctx, controlPoll, func() (bool, error) {
		heads, err := f.reloadHeads(ctx)
		if err == nil {
			err = f.acceptBacklogClock(ctx, b)
		}
		if err != nil {
			return false, err
		}
		link := &f.target.Link
		counter, reachedEnd := progressOnBacklog(b, f.lostTable.appliedPositions(heads), link)
		slowestCounter, slowestThrottled := f.slowestLink.progress(ctx)
		counter += slowestCounter
		// Waiting for a Kafka quota is no stall, provided that known records are still to arrive.
		waitsForQuota := (slowestThrottled || delayedByQuota(link)) && b.Unknown == "" && !reachedEnd
		if counter != last.counter || waitsForQuota {
			last.counter, last.at = counter, f.now()
		}
		idle, polled := f.since(last.at), f.since(began)
		finished := reachedEnd && polled >= controlPoll // not at the first poll, or the caller would measure without pause
		paused := min(idle, polled) >= quietPeriod
		return finished || paused || idle >= stallTimeout || polled >= measureEvery, nil
	})
}

// progressOnBacklog returns a number that changes while the target works on a backlog, and whether the last record of
// each partition has arrived. Later records of a source that keeps sending do not count.
func progressOnBacklog(b *KafkaBacklog, applied appliedPositions, link *admin.Link) (counter uint64, reachedEnd bool) {
	reachedEnd = b.Unknown == ""
	for _, p := range b.Partitions {
		if p.Empty() {
			continue
		}
		if p.Last == (stream.Position{}) { // the last record is unknown, so it is never reached, and all progress counts
			p.Last = stream.Position{Generation: math.MaxUint32, Index: math.MaxUint64}
		}
		positions := slices.Collect(maps.Values(applied[p.Partition]))
		// One target partition is enough: those that get no row of the last record do not advance to it.
		reachedEnd = reachedEnd && slices.ContainsFunc(positions, func(at stream.Position) bool { return at.Compare(p.Last) >= 0 })
		for _, at := range positions {
			counter += min(at.Index, p.Last.Index)
		}
		for _, r := range applierReports(link) {
			if r.Partition == p.Partition { // reading ahead and scanning for cuts are progress too
				counter += min(r.ReadIndex, p.Last.Index) + min(r.ScannedIndex, p.Last.Index)
			}
		}
	}
	return counter, reachedEnd
}

// applierReports returns the status of the applier of each source partition, at a link's target.
func applierReports(k *admin.Link) []admin.LinkReport {
	if k.In == nil {
		return nil
	}
	return k.In.Reports
}

// sourceLostHistory reports whether a sync (LinkDiverged) or an applier (Regression) has found that the source no
// longer has the history that the target has applied.
func sourceLostHistory(k *admin.Link) bool {
	return slices.ContainsFunc(applierReports(k), func(r admin.LinkReport) bool {
		return r.State == metaapi.LinkDiverged || applier.State(r.State) == applier.Regression
	})
}

// delayedByQuota reports whether a Kafka quota holds up a partition that has more to read. One throttle
// time can be longer than stallLimit.
func delayedByQuota(k *admin.Link) bool {
	return slices.ContainsFunc(applierReports(k), func(r admin.LinkReport) bool { return r.Throttled && r.Unread })
}

// drainByReports is drain for nodes that cannot measure. It waits until the applier of each partition
// has once been at the end of the topic with nothing queued.
func (f *failover) drainByReports(ctx context.Context) error {
	f.caughtUp = map[int32]bool{}
	if err := f.awaitRecordsInFlight(ctx); err != nil { // reports are up to a second old
		return err
	}
	lastProgress := progress{at: f.now()}
	return f.poll(ctx, controlPoll, func() (bool, error) {
		if err := f.target.reload(ctx); err != nil {
			return false, err
		}
		link, counter := &f.target.Link, uint64(0)
		for _, r := range applierReports(link) {
			// Once is enough, or a source that still publishes could prolong the failover.
			f.caughtUp[r.Partition] = f.caughtUp[r.Partition] || applierIsAtEnd(link, r)
			if !f.caughtUp[r.Partition] {
				counter += r.Index + r.ReadIndex + r.ScannedIndex + r.Bytes
			}
		}
		if counter != lastProgress.counter || delayedByQuota(link) {
			lastProgress.counter, lastProgress.at = counter, f.now()
		}
		return !f.anyApplierBehind() || f.since(lastProgress.at) >= stallLimit, nil
	})
}

// applierIsAtEnd reports whether an applier is healthy, has read to the end of its topic, and has applied all that it
// will. Silent is healthy: it only means that no record has arrived for a while.
func applierIsAtEnd(k *admin.Link, r admin.LinkReport) bool {
	if state := applier.State(r.State); state != applier.Running && state != applier.Silent || r.Unread {
		return false
	}
	if p := k.Point; p != nil { // mode: consistent, in which the records after the last cut stay queued
		return p.To.IsZero() && !p.More // no cut is being applied, and no later one is available
	}
	return r.QueuedBytes == 0
}

// anyApplierBehind reports whether an applier has not been at the end of its topic in this failover.
func (f *failover) anyApplierBehind() bool {
	k := &f.target.Link
	noReportsYet := k.In != nil && len(k.In.Reports) == 0
	return noReportsYet || slices.ContainsFunc(applierReports(k), func(r admin.LinkReport) bool { return !f.caughtUp[r.Partition] && !applierIsAtEnd(k, r) })
}

// awaitRecordsInFlight gives records that are on their way a few seconds to arrive.
func (f *failover) awaitRecordsInFlight(ctx context.Context) error {
	if err := f.awaitStablePoint(ctx); err != nil {
		return err
	}
	_, err := f.settle(ctx, settleLimit, func(ctx context.Context) ([]Origin, error) {
		heads, err := f.target.Heads(ctx, false)
		if err != nil {
			return nil, err
		}
		return f.lostTable.Held(heads)
	})
	return err
}

// awaitStablePoint waits until a table with mode: consistent has stayed at one point for pointSettled, but at most for
// pointLimit. A point's At is the last cut reached, To the cut being applied, and More says that a later cut is
// available.
func (f *failover) awaitStablePoint(ctx context.Context) error {
	began := f.now()
	changed := f.now()
	last := f.target.Link.Point
	if last == nil { // the link is not consistent
		return nil
	}
	return f.poll(ctx, controlPoll, func() (bool, error) {
		err := f.target.reload(ctx)
		point := f.target.Link.Point
		if err != nil || point == nil {
			return true, err
		}
		if point.At != last.At || point.To != last.To || point.More {
			last, changed = point, f.now()
		}
		idle := last.To.IsZero() || f.target.Link.Paused != "" // a paused link applies the rest of its cut after the fence
		return f.since(began) >= pointLimit || idle && f.since(changed) >= pointSettled, nil
	})
}

// newestPoint returns the point that a table is at, or on its way to.
func newestPoint(p *admin.Point) time.Time {
	if p.To.After(p.At) {
		return p.To
	}
	return p.At
}

// describeUnapplied tells the operator which writes of the source the target could still apply, and how; "" if there
// are none. applicable is the result of mayStillApply. The link's Point is nil unless it has mode: consistent.
func (f *failover) describeUnapplied(ctx context.Context, b *KafkaBacklog, applicable bool) (string, error) {
	switch k := &f.target.Link; {
	case k.Paused != "" && k.Point != nil && b.Loads > 0:
		return fmt.Sprintf("link %s is paused here, and Kafka has a bulk load of %s: pegasus link resume %s applies the writes before it, "+
			"but gives up the consistent point, which only --now keeps", k.Name, f.source.Name, k.Name), nil
	case k.Paused != "" && b.Forked():
		return fmt.Sprintf("link %s is paused here, and %s seems to have been rolled back: pegasus link resume %s applies only its writes "+
			"from before that", k.Name, f.source.Name, k.Name), nil
	case k.Paused != "":
		return fmt.Sprintf("link %s is paused here, and Kafka may have more writes of %s: pegasus link resume %s applies them", k.Name, f.source.Name, k.Name), nil
	case applicable && b.Unknown != "":
		return fmt.Sprintf("it is unknown how many writes of %s are in Kafka and not applied (%s): see pegasus link status %s", f.source.Name, b.Unknown, k.Name), nil
	case applicable && k.Point != nil:
		return fmt.Sprintf("the table has not reached the last consistent point of %s: see pegasus link status %s", f.source.Name, k.Name), nil
	case applicable:
		return fmt.Sprintf("Kafka has writes of %s that are not applied yet (%s): see pegasus link status %s", f.source.Name, b, k.Name), nil
	case k.Point != nil && newestPoint(k.Point).IsZero() && b.Unknown == "" && !b.Empty():
		return fmt.Sprintf("the table is at no consistent point, and Kafka has writes of %s (%s) that lead to none: "+
			"to keep them, apply link %s here with mode: fresh", f.source.Name, b, k.Name), nil
	}
	loads, err := f.unfinishedLoads(ctx)
	if err != nil || len(loads) == 0 {
		return "", err
	}
	return fmt.Sprintf("a bulk load of %s is not ingested yet: see pegasus job watch %s", f.source.Name, loads[0].ID), nil
}

// unfinishedLoads returns the jobs that ingest bulk loads of the source and have not ended. Their
// Phase is "running" or "cancelling".
func (f *failover) unfinishedLoads(ctx context.Context) ([]admin.Job, error) {
	jobs, err := f.target.control.Jobs(ctx)
	return slices.DeleteFunc(jobs, func(j admin.Job) bool { return j.Ended() || f.LoadLink(j.Kind, j.Spec) != f.Link }), err
}
