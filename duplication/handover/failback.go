package handover

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// failback is a Job of KindFailback. returned is the cluster that was lost, and serving the one that took over. Reverts
// is the id of the failover that the operator has named, or 0. The first step stores the id of the failover to revert
// in State.Fence, and the id of the serving cluster in State.Serving.
type failback struct {
	*Job
	returned, serving *Site
}

func (f *failback) steps() ([]step, func(context.Context) error) {
	return []step{
		{name: "checking", what: "checking both clusters", do: f.check},
		{name: "rolling-back", what: "resyncing the cluster that has returned", do: f.rollBack, retried: true},
		{name: "rejoining", what: "resuming duplication from the cluster that has returned", do: f.rejoin, retried: true},
	}, f.reload
}

// FailbackPlan names the cluster whose unreplicated writes a failback rolls back, its table, and the
// cluster that keeps accepting writes.
type FailbackPlan struct {
	Returned, Table, Serving string
	ReturnedMeta             []string
	Reverts                  int64 // see Spec
	// Forgotten says that nothing is rolled back: Serving has only lost an earlier failback with its disks.
	Forgotten bool
	// Since is before any row was removed, also by an interrupted failback. It is the earliest by three
	// clocks, of which any may have been ahead.
	Since time.Time
}

// PlanFailback checks the preconditions of a failback and changes nothing.
func (j *Job) PlanFailback(ctx context.Context) (FailbackPlan, error) {
	plan := *j
	f := &failback{Job: &plan}
	if err := f.reload(ctx); err != nil {
		return FailbackPlan{}, err
	}
	err := f.check(ctx)
	since := min(f.State.Fence, j.now().Unix()) // a failover's id is its time
	// TurnedAt is when the returned cluster gave up its token. It counts only if the failover caused that, not a
	// switchover.
	if k := &f.returned.Link; k.HasHandedOver() && (k.NeedsFailback() || f.rollbackHasBegun()) {
		since = min(since, k.TurnedAt.Unix())
	}
	return FailbackPlan{f.returned.Name, f.returned.Link.Table, f.serving.Name, f.returned.Meta, f.State.Fence, f.failbackWasForgotten(), time.Unix(since, 0)}, err
}

// reload reads both ends of the link, and finds out which of them has taken over.
func (f *failback) reload(ctx context.Context) (err error) {
	if f.returned, f.serving, err = f.Sites(ctx); err != nil {
		return err
	}
	// Each may have failed over from the other. The later failover counts, unless the job has already stored who
	// serves.
	here, there := f.returned, f.serving // Sites has returned the job's own cluster first
	tookOverHere := here.Link.HasFencedPeer() &&
		(!there.Link.HasFencedPeer() || admin.Overrules(here.failoverID(), here.ID, there.failoverID(), there.ID))
	if f.State.Serving == here.ID || f.State.Serving == 0 && tookOverHere {
		f.returned, f.serving = there, here
	}
	return f.checkNotSuperseded()
}

// checkNotSuperseded fails if either cluster has made another failover since the one that the job reverts
// (handover.T4).
func (f *failback) checkNotSuperseded() error {
	id := cmp.Or(f.State.Fence, f.Reverts) // 0 = the job has not chosen a failover yet
	returnedFailedOverLater := f.returned.Link.HasFencedPeer() && admin.Overrules(f.returned.failoverID(), f.returned.ID, id, f.serving.ID)
	if id != 0 && (f.serving.failoverID() != id || returnedFailedOverLater) {
		return stopf("link %s has failed over again since this failback began: repeat pegasus site failback --link %s", f.Link, f.Link)
	}
	return nil
}

// check refuses a failback that has no failover to revert or cannot finish, and records the failover's id.
func (f *failback) check(ctx context.Context) error {
	returned, serving := f.returned, f.serving
	if f.resumed && f.Reverts == 0 { // the latest failover may not be the one that the operator meant
		return stopf("the failback was interrupted before it changed anything: repeat it")
	}
	// Follows names a third cluster that has failed over from one of the two ends. Only that
	// cluster has a fence to lift.
	if thirdCluster := cmp.Or(serving.Link.Roles().Follows, returned.Link.Roles().Follows); thirdCluster != "" && !serving.Link.HasFencedPeer() {
		return refusef("cluster %s has failed over, and link %s only follows it: run pegasus site failback there", thirdCluster, f.Link)
	}
	if !serving.Link.HasFencedPeer() {
		return refusef("link %s has not failed over at %s or %s: there is nothing to fail back", f.Link, returned.Name, serving.Name)
	}
	if returned.Link.Inbound == nil { // the rollback is a resync into the returned cluster
		return refusef("link %s is one-way: reverse it in the links file (from: %s, to: %s, direction: standby, mode: fresh, on_existing: merge), apply that with --all, and repeat the failback",
			f.Link, serving.Name, returned.Name)
	}
	for _, end := range []*Site{returned, serving} {
		if end.Link.Paused != "" {
			return refusef("link %s is paused at cluster %s: run pegasus link resume %s there", f.Link, end.Name, f.Link)
		}
	}
	f.State.Serving, f.State.Fence = serving.ID, serving.failoverID()
	return f.checkReconciled(ctx)
}

// checkReconciled refuses to roll back writes that another surviving cluster may have received. The serving cluster
// must first have requested those writes from every survivor, and finished the resyncs.
func (f *failback) checkReconciled(ctx context.Context) error {
	roles := f.serving.Link.Roles()
	for _, n := range roles.Needs { // what the serving cluster lacks on its other links
		if n.Kind == admin.NeedFailback {
			return refusef("cluster %s has failed over from %s since, and may have more of the writes: first run pegasus site failback --link %s", n.Remote, f.serving.Name, n.Link)
		}
	}
	// Unreconciled lists the standbys from which the serving cluster has yet to request those
	// writes.
	if len(roles.Unreconciled) > 0 {
		return refusef("cluster %s may still be applying writes of %s: check that it reaches %s, is healthy and ingests no bulk load, and repeat the command",
			roles.Unreconciled[0], f.returned.Name, f.serving.Name)
	}
	others, err := f.serving.otherSources(ctx, f.returned.ID)
	if err != nil {
		return err
	}
	heads, err := f.serving.Heads(ctx, false)
	for _, k := range others {
		if syncIsPending(&k, heads) {
			return refusef("cluster %s is still resyncing the writes of %s that %s received: wait until link %s is running there, or remove it if %s is lost too",
				f.serving.Name, f.returned.Name, k.Remote, k.Name, k.Remote)
		}
	}
	return err
}

// syncIsPending reports whether the latest requested sync of a link has yet to finish, or to begin, at any of the
// target's partitions. It looks only for the sync records that the link's present source table must have, and so
// ignores those of a replaced table.
func syncIsPending(link *admin.Link, heads []export.Header) bool {
	if link.Inbound == nil {
		return false
	}
	in, err := links.ParseInboundConfig(link.Inbound.Config)
	if err != nil {
		return true // this release cannot tell
	}
	source, incarnation := Table{Cluster: link.RemoteID, ID: in.SourceTableID, Partitions: in.SourcePartitions}, ""
	for q := range heads {
		for _, p := range source.partitionsFeeding(&heads[q], int32(q), int32(len(heads))) {
			record := heads[q].SeedOf(source.partition(p))
			// After a missed split the position is unusable. Number and Seed are the ids of the stored and of the
			// requested sync.
			if record == nil || !record.Done || record.MissedSplit || record.Number < link.Seed {
				return true
			}
			if incarnation = cmp.Or(incarnation, record.Incarnation); record.Incarnation != "" && record.Incarnation != incarnation {
				return true // a new source table with the same id has replaced only some of the records
			}
		}
	}
	return false
}

// failbackWasForgotten reports whether this failover was reverted before, and the writes have moved back to the
// returned cluster since. The serving cluster has then been restored from disks that predate that failback. Nothing
// must be rolled back, and only its fence is left to lift.
func (f *failback) failbackWasForgotten() bool {
	return f.rollbackHasBegun() && f.returned.Link.Writable()
}

// rollbackHasBegun reports whether the returned cluster has begun its rollback for the failover.
func (f *failback) rollbackHasBegun() bool {
	k := &f.returned.Link
	if k.Failovers == nil { // an earlier release stores only the highest id
		return f.returned.failbackID() >= f.State.Fence
	}
	return slices.Contains(k.Failovers.Reverted, f.State.Fence)
}

// rollBack makes the returned cluster read-only and resyncs it from the serving one.
func (f *failback) rollBack(ctx context.Context) error {
	if !f.serving.Link.HasFencedPeer() { // another job has done this, and the writes may have moved since
		return nil
	}
	if f.failbackWasForgotten() {
		return nil
	}
	// The returned cluster may not have heard of the failover, so the redirect tells it. The id
	// must exceed that of its last failback, or it would not count as a new failover.
	var peerFailoverID int64
	if !f.rollbackHasBegun() {
		peerFailoverID = max(f.State.Fence, f.returned.failbackID()+1)
	}
	if err := f.returned.redirect(ctx, peerFailoverID); err != nil {
		return err
	}
	// The serving cluster takes the token, in case its failover did not finish.
	if err := f.serving.Turn(ctx, metaapi.TurnServing, metaapi.AnyTurn...); err != nil {
		return err
	}
	if limit := f.serving.Link.ClockAccepted; limit.After(f.returned.Link.ClockAccepted) {
		// The serving cluster has accepted timestamps ahead of its clock, and stamps its own writes after them. The
		// returned cluster must accept those too. An older release refuses the request, and waits for its clock.
		if err := f.returned.acceptClock(ctx, limit, math.MaxInt64); err != nil && !IsRefused(err) {
			return err
		}
	}
	// Yield requests the rollback for a failover. The first id starts it. The others are earlier ids of a repeated
	// failover, and are only recorded as reverted.
	failoverIDs := []int64{f.State.Fence}
	if past := f.serving.Link.Failovers; past != nil {
		failoverIDs = append(failoverIDs, past.Repeats...)
	}
	for _, id := range failoverIDs {
		if err := f.returned.control.Yield(ctx, f.Link, id, f.By, f.Why); err != nil {
			return err
		}
	}
	if err := f.returned.reload(ctx); err != nil {
		return err
	}
	return f.awaitResync(ctx, f.returned, f.serving, max(f.State.Fence, f.returned.failbackID()))
}

// rejoin lifts the fence, and waits until the serving cluster applies the other one's stream again.
func (f *failback) rejoin(ctx context.Context) error {
	if err := f.serving.liftFence(ctx, f.State.Fence, admin.Because{By: f.By, Why: "failback"}); err != nil {
		return err
	}
	err := f.awaitResync(ctx, f.serving, f.returned, 0)
	if err == nil {
		f.awaitWriterHeard(ctx, f.returned) // best effort: the new standby can take over only once it has heard its writer
	}
	return err
}

// awaitResync waits until every partition of site to has resynced from site from. Unless failbackID is 0, the resync
// must be the rollback for that failover.
func (f *failback) awaitResync(ctx context.Context, to, from *Site, failbackID int64) error {
	return f.poll(ctx, controlPoll, func() (bool, error) {
		for _, end := range []*Site{to, from} {
			if err := end.reload(ctx); err != nil {
				return false, err
			}
		}
		if err := f.checkNotSuperseded(); err != nil {
			return false, err
		}
		heads, err := to.Heads(ctx, true)
		if err != nil {
			return false, err
		}
		done := 0
		for i := range heads {
			if hasResynced(&heads[i], to, from, failbackID) {
				done++
			}
		}
		f.Journal.Progress(int64(done), int64(len(heads)), "partitions", resyncText(to, from))
		// In either state the resync waits for an operator's decision about lost rows, so polling
		// would never end. LinkPeerDiverged means that the decision is due in the opposite
		// direction. It counts only for the resync after the fence was lifted, whose failbackID is
		// 0.
		if in := to.Link.In; done < len(heads) && in != nil && in.State == metaapi.LinkDiverged {
			return false, refusef("%s has rows that %s has lost: resolve that as pegasus link status %s says, and repeat the failback", to.Name, from.Name, f.Link)
		}
		if in := to.Link.In; done < len(heads) && failbackID == 0 && in != nil && in.State == admin.LinkPeerDiverged {
			return false, refusef("the fence is lifted, but %s has rows that %s has lost: resolve that as pegasus link status %s says",
				from.Name, to.Name, f.Link)
		}
		return done == len(heads), nil
	})
}

// resyncText describes a resync, and the error that holds it up.
func resyncText(to, from *Site) string {
	text := fmt.Sprintf("resyncing %s from %s", to.Name, from.Name)
	for _, r := range applierReports(&to.Link) {
		if r.SyncFailure() != "" {
			return fmt.Sprintf("%s, retrying after an error: %s. If this lasts, run pegasus link status %s", text, r.LastError, to.Link.Name)
		}
	}
	return text
}

// hasResynced reports whether the partition with header h has finished a sync from every source partition that has rows
// for it, and applies their streams again. The syncs must have rolled back for failbackID, or a later failback.
func hasResynced(h *export.Header, to, from *Site, failbackID int64) bool {
	source := Table{Cluster: from.ID, ID: from.Table.ID, Partitions: from.Table.Partitions}
	if to.Link.Inbound != nil { // start from the count before any splits since the link was applied
		if in, err := links.ParseInboundConfig(to.Link.Inbound.Config); err == nil && stream.SplitsTo(in.SourcePartitions, source.Partitions) {
			source.Partitions = in.SourcePartitions
		}
	}
	for _, p := range source.partitionsFeeding(h, h.Partition, cmp.Or(h.Partitions, to.Table.Partitions)) {
		in, record := h.Received(source.partition(p)), h.SeedOf(source.partition(p))
		applies := in.Source.Cluster != 0 && !in.Position.Ended()     // it has a position, which no failover has ended
		synced := record != nil && record.Done && !record.MissedSplit // a missed split needs another sync
		if !applies || !synced || record.Yield < failbackID {         // Yield is the id of the sync's failback
			return false
		}
	}
	return true
}
