package handover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Salvage is what a failover needs of its control plane to keep handover.T7. It does without a nil
// function.
type Salvage struct {
	// KeepApplying runs a link's appliers despite the fence with that number, until stop is called.
	KeepApplying func(link string, fence int64) (stop func())
	// SaveBacklog starts the job that saves the writes in Kafka after held, unless it exists. heads are
	// those of the target, from before it is opened.
	SaveBacklog func(ctx context.Context, target *Site, lost Table, held []Origin, heads []export.Header) (job string, err error)
}

// drainsAfterFence reports whether the failover is to apply more writes after its fence, because the source may still
// be accepting writes (handover.T7). A consistent link cannot: it has no point unless all source partitions run.
func (f *failover) drainsAfterFence(r *FailoverReport) bool {
	link := &f.target.Link
	// Either cluster has failed over before, or the source has lost history.
	historiesDiffer := r.Repeated || link.NeedsFailback() || sourceLostHistory(link) || r.Kafka != nil && r.Kafka.Forked()
	if f.Salvage.KeepApplying == nil || f.Now || f.target.isConsistent() || historiesDiffer {
		return false
	}
	// More than half of the source's write lease is left (GrantedMS of RoleMS). That shows the
	// source to be running, sooner than a request could. Role is nil without a strict fence.
	leaseJustRenewed := link.Role != nil && 2*link.Role.GrantedMS > link.RoleMS
	return f.Force || leaseJustRenewed // --force is for a source that answers
}

// salvageWrites runs between the fence and the end of the streams. It applies the last writes of a source that is still
// running, and starts the job that saves the rest from Kafka.
func (f *failover) salvageWrites(ctx context.Context) error {
	if f.State.Drains { // the result of drainsAfterFence
		heads, err := f.reloadHeads(ctx)
		if err == nil && !f.lostTable.appliedPositions(heads).anyEndedByFailover() { // else an earlier attempt has come further
			err = f.drainFenced(ctx)
		}
		if err != nil {
			return err
		}
	}
	return f.saveBacklog(ctx)
}

// saveBacklog starts the job that saves the fenced source's writes from Kafka, also if none is there yet: a
// source that is cut off publishes later. It must precede the end of the streams, which erases their positions.
func (f *failover) saveBacklog(ctx context.Context) error {
	if f.Salvage.SaveBacklog == nil {
		return nil
	}
	heads, err := f.target.Heads(ctx, false)
	if err != nil {
		return err
	}
	held, err := f.lostTable.Held(heads)
	if err != nil || f.lostTable.appliedPositions(heads).anyEndedByFailover() {
		return nil // there are no positions to save from
	}
	job, err := f.Salvage.SaveBacklog(ctx, f.target, f.lostTable, held, heads)
	switch r := f.State.Failover; {
	case err != nil && !IsRefused(err):
		return err
	case r == nil: // no report: this link is only fenced to complete another link's takeover
	case err != nil: // a refusal must not keep the table from opening
		f.note("WARNING: writes that are left in Kafka, or arrive later, are not saved: %v.", err)
	case r.Kafka != nil:
		r.Kafka.SavedBy = job
		if f.leavesBacklog() {
			f.note("Job %s saves the writes that are left in Kafka, once it can read them. Then pegasus link undelete %s restores them.",
				job, f.target.Table.Name)
		}
	}
	return nil
}

// leavesBacklog reports whether Kafka may have writes of the source that this failover does not apply. A repeated
// failover does not count: the earlier one has left them.
func (f *failover) leavesBacklog() bool {
	r := f.State.Failover
	return !r.Repeated && r.Kafka != nil && !r.Kafka.Empty()
}

// note adds a sentence to the report, once however often the step is retried.
func (f *failover) note(format string, args ...any) {
	if r, text := f.State.Failover, fmt.Sprintf(format, args...); !slices.Contains(r.Others, text) {
		r.Others = append(r.Others, text)
	}
}

// drainFenced applies the fenced source's writes until the source has stopped, and updates the report. Fencing first
// leaves nothing to undo at the source, and the drain overlaps with the wait for the source's write lease.
func (f *failover) drainFenced(ctx context.Context) error {
	defer f.Salvage.KeepApplying(f.Link, f.State.Fence)()
	if err := f.awaitLink(ctx, controlPoll, pendingLease); err != nil {
		return err
	}
	stalled, err := f.awaitLastWrites(ctx)
	f.endOffsets, f.finalBacklog = nil, nil // measure again, up to Kafka's present end
	if err == nil && !stalled {             // Kafka may have more of the partitions that the source does not lead
		if err = f.drain(ctx); IsRefused(err) { // it is too late to refuse
			err = nil
		}
	}
	if err != nil {
		return err
	}
	heads, err := f.reloadHeads(ctx)
	if err != nil {
		return err
	}
	r := f.State.Failover
	if r.Partitions, err = f.lostTable.Held(heads); err != nil {
		return err
	}
	if r.ClockAhead == 0 { // otherwise the source's timestamps are in the future, and the report shows no recovery point
		r.Oldest = f.recoveryPoint().UTC()
	}
	return f.addBacklogToReport(ctx, r, heads, hurriedLimits)
}

// awaitLastWrites waits until the target has the last write of each partition that the source still leads, or has made
// no progress for a while (stalled). A partition that keeps accepting writes does not count as progress.
func (f *failover) awaitLastWrites(ctx context.Context) (stalled bool, err error) {
	led, pending := map[int32]export.Header{}, 0
	lastProgress, stallTimeout := progress{at: f.now()}, stallLimit
	if f.automatic() {
		stallTimeout = automaticStallLimit
	}
	err = f.awaitLink(ctx, controlPoll, func(*admin.Link) (string, error) {
		for _, h := range f.sourceHeads(ctx) {
			// A partition without a leader has a zero header. The first read-only header covers the last write, and is
			// kept.
			if answered := h.Version != 0; answered && h.Table == f.lostTable.ID && led[h.Partition].ReadOnly == "" {
				led[h.Partition] = h
			}
		}
		target, err := f.target.Heads(ctx, false)
		if err != nil {
			return "", err
		}
		var counter uint64
		if pending, counter = undrained(led, target); counter != lastProgress.counter {
			lastProgress = progress{counter, f.now()}
		}
		if pending == 0 || f.since(lastProgress.at) >= stallTimeout {
			return "", nil
		}
		return fmt.Sprintf("applying the last writes of %s that cluster %s still leads", units.Plural(pending, "partition"), f.source.Name), nil
	})
	if err == nil && len(led) > 0 {
		f.note("Drained without loss: %d of the %s that cluster %s still led.", len(led)-pending, units.Plural(len(led), "partition"), f.source.Name)
	}
	return pending > 0, err
}

// undrained counts the source partitions whose last write the target may lack. counter changes while the target
// approaches the last write of a partition that has stopped.
func undrained(source map[int32]export.Header, target []export.Header) (pending int, counter uint64) {
	for _, p := range source {
		// A running bulk load holds the closed timestamp back.
		if closedCoversAllWrites := p.ReadOnly != "" && p.Closed != 0 && !p.Loading; !closedCoversAllWrites {
			pending++
			continue
		}
		applied := p.Closed
		for _, holder := range (position.Shape{Sources: p.Partitions, Targets: int32(len(target))}).Holders(p.Partition) {
			applied = min(applied, target[holder].ClosedOf(&p))
		}
		counter += uint64(applied)
		if applied < p.Closed {
			pending++
		}
	}
	return pending, counter
}

// partialHeadsReader is implemented by Nodes that can leave lost partitions out; a *direct.Cluster is one.
type partialHeadsReader interface {
	ReachableHeads(ctx context.Context, t direct.Table, refresh bool) ([]export.Header, error)
}

// sourceHeads returns what the source says of its partitions. A failover must not depend on its
// source, so errors only leave headers out.
func (f *failover) sourceHeads(ctx context.Context) (heads []export.Header) {
	if !f.Network.Answers(ctx, f.source) {
		return nil
	}
	ctx, cancel := orReal(f.Clock).WithTimeout(ctx, 2*answerTimeout, context.DeadlineExceeded)
	defer cancel()
	nodes, err := f.Network.Nodes(ctx, f.source)
	if reader, ok := nodes.(partialHeadsReader); ok && err == nil {
		heads, _ = reader.ReachableHeads(ctx, direct.Table{Name: f.target.Link.Inbound.Source, ID: f.lostTable.ID}, true)
	}
	return heads
}

// fenceNote describes the unapplied backlog for the link's own failover event. It is empty below cluster version 4,
// where SaveBacklog is nil and links have no notes.
func (f *failover) fenceNote() string {
	if f.Salvage.SaveBacklog == nil {
		return ""
	}
	return withBacklog("", f)
}

// fenceReason returns the reason for the fence, which all links share. Below cluster version 4, where SaveBacklog is
// nil, links have no notes of their own, so the reason also sums up their backlogs.
func (g *group) fenceReason() string {
	if g.Salvage.SaveBacklog != nil {
		return g.Why
	}
	var all []*failover
	for _, m := range g.members {
		all = append(all, m.failover)
	}
	return withBacklog(g.Why, all...)
}

// withBacklog appends to the reason for a fence what the failovers leave in Kafka, so that the fence's event shows it.
// It omits a known backlog that is to be drained after the fence (State.Drains).
func withBacklog(why string, all ...*failover) string {
	withLoss := slices.DeleteFunc(all, func(f *failover) bool {
		return !f.leavesBacklog() || f.State.Drains && f.State.Failover.Kafka.Unknown == ""
	})
	if len(withLoss) == 0 {
		return why
	}
	f := withLoss[0]
	text := fmt.Sprintf("Kafka has %s of link %s that were not applied", f.State.Failover.Kafka, f.Link)
	if len(withLoss) > 1 {
		text += ", and more of " + units.Plural(len(withLoss)-1, "other link")
	}
	if f.Salvage.SaveBacklog != nil {
		text += " (a save-backlog job keeps them for pegasus link undelete)"
	}
	return strings.TrimPrefix(why+"; "+text, "; ")
}
