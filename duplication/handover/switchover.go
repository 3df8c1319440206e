package handover

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// SwitchoverReport describes a switchover, or the plan for one.
type SwitchoverReport struct {
	Link   string `json:"link"`
	From   string `json:"from"`
	To     string `json:"to"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Behind and BackBehind are the lags of both directions before the switchover.
	Behind     time.Duration `json:"behind_ns"`
	BackBehind time.Duration `json:"back_behind_ns"`
	Report
	// Unneeded is set if To accepted the writes already.
	Unneeded bool `json:"unneeded,omitempty"`
	// Filtered is set if the link has hash_key_prefixes, so that all other rows stay at From.
	Filtered bool `json:"filtered,omitempty"`
	// AtTarget is set if the job must run at To, which alone may act on its links with third clusters.
	AtTarget bool `json:"at_target,omitempty"`
}

// ErrNoDirection is wrapped if both clusters accept writes and Spec.To is empty.
var ErrNoDirection = errors.New("both clusters accept writes")

const stepChecking = "checking"

// switchover is a Job of KindSwitchover.
type switchover struct {
	*Job
	source, target *Site
}

func (s *switchover) steps() ([]step, func(context.Context) error) {
	do := s.switchOver
	if s.To == Both {
		do = s.openBoth
	}
	return []step{
		{name: stepChecking, what: "checking the lag of both directions", do: s.check},
		{name: "switching", what: "moving the writes", do: do, irrevocable: true, retried: true},
	}, s.reload
}

// PlanSwitchover checks the preconditions of a switchover and changes nothing.
func (j *Job) PlanSwitchover(ctx context.Context) (*SwitchoverReport, error) {
	plan := *j
	plan.Kind, plan.dryRun = KindSwitchover, true
	s := &switchover{Job: &plan}
	if err := s.reload(ctx); err != nil {
		return nil, err
	}
	err := s.check(ctx)
	return s.State.Switchover, err
}

// reload reads both ends of the link. It reads this cluster first, which is enough to see that a
// failover from an unreachable peer has replaced the switchover.
func (s *switchover) reload(ctx context.Context) (err error) {
	checkNoFailover := func(end *Site) error {
		if end.Link.HasFencedPeer() {
			return refusef("cluster %s has failed over, and the other cluster must be resynced first: run pegasus site failback --link %s", end.Name, s.Link)
		}
		return nil
	}
	if s.source, err = s.readSite(ctx, s.Here); err != nil {
		return err
	}
	if err := checkNoFailover(s.source); err != nil {
		return err
	}
	if s.target, err = s.openPeer(ctx, s.source); err != nil {
		return err
	}
	if r := s.State.Switchover; r != nil && r.To == s.source.Name { // an earlier step has chosen this cluster as the target
		s.source, s.target = s.target, s.source
	}
	return cmp.Or(checkNoFailover(s.source), checkNoFailover(s.target))
}

// direction returns which of two sites hands over, and which takes over. An unfinished switchover decides that.
// Otherwise the site named by to takes over, and if to is empty, the writer hands over.
func direction(a, b *Site, to string) (source, target *Site, err error) {
	if to != "" && to != a.Name && to != b.Name {
		return nil, nil, refusef("link %s connects %s and %s, not %s: correct --to", a.Link.Name, a.Name, b.Name, to)
	}
	if b.Link.IsHandingOver() { // from here on, a is the presumed source
		a, b = b, a
	}
	switch {
	case a.Link.IsHandingOver() && to == a.Name:
		return nil, nil, refusef("a switchover to %s is unfinished: finish it first, with --to %s", b.Name, b.Name)
	case a.Link.IsHandingOver(): // finish that switchover
	case to == "" && a.Link.Writable() && b.Link.Writable():
		return nil, nil, fmt.Errorf("%w: choose the one that continues to, with --to %s or --to %s", ErrNoDirection, a.Name, b.Name)
	case to == a.Name || to == "" && b.Link.Writable():
		a, b = b, a
	}
	return a, b, nil
}

// check fixes the direction, and refuses a switchover that cannot succeed.
func (s *switchover) check(ctx context.Context) (err error) {
	if s.To == Both { // Link.ReadOnly is from the links file, so it is empty at both ends of an active-active link
		if why := cmp.Or(s.source.Link.ReadOnly, s.target.Link.ReadOnly); why != "" {
			return refusef("only one cluster of link %s accepts writes (%s): apply the link with direction: both first", s.Link, why)
		}
		return nil
	}
	if s.source, s.target, err = direction(s.source, s.target, s.To); err != nil {
		return err
	}
	writer := s.source.Link.Roles().Writer // another cluster that has recently said that it accepts writes, or ""
	thirdClusterWrites := writer != "" && writer != s.target.Name && !s.source.Link.Writable() && !s.source.Link.IsHandingOver()
	if s.To == "" && thirdClusterWrites { // nothing says in which direction to switch
		return refusef("cluster %s accepts the table's writes, and link %s does not lead there: switch one of its links", writer, s.Link)
	}
	if s.source.Link.Inbound == nil || s.target.Link.Inbound == nil || s.source.Link.Stream == nil || s.target.Link.Stream == nil {
		return refusef("link %s is one-way, so writes at %s would not be duplicated back: apply it with direction: standby first", s.Link, s.target.Name)
	}
	// RoleMS is the length of the write lease, and 0 without a strict fence. This check and those
	// of pauses and lag do not stop a switchover that has begun, because clients are waiting for
	// its end.
	if s.target.Link.RoleMS > 0 && s.source.Link.RoleMS == 0 && !s.source.Link.IsHandingOver() {
		return refusef("only %s has the strict fence, so it would get no write lease: first run pegasus link apply -f FILE --all", s.target.Name)
	}
	r := &SwitchoverReport{Link: s.Link, From: s.source.Name, To: s.target.Name, Unneeded: s.hasSwitched() && s.target.Link.Writable()}
	s.State.Switchover = r
	if r.Unneeded {
		return nil
	}
	if in, err := links.ParseInboundConfig(s.target.Link.Inbound.Config); err != nil {
		return err
	} else if r.Filtered = len(in.HashKeyPrefixes) > 0; r.Filtered && !s.Force {
		return refusef("link %s duplicates only some rows (hash_key_prefixes): clients at %s would miss the others that were written "+
			"at %s. --force switches anyway, for example back after a failover", s.Link, s.target.Name, s.source.Name)
	}
	// In a job of several links, a paused link may pass the check of its lag, and then keep all other tables from
	// accepting writes.
	for _, end := range []*Site{s.source, s.target} {
		if end.Link.Paused != "" && s.group != nil && !s.source.Link.IsHandingOver() {
			return refusef("the link is paused at %s: run pegasus link resume %s there", end.Name, s.Link)
		}
	}
	r.Behind, r.BackBehind, err = Check(ctx, s.options()) // err is returned below, after any better reason
	if s.source.Link.IsHandingOver() {                    // clients are waiting: Run finishes or undoes the earlier switchover
		return nil
	}
	// Could the two differ in rows, or a third cluster write too?
	if err := linkrole.CheckSwitchover(&s.source.Link, &s.target.Link); err != nil {
		return asRefusal(err)
	}
	if err == nil {
		err = s.awaitReconciled(ctx)
	}
	if err != nil || len(s.target.Link.Roles().Needs) == 0 { // Needs is what the target lacks on its other links
		return err
	}
	r.AtTarget = true
	// Only the target may act on its own links with third clusters.
	if s.Here.ID != s.target.ID && !s.dryRun {
		return refusef("the table has links with a third cluster, so the switchover must run at %s: repeat the command there", s.target.Name)
	}
	steps, err := s.planTakeover(ctx, s.target)
	if err != nil {
		return err
	}
	return s.catchUpWithOthers(ctx, steps)
}

// hasSwitched reports whether the source has given up the token, and the target has taken it.
func (s *switchover) hasSwitched() bool {
	return s.source.Link.HasHandedOver() && s.target.Link.IsPromoted()
}

// options returns the Options for Check and Run. In a job of several links, they make the links wait for each other.
func (s *switchover) options() Options {
	opts := Options{
		Source: s.source, Target: s.target, Within: time.Duration(s.WithinMS) * time.Millisecond,
		Tell:     func(what string) { s.Journal.Progress(0, 0, "", what) },
		cutEvery: s.cutEvery(), clock: s.Clock, pacer: s.pacer, syncPoint: s.syncPoint,
		afterLastWrites:       s.askForCut,
		otherLinkBlocksTarget: func(ctx context.Context) bool { return stopsJob(s.checkTargetWrites(ctx)) },
	}
	if s.group != nil {
		opts.beforeDrain = func(ctx context.Context) error {
			s.leaveCheckGate()
			return s.group.allChecked.await(ctx, s.Link)
		}
		opts.beforeMarkDrained = func(ctx context.Context) error { return s.group.allCaughtUp.await(ctx, s.Link) }
	}
	return opts
}

// cutEvery returns the interval of the source's consistent cuts, or 0 if it makes none.
func (s *switchover) cutEvery() time.Duration {
	if out := s.source.Link.Stream; out != nil {
		return time.Duration(out.CutEveryMS) * time.Millisecond
	}
	return 0
}

// askForCut has the source make the cut with which a consistent target gets the last writes. The cut must follow the
// last writes of all links in a consistent group. So the links of a job wait for each other, and then the first of each
// consistent group requests the cut.
func (s *switchover) askForCut(ctx context.Context) error {
	var allReadOnly *rendezvous // nil waits for nothing
	if s.group != nil {
		allReadOnly = s.group.allReadOnly
	}
	if s.cutEvery() == 0 { // the link needs no cut, so the others need not wait for it
		allReadOnly.leave(s.Link, nil)
		return nil
	}
	if err := allReadOnly.await(ctx, s.Link); err != nil {
		return err
	}
	if consistentGroup := s.source.Link.Group; allReadOnly != nil && consistentGroup != "" {
		if _, asked := s.group.cutsAsked.LoadOrStore(consistentGroup, true); asked {
			return nil
		}
	}
	return s.source.askForCut(ctx)
}

// switchOver ends when one of the two clusters accepts the writes. It never starts to drain the
// source on a later attempt (handover.T4).
func (s *switchover) switchOver(ctx context.Context) error {
	// The target gets the tokens of its other links before the drain, so that clients do not wait
	// for that, and a failure leaves the source writable.
	if !s.resumed && !s.source.Link.IsHandingOver() {
		if err := s.takeOtherTokens(ctx, s.target, admin.NeedClaim, admin.NeedFence); err != nil {
			return err
		}
	}
	if s.hasSwitched() {
		return s.checkTargetWrites(ctx)
	}
	if s.resumed && !s.source.Link.IsHandingOver() {
		return stopf("the switchover was interrupted (%w), and %s has kept the writes: repeat pegasus site switch --link %s",
			cmp.Or(s.lastErr, ErrRestarted), s.source.Name, s.Link)
	}
	s.source.request.Run = rand.Text() // identifies this run as the owner of the drain
	report, err := Run(ctx, s.options())
	if err == nil {
		s.State.Switchover.Report = report
		s.syncPoint(ctx, afterSwitchover)
		s.awaitWriterHeard(ctx, s.source)
		return s.checkTargetWrites(ctx)
	}
	sourceReopened := s.source.reload(ctx) == nil && !s.source.Link.IsHandingOver() && !s.hasSwitched()
	if sourceReopened || errors.Is(err, errOppositeSwitchover) {
		return stopf("the switchover was undone, and %s has kept the writes: %w", s.source.Name, err)
	}
	return err // the step is retried, because the table may have no writer now
}

// checkTargetWrites fails if the target holds this link's token, but has lost another one to a third cluster.
func (s *switchover) checkTargetWrites(ctx context.Context) error {
	if !s.target.Link.Roles().ThirdSite { // the table has no link with a third cluster
		return nil
	}
	if err := s.target.reload(ctx); err != nil || s.target.Link.Writable() {
		return err
	}
	return stopf("cluster %s has handed over, but %s does not accept writes, because of its link with a third cluster: "+
		"repeat pegasus site switch --link %s --to %[2]s", s.source.Name, s.target.Name, s.Link)
}

// openBoth returns both ends of an active-active link to the switchover state "", in which the link was applied, so
// that both accept writes.
func (s *switchover) openBoth(ctx context.Context) error {
	if s.resumed && s.since(s.State.Began) > resumeWithin {
		return stopf("the job was interrupted for too long: repeat pegasus site switch --link %s --to both", s.Link)
	}
	if err := s.source.Turn(ctx, "", metaapi.AnyTurn...); err != nil {
		return err
	}
	return s.target.Turn(ctx, "", metaapi.AnyTurn...)
}

// resumeWithin is how long a job may be retried that cannot tell whether an operator has acted since.
const resumeWithin = time.Minute
