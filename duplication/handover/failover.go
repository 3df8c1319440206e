package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// FailoverReport says which writes of the lost cluster survive a failover.
type FailoverReport struct {
	Link   string `json:"link"`
	Lost   string `json:"lost"` // the cluster
	DryRun bool   `json:"dry_run,omitempty"`
	// Writable is how long it took until clients could write.
	Writable time.Duration `json:"writable_after_ns,omitempty"`
	// Oldest is the recovery point: every partition has all writes up to this time of the source. It is
	// zero if ClockAhead is set.
	Oldest     time.Time `json:"complete_up_to,omitzero"`
	Partitions []Origin  `json:"partitions"`
	// ClockAhead is how far the source's timestamps are ahead of the clock here. They do not say then
	// when a write was made, so only positions and rows describe the loss.
	ClockAhead time.Duration `json:"clock_ahead_ns,omitempty"`
	// Kafka is what Kafka has beyond Partitions; nil if the source was fenced off before. In the report
	// of a job it is lost. In a plan it is applied first, as far as Now and Point allow.
	Kafka *KafkaBacklog `json:"kafka,omitempty"`
	// Repeated is set if an earlier failover has stopped applying the source. All of its writes since then
	// are lost, and are not counted.
	Repeated bool `json:"repeated,omitempty"`
	// Now is Spec.Now.
	Now bool `json:"now,omitempty"`
	// Point is the consistent point that the table is at, or is brought to; zero = there is none.
	Point time.Time `json:"consistent_point,omitzero"`
	// PointPending is set in a plan if the table is not known to have reached Point.
	PointPending bool `json:"point_pending,omitempty"`
	// Torn is set if the link has mode: consistent and the table is at no consistent point.
	Torn bool `json:"torn,omitempty"`
	// Fence is the time left on the lost cluster's write lease, which a strict fence waits for.
	Fence time.Duration `json:"fence_ns,omitempty"`
	// Others says what happens at other clusters, such as those that received rows of the lost one.
	Others []string `json:"others,omitempty"`
	// ToCome describes the backlog that is not applied; "" = none is known.
	ToCome string `json:"to_come,omitempty"`
	// KafkaUnreachable is set if the target cannot read Kafka, which may have later writes.
	KafkaUnreachable bool `json:"kafka_unreachable,omitempty"`
	// SourceAnswers is set by a dry run if the failover would be refused without Spec.Force.
	SourceAnswers bool `json:"source_answers,omitempty"`
	// Refusal is set by a dry run if the failover would be refused, and says why.
	Refusal string `json:"refusal,omitempty"`
	// Filtered is set if the link has hash_key_prefixes, so that the target lacks all other rows.
	Filtered bool `json:"filtered,omitempty"`
}

// LacksLoad reports whether the target has begun a bulk load of the source, and lacks its rows.
func (r *FailoverReport) LacksLoad() bool {
	return slices.ContainsFunc(r.Partitions, func(o Origin) bool { return o.Loading })
}

// endAt replaces the report's planned consistent point with the one that the table has reached. p is nil if the link
// does not have mode: consistent, or has it no longer. If the plan was for a consistent link, a table without a point
// is torn.
func (r *FailoverReport) endAt(p *admin.Point) {
	plannedConsistent := r.Torn || !r.Point.IsZero()
	r.Point, r.PointPending = (time.Time{}), false
	if p != nil {
		r.Point = p.At
	}
	r.Torn = plannedConsistent && r.Point.IsZero()
}

// failover is a Job of KindFailover. State.Fence is the id of the failover that the job makes, and State.FenceBefore
// that of the link's previous failover. Now and Force are the operator's flags --now and --force.
type failover struct {
	*Job
	target    *Site
	source    admin.Remote
	lostTable Table
	filtered  bool // the link has hash_key_prefixes

	endOffsets           map[int32]int64 // Kafka's end offsets when the failover began, by source partition
	finalBacklog         *KafkaBacklog   // what a complete drain has left in Kafka
	missingEarlierWrites string          // why the target may lack writes of an earlier writer; "" = it has them
	caughtUp             map[int32]bool  // by source partition: its applier has been at the end of the topic
	slowestLink          *slowestLink    // of a consistent group, as of the last measurement; nil if that needed none
}

const stepFencing = "fencing"

func (f *failover) steps() ([]step, func(context.Context) error) {
	draining := "applying the backlog in Kafka (--now fails over without it)"
	if f.Now {
		draining = "counting the backlog in Kafka"
	}
	return []step{
		{name: "draining", what: draining, do: f.check},
		{name: stepFencing, what: "fencing off the source", do: f.fence, irrevocable: true, retried: true},
		{name: "promoting", what: "opening the table for writes", do: f.promote, irrevocable: true, retried: true},
		{name: "reconciling", what: "reconciling the surviving clusters", do: f.reconcile, irrevocable: true},
	}, f.reload
}

// PlanFailover reports what a failover would lose at most, and changes nothing. With check it also
// waits for the backlog and refuses what the job would refuse.
func (j *Job) PlanFailover(ctx context.Context, check bool) (*FailoverReport, error) {
	plan := *j
	plan.Kind, plan.dryRun = KindFailover, true
	f := &failover{Job: &plan}
	if err := f.reload(ctx); err != nil {
		return nil, err
	}
	if check {
		err := f.check(ctx)
		return f.State.Failover, err
	}
	if err := f.awaitRecordsInFlight(ctx); err != nil {
		return nil, err
	}
	r, err := f.report(ctx, reportLimits)
	if err != nil {
		return nil, err
	}
	r.SourceAnswers = !j.Force && j.Network.Answers(ctx, f.source)
	if err = f.checkRoles(ctx, r.SourceAnswers); err == nil && !f.wouldDrainBacklog(r) {
		err = f.checkBacklog(r)
	}
	if err != nil {
		r.Refusal = err.Error()
	}
	return r, nil
}

// wouldDrainBacklog reports whether the job would apply the backlog that a dry run has found, so that the backlog is no
// reason for a refusal. Waiting brings neither an earlier writer's rows nor a missing bulk load, and needs appliers
// that advance by themselves.
func (f *failover) wouldDrainBacklog(r *FailoverReport) bool {
	k := &f.target.Link
	backlogIsKnown := r.Kafka != nil && r.Kafka.Unknown == ""
	isStuck := func(r admin.LinkReport) bool { return !linkverdict.Drains(r.State) }
	return k.Paused == "" && f.missingEarlierWrites == "" && backlogIsKnown && f.mayStillApply(r.Kafka) && !r.LacksLoad() &&
		!slices.ContainsFunc(applierReports(k), isStuck)
}

// reload reads the link at the target, and finds the lost source and its table there.
func (f *failover) reload(ctx context.Context) (err error) {
	if f.target, err = f.readSite(ctx, f.Here); err != nil {
		return err
	}
	if f.target.Link.Inbound == nil {
		return refusef("cluster %s is not a target of link %s: run the failover at the target (--meta)", f.Here.Name, f.Link)
	}
	in, err := links.ParseInboundConfig(f.target.Link.Inbound.Config)
	if err != nil {
		return err
	}
	f.lostTable = Table{Cluster: in.Source.ID, ID: in.SourceTableID, Partitions: in.SourcePartitions}
	f.filtered = len(in.HashKeyPrefixes) > 0
	if f.source, err = RemoteOf(ctx, f.target.control, f.target.Link.RemoteID); err != nil {
		return err
	}
	return f.target.reachNodes(ctx, f.Network)
}

// check applies the backlog, records the recovery point, and refuses a failover that would lose more than the operator
// has accepted. Force holds for the first attempt only: by a later one, the source may have recovered (handover.T4).
func (f *failover) check(ctx context.Context) (err error) {
	if f.automatic() {
		return f.checkAutomatic(ctx)
	}
	forced := f.Force && !f.resumed
	if err := f.checkRoles(ctx, !forced && f.Network.Answers(ctx, f.source)); err != nil {
		return err
	}
	limits := reportLimits
	link := &f.target.Link
	appliersAreStopped := link.PeerIsLost() || link.Paused != "" // by an earlier failover, or an operator
	if f.Now || appliersAreStopped {                             // the backlog is only counted
		limits, err = hurriedLimits, f.awaitRecordsInFlight(ctx)
	} else if err = f.drain(ctx); err == nil {
		err = f.awaitStablePoint(ctx)
	}
	if err != nil {
		return err
	}
	r, err := f.report(ctx, limits)
	if err != nil {
		return err
	}
	if err := f.checkBacklog(r); err != nil {
		return err
	}
	f.State.Failover = r
	f.State.FenceBefore = f.target.failoverID()
	f.State.Drains = f.drainsAfterFence(r)
	return nil
}

// checkRoles refuses a failover that is unnecessary, could leave two writers, or would not end with one.
func (f *failover) checkRoles(ctx context.Context, sourceAnswers bool) error {
	if sourceAnswers {
		if f.target.Link.HasFencedPeer() {
			return refusef("link %s has failed over here before, and cluster %s answers again: run pegasus site failback --link %s. "+
				"--force repeats the failover, and overrules one that was made there since", f.Link, f.source.Name, f.Link)
		}
		return refusef("cluster %s answers: use pegasus site switch --link %s, which loses no writes. Add --force if its clients cannot reach it, or it has lost a partition or its rows",
			f.source.Name, f.Link)
	}
	if _, err := f.planTakeover(ctx, f.target); err != nil { // can the target get the tokens of the table's other links?
		return err
	}
	if err := f.checkWitness(); err != nil {
		return err
	}
	if risk := f.target.Link.Roles().Risk; risk != "" && !f.RiskTwoWriters {
		return asRefusal(&linkrole.RiskError{Link: f.Link, Risk: risk})
	}
	return nil
}

// checkWitness refuses a failover that the link's witness could not confirm.
func (f *failover) checkWitness() error {
	if a := f.target.Link.Automatic; a != nil && a.Unconfirmable != "" {
		return refusef("link %s has a witness, from which cluster %s may still get write leases, and %s. If you know that one of the two is "+
			"stopped, apply the link here without its witness and with "+linkrole.OverrideFlag+", and repeat the command", f.Link, f.source.Name, a.Unconfirmable)
	}
	return nil
}

// checkBacklog refuses a failover that would leave writes unapplied, unless the operator has asked for that.
func (f *failover) checkBacklog(r *FailoverReport) error {
	// A dry run cannot apply records whose timestamps are too far ahead, but the job would accept them.
	onlyDryRunIsBlocked := f.dryRun && refusesTimestamps(&f.target.Link)
	if r.ToCome != "" && !f.Now && !onlyDryRunIsBlocked {
		return refusef("%s. --now fails over without these writes", r.ToCome)
	}
	return nil
}

// report describes the target as it is now. Its positions only advance, so a failover loses no more.
func (f *failover) report(ctx context.Context, limits measureLimits) (*FailoverReport, error) {
	heads, err := f.reloadHeads(ctx)
	if err != nil {
		return nil, err
	}
	link, r := &f.target.Link, &FailoverReport{Link: f.Link, Lost: f.source.Name, Now: f.Now, Filtered: f.filtered}
	if r.Partitions, err = f.lostTable.Held(heads); err != nil {
		return nil, err
	}
	r.Repeated = link.PeerIsLost() || f.lostTable.appliedPositions(heads).anyEndedByFailover()
	if !link.PeerIsLost() { // after an earlier fence, nothing in Kafka can be applied any more
		if err := f.addBacklogToReport(ctx, r, heads, limits); err != nil {
			return nil, err
		}
	}
	r.KafkaUnreachable = link.In != nil && link.In.States[string(applier.SourceUnreachable)] > 0
	// Closed is the source's timestamp up to which a partition's writes are here. If the source's
	// clock was ahead, those timestamps would understate the loss, so no recovery point is shown.
	oldest, latest := hlc.MaxTimestamp, hlc.Timestamp(0)
	for _, partition := range r.Partitions {
		oldest, latest = min(oldest, partition.Closed), max(latest, partition.Closed)
	}
	if ahead := latest.Time().Sub(f.now()); ahead > noticeableSkew {
		r.ClockAhead = ahead
	} else {
		r.Oldest = oldest.Time().UTC()
	}
	if link.Point != nil { // the link has mode: consistent
		r.Point = newestPoint(link.Point)
		r.Torn, r.PointPending = r.Point.IsZero(), !r.Point.Equal(link.Point.At)
	}
	if link.Role != nil { // the link has a strict fence; GrantedMS is the time left on the source's write lease
		r.Fence = time.Duration(link.Role.GrantedMS) * time.Millisecond
	}
	if f.dryRun { // a real job adds these warnings in its later steps
		_, r.Others = f.sourceFailover(ctx)
		if warning := groupCutWarning(link.Point); warning != "" {
			r.Others = append(r.Others, warning)
		}
	}
	r.Others = append(r.Others, f.warnOfDifference(link)...)
	if f.missingEarlierWrites = f.findMissingEarlierWrites(ctx, heads); f.missingEarlierWrites != "" {
		r.ToCome = cmp.Or(r.ToCome, f.missingEarlierWrites)
		r.Others = append(r.Others, "WARNING: "+f.missingEarlierWrites+".")
	}
	return r, nil
}

// noticeableSkew is how far a recovery point may be in the future and still be shown as a time.
const noticeableSkew = 2 * time.Second

// addBacklogToReport adds to r what Kafka has of the source beyond the target's positions.
func (f *failover) addBacklogToReport(ctx context.Context, r *FailoverReport, heads []export.Header, limits measureLimits) (err error) {
	var applicable bool
	if r.Kafka = f.finalBacklog; r.Kafka == nil {
		r.Kafka, err = f.measureWithSlowestLink(ctx, heads, limits)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported): // only the appliers' reports are available
		r.Kafka, applicable = new(KafkaBacklog), f.anyApplierBehind()
		if applicable {
			r.Kafka.Unknown = "a partition has not reached the end of the topic, and the nodes' release is too old to count the backlog"
		} else if f.target.isConsistent() { // records after the last cut may be left
			r.Kafka.Unknown = "the nodes' release is too old to count the backlog"
		}
	case err != nil:
		return err
	default:
		applicable = f.mayStillApply(r.Kafka)
	}
	// A source that has lost history reuses positions, so its new writes may look applied. An empty count then proves
	// nothing.
	if r.Kafka.Forked() || sourceLostHistory(&f.target.Link) && r.Kafka.Empty() {
		r.Kafka.Unknown = "the source seems to have lost history, and its writes since then may reuse applied positions; " +
			"or another cluster publishes to its topic"
	}
	if r.ToCome, err = f.describeUnapplied(ctx, r.Kafka, applicable); r.ToCome == "" && r.LacksLoad() {
		r.ToCome = fmt.Sprintf("a bulk load of %s was not ingested: see pegasus link status %s", f.source.Name, f.Link)
	}
	if r.Repeated { // no record is beyond the end of a stream, so none was counted
		r.Kafka = &KafkaBacklog{Unknown: "an earlier failover has stopped applying them"}
	}
	return err
}

// fence stops the link from applying anything more of the source.
func (f *failover) fence(ctx context.Context) error {
	if !f.hasFenced() {
		if err := f.beforeFence(ctx); err != nil {
			return err
		}
		if err := f.requestFence(ctx, withBacklog(f.Why, f)); err != nil {
			return err
		}
	}
	f.State.Fence = f.target.failoverID()
	return nil
}

// requestFence fences off the source of one link. Only the newer request, Fence, can carry RiskTwoWriters. GiveUp is
// the request that all releases know.
func (f *failover) requestFence(ctx context.Context, why string) (err error) {
	control := f.target.unsharedControl()
	if fencer, can := control.(Fencer); can && f.RiskTwoWriters {
		_, err = fencer.Fence(ctx, admin.Fence{Links: []admin.FencedLink{{Name: f.Link}}, RiskTwoWriters: true, Because: admin.Because{By: f.By, Why: why}})
	} else {
		err = control.GiveUp(ctx, f.Link, true, f.By, why)
	}
	if IsRefused(err) {
		return asRefusal(err)
	} else if err != nil {
		return err
	}
	return f.target.reload(ctx)
}

// hasFenced reports whether an attempt of this job has made the fence.
func (f *failover) hasFenced() bool {
	return f.target.Link.HasFencedPeer() && f.target.failoverID() != f.State.FenceBefore
}

// beforeFence prepares the fence. A resumed job repeats its checks with a new measurement. The job claims the tokens of
// the other surviving clusters, so that only one survivor fences the source. Only a first attempt may overrule a
// failover of the source (handover.T4).
func (f *failover) beforeFence(ctx context.Context) (err error) {
	if f.resumed {
		f.endOffsets, f.finalBacklog = nil, nil
		err = f.check(ctx) // the source may be back, or have been
	}
	if err == nil {
		err = f.takeOtherTokens(ctx, f.target, admin.NeedClaim)
	}
	if err == nil && !f.resumed {
		err = f.overruleSource(ctx)
	}
	return err
}

// overruleSource is for a forced failover from a source that has itself failed over from the
// target. The failover with the higher id wins, and ids are times. So it tells the target the
// source's id, above which the target then chooses its own, whatever their clocks say.
func (f *failover) overruleSource(ctx context.Context) error {
	sourceFailoverID, warnings := f.sourceFailover(ctx)
	f.State.Failover.Others = append(f.State.Failover.Others, warnings...)
	if sourceFailoverID <= max(f.target.failoverID(), f.target.failbackID()) { // the target's next id is higher anyway
		return nil
	}
	return f.target.redirect(ctx, sourceFailoverID) // the only request that carries the id
}

// sourceFailover returns the id of the source's own failover, which Force is to overrule, or 0 if none is known. Only
// the source of a two-way link can have made one. A failover must not depend on its source, so an error is only a
// warning.
func (f *failover) sourceFailover(ctx context.Context) (id int64, warnings []string) {
	if twoWay := f.target.Link.Stream != nil; !f.Force || !twoWay {
		return 0, nil
	}
	switch peer, err := f.sourceLink(ctx); {
	case err != nil:
		return 0, []string{fmt.Sprintf("WARNING: it is unknown whether cluster %s has failed over too (%v). "+
			"If it has, their clocks decide which failover counts, and pegasus site failback --link %s --dry-run shows that.", f.source.Name, err, f.Link)}
	case peer.HasFencedPeer():
		return peer.GivenUps, nil // GivenUps is the id of an end's latest failover
	default:
		return 0, f.warnOfDifference(&peer)
	}
}

// warnOfDifference returns a warning if an end of the link knows that the two copies differed before the failover. Only
// one of the ends may know.
func (f *failover) warnOfDifference(end *admin.Link) []string {
	if why := end.Roles().Difference(); why != "" {
		return []string{"WARNING: earlier writes may differ from those at " + f.source.Name + ", because " + why + "."}
	}
	return nil
}

// sourceLink reads the source's part of the link, and does not wait long for it.
func (f *failover) sourceLink(ctx context.Context) (admin.Link, error) {
	if !f.Network.Answers(ctx, f.source) {
		return admin.Link{}, errors.New("it does not answer")
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	return f.Network.Control(f.source).Link(ctx, f.Link)
}

// Intervals between polls of a failover: of the control plane, and of nodes while clients wait.
const (
	controlPoll = 200 * time.Millisecond
	nodePoll    = 10 * time.Millisecond
)

// awaitLink polls the link until pending returns "", and meanwhile shows its text as the job's progress. It fails if
// the job's fence has been lifted or replaced.
func (f *failover) awaitLink(ctx context.Context, every time.Duration, pending func(k *admin.Link) (string, error)) error {
	return f.poll(ctx, every, func() (bool, error) {
		if err := f.target.reload(ctx); err != nil {
			return false, err
		}
		if !f.target.Link.HasFencedPeer() || f.target.failoverID() != f.State.Fence {
			return false, stopf("a failback or another failover of link %s has replaced this one: see pegasus link status %s", f.Link, f.Link)
		}
		why, err := pending(&f.target.Link)
		if why != "" {
			f.Journal.Progress(0, 0, "", why)
		}
		return why == "", err
	})
}

// promote ends the source's streams in every partition, and opens the table for writes.
func (f *failover) promote(ctx context.Context) error {
	// During an interruption, the source may have returned and failed over too. The later failover wins (handover.T4).
	if f.resumed && f.Network.Answers(ctx, f.source) {
		if peer, err := f.readSite(ctx, f.source); err == nil && peer.Link.HasFencedPeer() &&
			admin.Overrules(peer.failoverID(), peer.ID, f.State.Fence, f.target.ID) {
			return stopf("cluster %s has failed over from this cluster since, and keeps the writes: run pegasus site failback --link %s", peer.Name, f.Link)
		}
	}
	if err := f.awaitLink(ctx, controlPoll, pendingPoint); err != nil {
		return err
	}
	f.State.Failover.endAt(f.target.Link.Point)
	if warning := groupCutWarning(f.target.Link.Point); warning != "" {
		f.note("%s", warning)
	}
	if err := f.salvageWrites(ctx); err != nil {
		return err
	}
	if err := f.stopSource(ctx); err != nil {
		return err
	}
	if err := f.takeTokensAfterFence(ctx); err != nil {
		return err
	}
	if err := f.target.Turn(ctx, metaapi.TurnServing, metaapi.AnyTurn...); err != nil { // takes the write token, from any state
		return err
	}
	f.syncPoint(ctx, afterPromotion)
	err := f.awaitLink(ctx, nodePoll, func(k *admin.Link) (string, error) {
		// The target lacks the token of a link with a third cluster. Either this job's failover of that link opens the
		// table, or the third cluster has intervened, and its token must be taken again.
		if k.Roles().ThirdSite && !k.Writable() {
			return "", f.takeTokensAfterFence(ctx)
		}
		heads, err := f.target.Heads(ctx, true)
		if i := slices.IndexFunc(heads, func(h export.Header) bool { return h.ReadOnly != "" }); i >= 0 {
			return fmt.Sprintf("waiting for partition %d to accept writes: %s", i, heads[i].ReadOnly), err
		}
		return "", err
	})
	if err == nil {
		f.State.Failover.Writable = f.since(f.State.Began)
	}
	return err
}

// stopSource ends the source's streams and bulk loads, and waits until its write lease has expired.
func (f *failover) stopSource(ctx context.Context) error {
	f.lostTable.Seed = f.target.Link.Seed // Seed is the id of the newest requested sync, whose late rows must be refused too
	if err := f.lostTable.end(ctx, f.target.nodes, f.target.Table.ID, f.target.Table.Partitions, !f.isSimulated()); err != nil {
		return err
	}
	if err := f.awaitLink(ctx, controlPoll, func(*admin.Link) (string, error) { return f.cancelLoads(ctx) }); err != nil {
		return err
	}
	return f.awaitLink(ctx, controlPoll, pendingLease)
}

// pendingPoint describes the wait of a fenced consistent link for the last cut that was chosen. It returns "" once the
// table has reached that cut (Ending is false), and for other links (Point is nil).
func pendingPoint(k *admin.Link) (string, error) {
	if k.Point == nil || !k.Point.Ending {
		return "", nil
	}
	return fmt.Sprintf("waiting for the table to reach its consistent point of %s: %s. If it cannot, as when Kafka is lost too, apply the link here with mode: fresh; "+
		"the partitions are then not consistent with each other", k.Point.To.UTC().Format(time.RFC3339Nano), k.Point.Waits), nil
}

// pendingLease describes the wait for the end of the fenced source's write lease, or returns "" if that has ended.
func pendingLease(k *admin.Link) (string, error) {
	if k.Role == nil || k.Role.GrantedMS == 0 { // no strict fence, or no time left on the lease
		return "", nil
	}
	if k.Automatic != nil && k.Automatic.Unconfirmable != "" {
		return "waiting for the witness to confirm the fence: " + k.Automatic.Unconfirmable, nil
	}
	return "waiting for the write lease of cluster " + k.Remote + " to expire (fence: strict)", nil
}

// cancelLoads cancels the jobs that ingest bulk loads of the source, which would change rows when
// the source returns. The caller repeats it until pending, which names a job that has not ended
// yet, is "". A refused cancellation is no error: the caller waits for that job.
func (f *failover) cancelLoads(ctx context.Context) (pending string, err error) {
	loads, err := f.unfinishedLoads(ctx)
	for _, load := range loads {
		pending = "waiting for bulk load " + load.ID + " to end"
		if load.Phase == "running" { // any other is "cancelling" already, and is only waited for
			if cancelErr := f.target.control.CancelJob(ctx, load.ID, "failover from cluster "+f.source.Name); !IsRefused(cancelErr) {
				err = errors.Join(err, cancelErr)
			}
		}
	}
	return pending, err
}
