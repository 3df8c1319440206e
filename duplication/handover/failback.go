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

// failback is a Job of KindFailback. returned is the cluster that was lost, and serving the one that took over.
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
	since := min(f.State.Fence, j.now().Unix()) // a failover is numbered by its time
	if k := &f.returned.Link; k.HasHandedOver() && (k.NeedsFailback() || f.rollbackHasBegun()) {
		since = min(since, k.TurnedAt.Unix()) // which is otherwise that of a switchover
	}
	return FailbackPlan{f.returned.Name, f.returned.Link.Table, f.serving.Name, f.returned.Meta, f.State.Fence, f.failbackWasForgotten(), time.Unix(since, 0)}, err
}

// reload reads both ends of the link, and finds out which of them has taken over.
func (f *failback) reload(ctx context.Context) (err error) {
	if f.returned, f.serving, err = f.Sites(ctx); err != nil {
		return err
	}
	// Each may have failed over from the other. The later failover counts.
	a, b := &f.returned.Link, &f.serving.Link
	serves := a.HasFencedPeer() && (!b.HasFencedPeer() || admin.Overrules(a.GivenUps, f.returned.ID, b.GivenUps, f.serving.ID))
	if f.State.Serving == f.returned.ID || f.State.Serving == 0 && serves {
		f.returned, f.serving = f.serving, f.returned
	}
	return f.checkNotSuperseded()
}

// checkNotSuperseded fails if there was another failover since the job began (handover.T4).
func (f *failback) checkNotSuperseded() error {
	fence, other := cmp.Or(f.State.Fence, f.Reverts), &f.returned.Link
	overruled := other.HasFencedPeer() && admin.Overrules(other.GivenUps, f.returned.ID, fence, f.serving.ID)
	if fence != 0 && (f.serving.Link.GivenUps != fence || overruled) {
		return stopf("link %s has failed over again since this failback began: repeat pegasus site failback --link %s", f.Link, f.Link)
	}
	return nil
}

// check refuses a failback that has no failover to revert or cannot finish, and records the failover's id.
func (f *failback) check(ctx context.Context) error {
	returned, serving := f.returned, f.serving
	if f.resumed && f.Reverts == 0 { // the latest failover may be another one by now
		return stopf("the failback was interrupted before it changed anything: repeat it")
	}
	if by := cmp.Or(serving.Link.Roles().Follows, returned.Link.Roles().Follows); by != "" && !serving.Link.HasFencedPeer() {
		return refusef("cluster %s has failed over, and link %s only follows it: run pegasus site failback there", by, f.Link)
	}
	if !serving.Link.HasFencedPeer() {
		return refusef("link %s has not failed over at %s or %s: there is nothing to fail back", f.Link, returned.Name, serving.Name)
	}
	if returned.Link.Inbound == nil {
		return refusef("link %s is one-way: reverse it in the links file (from: %s, to: %s, direction: standby, mode: fresh, on_existing: merge), apply that with --all, and repeat the failback",
			f.Link, serving.Name, returned.Name)
	}
	for _, end := range []*Site{returned, serving} {
		if end.Link.Paused != "" {
			return refusef("link %s is paused at cluster %s: run pegasus link resume %s there", f.Link, end.Name, f.Link)
		}
	}
	f.State.Serving, f.State.Fence = serving.ID, serving.Link.GivenUps
	return f.checkReconciled(ctx)
}

// checkReconciled refuses to roll back writes that another surviving cluster may have received.
func (f *failback) checkReconciled(ctx context.Context) error {
	roles := f.serving.Link.Roles()
	for _, n := range roles.Needs {
		if n.Kind == admin.NeedFailback {
			return refusef("cluster %s has failed over from %s since, and may have more of the writes: first run pegasus site failback --link %s", n.Remote, f.serving.Name, n.Link)
		}
	}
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
		if resyncing(&k, heads) {
			return refusef("cluster %s is still resyncing the writes of %s that %s received: wait until link %s is running there, or remove it if %s is lost too",
				f.serving.Name, f.returned.Name, k.Remote, k.Name, k.Remote)
		}
	}
	return err
}

// resyncing reports whether the latest resync of a link has yet to finish, or to begin, for some of the keys.
// It asks for the records that the link's source table must have, so those of a replaced table play no part.
func resyncing(k *admin.Link, heads []export.Header) bool {
	if k.Inbound == nil {
		return false
	}
	in, err := links.ParseInboundConfig(k.Inbound.Config)
	if err != nil {
		return true // this release cannot tell
	}
	source, incarnation := Table{Cluster: k.RemoteID, ID: in.SourceTableID, Partitions: in.SourcePartitions}, ""
	for q := range heads {
		for _, p := range source.covering(&heads[q], int32(q), int32(len(heads))) {
			s := heads[q].SeedOf(source.partition(p))
			if s == nil || !s.Done || s.MissedSplit || s.Number < k.Seed {
				return true
			}
			if incarnation = cmp.Or(incarnation, s.Incarnation); s.Incarnation != "" && s.Incarnation != incarnation {
				return true // a successor with the same id has overwritten only some records
			}
		}
	}
	return false
}

// failbackWasForgotten reports whether the failover was reverted before, and the writes have moved back since. The
// other cluster was put back to disks from before that, so only its fence is left to lift.
func (f *failback) failbackWasForgotten() bool {
	return f.rollbackHasBegun() && f.returned.Link.Writable()
}

// rollbackHasBegun reports whether the returned cluster has begun its rollback for the failover.
func (f *failback) rollbackHasBegun() bool {
	k := &f.returned.Link
	if k.Failovers == nil { // an earlier release knows only the order
		return k.Yield >= f.State.Fence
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
	var peerFailoverID int64
	if !f.rollbackHasBegun() {
		peerFailoverID = max(f.State.Fence, f.returned.Link.Yield+1) // an earlier rollback may have had a higher number
	}
	if err := f.returned.redirect(ctx, peerFailoverID); err != nil {
		return err
	}
	if err := f.serving.Turn(ctx, metaapi.TurnServing, metaapi.AnyTurn...); err != nil { // if its failover did not finish
		return err
	}
	if limit := f.serving.Link.ClockAccepted; limit.After(f.returned.Link.ClockAccepted) {
		// The serving cluster stamps its writes after those that it accepted. An older release cannot be
		// told, and then waits for its clock.
		if err := f.returned.acceptClock(ctx, limit, math.MaxInt64); err != nil && !IsRefused(err) {
			return err
		}
	}
	numbers := []int64{f.State.Fence} // the first starts the rollback, and the others are only remembered
	if past := f.serving.Link.Failovers; past != nil {
		numbers = append(numbers, past.Repeats...)
	}
	for _, number := range numbers {
		if err := f.returned.control.Yield(ctx, f.Link, number, f.By, f.Why); err != nil {
			return err
		}
	}
	if err := f.returned.reload(ctx); err != nil {
		return err
	}
	return f.awaitResync(ctx, f.returned, f.serving, max(f.State.Fence, f.returned.Link.Yield))
}

// rejoin lifts the fence, and waits until the serving cluster applies the other one's stream again.
func (f *failback) rejoin(ctx context.Context) error {
	if err := f.serving.liftFence(ctx, f.State.Fence, admin.Because{By: f.By, Why: "failback"}); err != nil {
		return err
	}
	err := f.awaitResync(ctx, f.serving, f.returned, 0)
	if err == nil {
		f.awaitConfirmed(ctx, f.returned)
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
			if resynced(&heads[i], to, from, failbackID) {
				done++
			}
		}
		f.Journal.Progress(int64(done), int64(len(heads)), "partitions", resyncText(to, from))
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
	for _, r := range reports(&to.Link) {
		if r.SyncFailure() != "" {
			return fmt.Sprintf("%s, retrying after an error: %s. If this lasts, run pegasus link status %s", text, r.LastError, to.Link.Name)
		}
	}
	return text
}

// resynced reports whether the partition with header h has finished a sync from every source partition that has rows
// for it, and with that sync has rolled back for failbackID.
func resynced(h *export.Header, to, from *Site, failbackID int64) bool {
	source := Table{Cluster: from.ID, ID: from.Table.ID, Partitions: from.Table.Partitions}
	if to.Link.Inbound != nil { // the source may have split since the link was applied
		if in, err := links.ParseInboundConfig(to.Link.Inbound.Config); err == nil && stream.SplitsTo(in.SourcePartitions, source.Partitions) {
			source.Partitions = in.SourcePartitions
		}
	}
	for _, p := range source.covering(h, h.Partition, cmp.Or(h.Partitions, to.Table.Partitions)) {
		in, seed := h.Received(source.partition(p)), h.SeedOf(source.partition(p))
		if in.Source.Cluster == 0 || in.Position.Ended() || seed == nil || !seed.Done || seed.MissedSplit || seed.Yield < failbackID {
			return false
		}
	}
	return true
}
