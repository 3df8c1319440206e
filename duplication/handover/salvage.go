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

// mayDrainSource reports whether the source may be accepting writes that the target could still apply.
// A consistent link has no point without all partitions, and after an earlier failover at either
// cluster the two have different histories.
func (f *failover) mayDrainSource(r *FailoverReport) bool {
	k := &f.target.Link
	if f.Salvage.KeepApplying == nil || f.Now || r.Repeated || k.Point != nil || k.NeedsFailback() || forked(k) || r.Kafka != nil && r.Kafka.Forked() {
		return false
	}
	// A lease of which more than half is left was renewed just now. Asking a dead source would take longer.
	return f.Force || k.Role != nil && 2*k.Role.GrantedMS > k.RoleMS
}

// salvageWrites runs between the fence and the end of the streams. It applies the last writes of a source that is still
// running, and starts the job that saves the rest from Kafka.
func (f *failover) salvageWrites(ctx context.Context) error {
	if f.State.Drains {
		heads, err := f.reloadHeads(ctx)
		if err == nil && !f.lostTable.appliedPositions(heads).ended() { // else an earlier attempt has come further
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
	if err != nil || f.lostTable.appliedPositions(heads).ended() {
		return nil // there are no positions to save from
	}
	job, err := f.Salvage.SaveBacklog(ctx, f.target, f.lostTable, held, heads)
	switch r := f.State.Failover; {
	case err != nil && !IsRefused(err):
		return err
	case r == nil: // the job is about another link
	case err != nil:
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

// leavesBacklog reports whether Kafka may have writes of the source that this failover does not apply.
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

// drainFenced applies the source's writes until it has stopped, and updates the report. Fencing first
// leaves nothing to undo at the source, and the wait overlaps with that for its lease.
func (f *failover) drainFenced(ctx context.Context) error {
	defer f.Salvage.KeepApplying(f.Link, f.State.Fence)()
	if err := f.awaitLink(ctx, controlPoll, pendingLease); err != nil {
		return err
	}
	stalled, err := f.awaitLastWrites(ctx)
	f.endOffsets, f.finalBacklog = nil, nil
	if err == nil && !stalled { // Kafka may have more of the other partitions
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
	if r.ClockAhead == 0 {
		r.Oldest = f.recoveryPoint().UTC()
	}
	return f.reportBacklog(ctx, r, heads, hurried)
}

// awaitLastWrites waits until the target has the last write of each partition that the source leads.
// A partition that keeps accepting writes makes no progress towards that.
func (f *failover) awaitLastWrites(ctx context.Context) (stalled bool, err error) {
	seen, pending := map[int32]export.Header{}, 0
	w, limit := progress{at: f.now()}, stallLimit
	if f.automatic() {
		limit = automaticStall
	}
	err = f.awaitLink(ctx, controlPoll, func(*admin.Link) (string, error) {
		for _, h := range f.sourceHeads(ctx) {
			if h.Version != 0 && h.Table == f.lostTable.ID && seen[h.Partition].ReadOnly == "" { // the first read-only header is the goal
				seen[h.Partition] = h
			}
		}
		target, err := f.target.Heads(ctx, false)
		if err != nil {
			return "", err
		}
		var counter uint64
		if pending, counter = undrained(seen, target); counter != w.counter {
			w = progress{counter, f.now()}
		}
		if pending == 0 || f.since(w.at) >= limit {
			return "", nil
		}
		return fmt.Sprintf("applying the last writes of %s that cluster %s still leads", units.Plural(pending, "partition"), f.source.Name), nil
	})
	if err == nil && len(seen) > 0 {
		f.note("Drained without loss: %d of the %s that cluster %s still led.", len(seen)-pending, units.Plural(len(seen), "partition"), f.source.Name)
	}
	return pending > 0, err
}

// undrained counts the source partitions whose last write the target may lack. counter changes while the target
// approaches the last write of a partition that has stopped.
func undrained(source map[int32]export.Header, target []export.Header) (pending int, counter uint64) {
	for _, p := range source {
		if p.ReadOnly == "" || p.Closed == 0 || p.Loading {
			pending++
			continue
		}
		reached := p.Closed
		for _, q := range (position.Shape{Sources: p.Partitions, Targets: int32(len(target))}).Holders(p.Partition) {
			reached = min(reached, target[q].ClosedOf(&p))
		}
		counter += uint64(reached)
		if reached < p.Closed {
			pending++
		}
	}
	return pending, counter
}

// reachable is implemented by Nodes that can leave lost partitions out; a *direct.Cluster is one.
type reachable interface {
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
	if some, ok := nodes.(reachable); ok && err == nil {
		heads, _ = some.ReachableHeads(ctx, direct.Table{Name: f.target.Link.Inbound.Source, ID: f.lostTable.ID}, true)
	}
	return heads
}

// fenceNote describes the unapplied backlog for the link's own failover event. It is empty below cluster version 4,
// where nothing is saved.
func (f *failover) fenceNote() string {
	if f.Salvage.SaveBacklog == nil {
		return ""
	}
	return withBacklog("", f)
}

// fenceReason returns the reason for the fence, which all links share. Below cluster version 4, links have no notes of
// their own, so it also sums up their backlogs.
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

// withBacklog adds to the reason for a fence, which its event shows, what the failovers leave in Kafka.
func withBacklog(why string, all ...*failover) string {
	left := slices.DeleteFunc(all, func(f *failover) bool {
		return !f.leavesBacklog() || f.State.Drains && f.State.Failover.Kafka.Unknown == ""
	})
	if len(left) == 0 {
		return why
	}
	f := left[0]
	text := fmt.Sprintf("Kafka has %s of link %s that were not applied", f.State.Failover.Kafka, f.Link)
	if len(left) > 1 {
		text += ", and more of " + units.Plural(len(left)-1, "other link")
	}
	if f.Salvage.SaveBacklog != nil {
		text += " (a save-backlog job keeps them for pegasus link undelete)"
	}
	return strings.TrimPrefix(why+"; "+text, "; ")
}
