package handover

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// An automatic failover applies the backlog as long as that makes progress. It does without the rest,
// because applications are waiting, and the witness agrees only if the recovery point is recent enough.
const (
	automaticWithin = 3 * time.Second // of one attempt to read Kafka
	// automaticStall is how long it waits without progress: enough for Kafka to replace a dead broker.
	automaticStall = 30 * time.Second
)

// automatic reports whether the control plane has started this failover, and not an operator.
func (f *failover) automatic() bool { return f.group != nil && f.group.Site.Automatic }

// checkAutomatic is the first step of an automatic failover: it applies the backlog and records the recovery point. It
// refuses in each state in which that point would understate the loss.
func (f *failover) checkAutomatic(ctx context.Context) error {
	k := &f.target.Link
	if k.Paused != "" || k.PeerIsLost() {
		return refusef("the link is paused, or has failed over")
	}
	// While the source still gets leases, each second before the fence adds to the bound on the loss.
	// Its backlog is applied after the fence instead.
	if f.State.Drains = f.mayDrainSource(new(FailoverReport)); !f.State.Drains {
		if err := f.drain(ctx); err != nil {
			return err
		}
	}
	r, err := f.report(ctx, measureLimits{bytes: hurried.bytes, count: time.Second, within: automaticWithin})
	if err != nil {
		return err
	}
	loads, err := f.runningLoads(ctx)
	switch {
	case err != nil:
		return err
	case f.missingEarlierWrites != "":
		return refusef("%s", f.missingEarlierWrites)
	case r.LacksLoad() || len(loads) > 0 || r.Kafka.Loads > 0:
		return refusef("a bulk load of %s is not ingested yet", f.source.Name)
	case slices.ContainsFunc(r.Partitions, func(o Origin) bool { return o.Seeding }) || r.Repeated:
		return refusef("a resync is unfinished")
	case r.Kafka.Forked() || forked(k):
		return refusef("cluster %s seems to have lost history", f.source.Name)
	case r.Torn || k.Point != nil && k.Point.At.IsZero():
		return refusef("the table is at no consistent point")
	}
	f.State.Failover, f.State.FenceBefore = r, k.GivenUps
	return nil
}

// recoveryPoint returns the source's timestamp up to which the target has every write. The witness
// compares it with another of the source, so it may be ahead of the clock here.
func (f *failover) recoveryPoint() time.Time {
	if p := f.target.Link.Point; p != nil {
		return p.At // the next one may not be reached
	}
	oldest := hlc.MaxTimestamp
	for _, o := range f.State.Failover.Partitions {
		oldest = min(oldest, o.Closed)
	}
	return oldest.Time()
}
