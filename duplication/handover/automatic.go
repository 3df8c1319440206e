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
	automaticReadTimeout = 3 * time.Second // of one attempt to read Kafka
	// automaticStallLimit is how long it waits without progress: enough for Kafka to replace a dead broker.
	automaticStallLimit = 30 * time.Second
)

// automatic reports whether the control plane has started this failover, and not an operator. The control plane always
// starts a job of several links (a group).
func (f *failover) automatic() bool { return f.group != nil && f.group.Site.Automatic }

// checkAutomatic is the first step of an automatic failover: it applies the backlog and records the recovery point. It
// refuses in each state in which that point would understate the loss.
func (f *failover) checkAutomatic(ctx context.Context) error {
	link := &f.target.Link
	if link.Paused != "" || link.PeerIsLost() {
		return refusef("the link is paused, or has failed over")
	}
	// While the source still gets leases, each second before the fence adds to the bound on the loss. State.Drains then
	// postpones the drain until after the fence. No report exists yet, so only the link's state decides that.
	if f.State.Drains = f.drainsAfterFence(new(FailoverReport)); !f.State.Drains {
		if err := f.drain(ctx); err != nil {
			return err
		}
	}
	report, err := f.report(ctx, measureLimits{countBytes: hurriedLimits.countBytes, countFor: time.Second, timeout: automaticReadTimeout})
	if err != nil {
		return err
	}
	loads, err := f.unfinishedLoads(ctx)
	switch {
	case err != nil:
		return err
	case f.missingEarlierWrites != "":
		return refusef("%s", f.missingEarlierWrites)
	case report.LacksLoad() || len(loads) > 0 || report.Kafka.Loads > 0:
		// The load has begun here without its rows, is being ingested, or is still in Kafka.
		return refusef("a bulk load of %s is not ingested yet", f.source.Name)
	// Seeding: a partition is being resynced. Repeated: an earlier failover has ended the streams,
	// and no resync has restarted them.
	case slices.ContainsFunc(report.Partitions, func(o Origin) bool { return o.Seeding }) || report.Repeated:
		return refusef("a resync is unfinished")
	case report.Kafka.Forked() || sourceLostHistory(link):
		return refusef("cluster %s seems to have lost history", f.source.Name)
	case report.Torn || link.Point != nil && link.Point.At.IsZero(): // Point.At is the last cut that the table has reached
		return refusef("the table is at no consistent point")
	}
	f.State.Failover, f.State.FenceBefore = report, f.target.failoverID()
	return nil
}

// recoveryPoint returns the source's timestamp up to which the target has every write. The witness
// compares it with another of the source, so it may be ahead of the clock here.
func (f *failover) recoveryPoint() time.Time {
	if point := f.target.Link.Point; point != nil { // the link has mode: consistent
		return point.At // the last cut reached: the table may never reach the next one
	}
	oldest := hlc.MaxTimestamp
	for _, partition := range f.State.Failover.Partitions {
		oldest = min(oldest, partition.Closed)
	}
	return oldest.Time()
}
