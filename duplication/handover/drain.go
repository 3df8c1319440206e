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
	w := progress{at: f.now()}
	for {
		heads, err := f.reloadHeads(ctx)
		if err != nil {
			return err
		}
		effort := probing
		if f.automatic() {
			effort.within = automaticWithin
		}
		backlog, err := f.measureWithSibling(ctx, heads, effort)
		if errors.Is(err, errors.ErrUnsupported) {
			return f.drainByReports(ctx)
		} else if err != nil {
			return err
		}
		limit, why := stallLimit, "Kafka has more writes of cluster "+f.source.Name+", which are applied first"
		if backlog.Unknown != "" {
			limit, why = unknownLimit, "cannot count the writes of cluster "+f.source.Name+" in Kafka: "+backlog.Unknown
		}
		shortcut := "interrupt and add --now"
		if f.automatic() {
			limit, shortcut = automaticStall, "run pegasus site failover --now"
		}
		if !f.mayStillApply(backlog) {
			if backlog.Uncounted == 0 {
				f.finalBacklog = backlog
			}
			return nil
		}
		f.Journal.Progress(0, 0, "", why+". To fail over without them, "+shortcut)
		if err := f.awaitProgress(ctx, backlog, &w, limit); errors.Is(err, errAwaitsClock) {
			return nil
		} else if err != nil || f.since(w.at) >= limit {
			if f.automatic() && backlog.Unknown != "" { // its report need not try again
				f.finalBacklog = backlog
			}
			return err
		}
	}
}

// mayStillApply reports whether the target may still apply a part of a backlog. Records after the last
// consistent point are never applied.
func (f *failover) mayStillApply(b *KafkaBacklog) bool {
	if p := f.target.Link.Point; p != nil && b.Unknown == "" {
		return !b.Empty() && b.hasPoint(p.To) && !f.sibling.blocksAllCuts(p, b)
	}
	return !b.Empty()
}

// reloadHeads reloads the link, and returns the headers of the target's partitions.
func (f *failover) reloadHeads(ctx context.Context) ([]export.Header, error) {
	if err := f.target.reload(ctx); err != nil {
		return nil, err
	}
	heads, err := f.target.Heads(ctx, false)
	if err == nil {
		_, err = f.lostTable.Held(heads)
	}
	return heads, err
}

// progress is a counter that changes while the target applies records, and the time of its last change.
type progress struct {
	counter uint64
	at      time.Time
}

// awaitProgress polls the target while it applies a backlog, and updates w whenever it advances. It returns once
// another measurement is worth its share of a Kafka quota: when the target has reached the last records, or has paused.
func (f *failover) awaitProgress(ctx context.Context, b *KafkaBacklog, w *progress, limit time.Duration) error {
	began := f.now()
	return f.poll(ctx, controlPoll, func() (bool, error) {
		heads, err := f.reloadHeads(ctx)
		if err == nil {
			err = f.acceptBacklogClock(ctx, b)
		}
		if err != nil {
			return false, err
		}
		k := &f.target.Link
		counter, reached := progressOn(b, f.lostTable.appliedPositions(heads), k)
		others, delayed := f.sibling.progress(ctx)
		counter += others
		if counter != w.counter || (delayed || throttled(k)) && b.Unknown == "" && !reached {
			w.counter, w.at = counter, f.now()
		}
		quiet, followed := f.since(w.at), f.since(began)
		return reached && followed >= controlPoll || min(quiet, followed) >= quietPeriod || quiet >= limit || followed >= measureEvery, nil
	})
}

// progressOn returns a number that changes while the target works on a backlog, and whether the last record of each
// partition has arrived. Later records of a source that keeps sending do not count.
func progressOn(b *KafkaBacklog, held appliedPositions, k *admin.Link) (counter uint64, reached bool) {
	reached = b.Unknown == ""
	for _, p := range b.Partitions {
		if p.Empty() {
			continue
		}
		if p.Last == (stream.Position{}) {
			p.Last = stream.Position{Generation: math.MaxUint32, Index: math.MaxUint64}
		}
		at := slices.Collect(maps.Values(held[p.Partition]))
		reached = reached && slices.ContainsFunc(at, func(at stream.Position) bool { return at.Compare(p.Last) >= 0 })
		for _, at := range at {
			counter += min(at.Index, p.Last.Index)
		}
		for _, r := range reports(k) {
			if r.Partition == p.Partition {
				counter += min(r.ReadIndex, p.Last.Index) + min(r.ScannedIndex, p.Last.Index)
			}
		}
	}
	return counter, reached
}

// reports returns the statuses of the partitions that a link's target receives.
func reports(k *admin.Link) []admin.LinkReport {
	if k.In == nil {
		return nil
	}
	return k.In.Reports
}

// forked reports whether the topic has another history of the source than the target.
func forked(k *admin.Link) bool {
	return slices.ContainsFunc(reports(k), func(r admin.LinkReport) bool {
		return r.State == metaapi.LinkDiverged || applier.State(r.State) == applier.Regression
	})
}

// throttled reports whether a Kafka quota holds up a partition that has more to read. One throttle
// time can be longer than stallLimit.
func throttled(k *admin.Link) bool {
	return slices.ContainsFunc(reports(k), func(r admin.LinkReport) bool { return r.Throttled && r.Unread })
}

// drainByReports is drain for nodes that cannot measure. It waits until the applier of each partition
// has once been at the end of the topic with nothing queued.
func (f *failover) drainByReports(ctx context.Context) error {
	f.caughtUp = map[int32]bool{}
	if err := f.settleAll(ctx); err != nil { // reports are up to a second old
		return err
	}
	w := progress{at: f.now()}
	return f.poll(ctx, controlPoll, func() (bool, error) {
		if err := f.target.reload(ctx); err != nil {
			return false, err
		}
		k, counter := &f.target.Link, uint64(0)
		for _, r := range reports(k) {
			if f.caughtUp[r.Partition] = f.caughtUp[r.Partition] || atEnd(k, r); !f.caughtUp[r.Partition] {
				counter += r.Index + r.ReadIndex + r.ScannedIndex + r.Bytes
			}
		}
		if counter != w.counter || throttled(k) {
			w.counter, w.at = counter, f.now()
		}
		return !f.reportsBacklog() || f.since(w.at) >= stallLimit, nil
	})
}

// atEnd reports whether an applier has seen the end of its topic, and has applied all that it will.
func atEnd(k *admin.Link, r admin.LinkReport) bool {
	if state := applier.State(r.State); state != applier.Running && state != applier.Silent || r.Unread {
		return false
	}
	if p := k.Point; p != nil {
		return p.To.IsZero() && !p.More
	}
	return r.QueuedBytes == 0
}

// reportsBacklog reports whether an applier has not been at the end of its topic in this failover.
func (f *failover) reportsBacklog() bool {
	k := &f.target.Link
	return k.In != nil && len(k.In.Reports) == 0 ||
		slices.ContainsFunc(reports(k), func(r admin.LinkReport) bool { return !f.caughtUp[r.Partition] && !atEnd(k, r) })
}

// settleAll gives records that are on their way a few seconds to arrive.
func (f *failover) settleAll(ctx context.Context) error {
	if err := f.settlePoint(ctx); err != nil {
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

// settlePoint waits until a table with mode: consistent has stayed at one point for a while.
func (f *failover) settlePoint(ctx context.Context) error {
	began := f.now()
	changed := f.now()
	last := f.target.Link.Point
	if last == nil {
		return nil
	}
	return f.poll(ctx, controlPoll, func() (bool, error) {
		err := f.target.reload(ctx)
		p := f.target.Link.Point
		if err != nil || p == nil {
			return true, err
		}
		if p.At != last.At || p.To != last.To || p.More {
			last, changed = p, f.now()
		}
		resting := last.To.IsZero() || f.target.Link.Paused != "" // that step continues after the fence
		return f.since(began) >= pointLimit || resting && f.since(changed) >= pointSettled, nil
	})
}

// newestPoint returns the point that a table is at, or on its way to.
func newestPoint(p *admin.Point) time.Time {
	if p.To.After(p.At) {
		return p.To
	}
	return p.At
}

// describeUnapplied describes the source's writes that the target could still apply, and how; "" if there are none.
// pending is the result of mayStillApply.
func (f *failover) describeUnapplied(ctx context.Context, b *KafkaBacklog, pending bool) (string, error) {
	switch k := &f.target.Link; {
	case k.Paused != "" && k.Point != nil && b.Loads > 0:
		return fmt.Sprintf("link %s is paused here, and Kafka has a bulk load of %s: pegasus link resume %s applies the writes before it, "+
			"but gives up the consistent point, which only --now keeps", k.Name, f.source.Name, k.Name), nil
	case k.Paused != "" && b.Forked():
		return fmt.Sprintf("link %s is paused here, and %s seems to have been rolled back: pegasus link resume %s applies only its writes "+
			"from before that", k.Name, f.source.Name, k.Name), nil
	case k.Paused != "":
		return fmt.Sprintf("link %s is paused here, and Kafka may have more writes of %s: pegasus link resume %s applies them", k.Name, f.source.Name, k.Name), nil
	case pending && b.Unknown != "":
		return fmt.Sprintf("it is unknown how many writes of %s are in Kafka and not applied (%s): see pegasus link status %s", f.source.Name, b.Unknown, k.Name), nil
	case pending && k.Point != nil:
		return fmt.Sprintf("the table has not reached the last consistent point of %s: see pegasus link status %s", f.source.Name, k.Name), nil
	case pending:
		return fmt.Sprintf("Kafka has writes of %s that are not applied yet (%s): see pegasus link status %s", f.source.Name, b, k.Name), nil
	case k.Point != nil && newestPoint(k.Point).IsZero() && b.Unknown == "" && !b.Empty():
		return fmt.Sprintf("the table is at no consistent point, and Kafka has writes of %s (%s) that lead to none: "+
			"to keep them, apply link %s here with mode: fresh", f.source.Name, b, k.Name), nil
	}
	loads, err := f.runningLoads(ctx)
	if err != nil || len(loads) == 0 {
		return "", err
	}
	return fmt.Sprintf("a bulk load of %s is not ingested yet: see pegasus job watch %s", f.source.Name, loads[0].ID), nil
}

// runningLoads returns the jobs that are ingesting bulk loads of the source.
func (f *failover) runningLoads(ctx context.Context) ([]admin.Job, error) {
	jobs, err := f.target.control.Jobs(ctx)
	return slices.DeleteFunc(jobs, func(j admin.Job) bool { return j.Ended() || f.LoadLink(j.Kind, j.Spec) != f.Link }), err
}
