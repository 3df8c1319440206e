package handover

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// A writer needs the write tokens of all links of its table. So with a third cluster, a switchover or
// failover also acts on the target's other links, as package linkrole plans it.

// forLink returns a job like j for another link of the table at a cluster.
func (j *Job) forLink(at *Site, link string) *Job {
	o := *j
	o.Link = link
	o.Here = at.Remote
	o.State = State{Began: j.State.Began}
	return &o
}

// readBothEnds reads both ends of the job's link. It does not wait long for the other cluster.
func (j *Job) readBothEnds(ctx context.Context) (here, there *Site, err error) {
	if here, err = j.readSite(ctx, j.Here); err != nil {
		return nil, nil, err
	}
	peer, err := RemoteOf(ctx, here.control, here.Link.RemoteID)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := orReal(j.Clock).WithTimeout(ctx, thirdClusterTimeout, context.DeadlineExceeded)
	defer cancel()
	there, err = j.readSite(ctx, peer)
	return here, there, err
}

// planTakeover returns the claims and fences that make target the writer, beside the job's own links.
func (j *Job) planTakeover(ctx context.Context, target *Site) ([]admin.Need, error) {
	var refused error // by a cluster that does answer
	x := linkrole.Takeover{Here: target.Name, Override: j.RiskTwoWriters, Ask: func(n admin.Need) linkrole.Peer {
		_, there, err := j.forLink(target, n.Link).readBothEnds(ctx)
		if err == nil {
			return linkrole.PeerOf(&there.Link)
		}
		if IsRefused(err) {
			refused = err
		}
		return linkrole.Peer{LacksLink: admin.Refused(err, http.StatusNotFound)}
	}}
	needs := target.Link.Roles().Needs
	if j.Kind == KindFailover {
		x.Lost = []string{target.Link.Remote}
		for _, n := range needs {
			if j.group != nil && slices.Contains(j.group.Site.Links, n.Link) {
				x.Lost, x.Links = append(x.Lost, n.Remote), append(x.Links, n.Link)
			}
		}
	}
	steps, err := x.Plan(needs)
	if err != nil {
		return nil, &stopError{errors.Join(err, refused), true}
	}
	return steps, nil
}

// takeOtherLinks gets the tokens of the table's other links for target, by claims or by fences, in the order of kinds.
func (j *Job) takeOtherLinks(ctx context.Context, target *Site, kinds ...admin.NeedKind) error {
	if !slices.ContainsFunc(target.Link.Roles().Needs, func(n admin.Need) bool { return slices.Contains(kinds, n.Kind) }) {
		return nil
	}
	steps, err := j.planTakeover(ctx, target)
	for _, kind := range kinds {
		for _, n := range steps {
			switch {
			case err != nil || n.Kind != kind:
			case kind == admin.NeedClaim:
				err = j.forLink(target, n.Link).claim(ctx)
			default:
				err = j.forLink(target, n.Link).takeFromLost(ctx)
			}
		}
	}
	return err
}

// completeTakeover is takeOtherLinks after the fence. No cluster may be accepting writes then, so the job
// retries unless another one does.
func (f *failover) completeTakeover(ctx context.Context) error {
	err := f.takeOtherLinks(ctx, f.target, admin.NeedClaim, admin.NeedFence)
	if stop, is := errors.AsType[*stopError](err); is && !errors.As(err, new(*linkrole.OtherWriterError)) {
		return stop.error
	}
	return err
}

// claim gets the token of the job's link from a cluster that is not the writer (linkrole.R1).
func (j *Job) claim(ctx context.Context) error {
	here, there, err := j.readBothEnds(ctx)
	if err != nil {
		return err
	}
	here.request.Claim, here.request.Run = true, rand.Text()
	there.request = here.request
	if err = here.Turn(ctx, admin.TurnGone); err == nil {
		err = there.Turn(ctx, admin.TurnGone)
	}
	if err == nil {
		err = here.Turn(ctx, admin.TurnServing)
	}
	if IsRefused(err) {
		return &stopError{err, true}
	}
	return err
}

// takeFromLost gets the token of the job's link from a cluster that is known to be lost. It is a failover without the
// checks and the drain.
func (j *Job) takeFromLost(ctx context.Context) error {
	f := &failover{Job: j}
	err := f.reload(ctx)
	if err == nil && !f.target.Link.HasFencedPeer() {
		if err = f.checkWitness(); err == nil {
			err = f.requestFence(ctx, j.Why)
		}
	}
	if err != nil {
		return err
	}
	f.State.Fence = f.target.Link.GivenUps
	if err = f.awaitLink(ctx, controlPoll, pendingPoint); err == nil {
		err = f.saveBacklog(ctx)
	}
	if err == nil {
		err = f.stopSource(ctx)
	}
	if err != nil {
		return err
	}
	return f.target.Turn(ctx, admin.TurnServing, metaapi.AnyTurn...)
}

// catchUpWithOthers waits until the target of a switchover has all writes of the standbys whose tokens it will claim.
// Any of them may have been the writer before the source (handover.T1).
func (s *switchover) catchUpWithOthers(ctx context.Context, steps []admin.Need) error {
	for _, n := range steps {
		if n.Kind != admin.NeedClaim {
			continue
		}
		_, former, err := s.forLink(s.target, n.Link).Sites(ctx)
		if err != nil {
			return err
		}
		ends, err := former.Heads(ctx, false)
		if err != nil {
			return err
		}
		began := s.now()
		if err := s.poll(ctx, controlPoll, func() (bool, error) {
			heads, err := s.target.Heads(ctx, false)
			if err != nil || checkCaughtUp(ends, heads) == nil {
				return true, err
			}
			if s.since(began) >= catchUpWithin {
				err = fmt.Errorf("%w cluster %s, which may have earlier writes: see pegasus link status %s", ErrBehind, n.Remote, n.Link)
			}
			return false, err
		}); err != nil {
			return err
		}
	}
	return nil
}

// awaitReconciled waits until the two survivors of a lost writer have requested its last writes from each other,
// and the target has them (linkrole.R4). Any resync may be that one: the lost writer's links may be gone.
func (s *switchover) awaitReconciled(ctx context.Context) error {
	if s.target.Link.Writable() {
		return nil
	}
	began := s.now()
	return s.poll(ctx, controlPoll, func() (bool, error) {
		// In this order: the target requests its resync before the source does.
		if err := cmp.Or(s.source.reload(ctx), s.target.reload(ctx)); err != nil {
			return false, err
		}
		heads, err := s.target.Heads(ctx, false)
		if err != nil {
			return false, err
		}
		why := s.pendingResync(heads)
		if why != "" && s.since(began) >= catchUpWithin {
			err = fmt.Errorf("%w: %s, and see pegasus link status %s", ErrBehind, why, s.Link)
		}
		return why == "", err
	})
}

// pendingResync says what awaitReconciled waits for, and what to do about it.
func (s *switchover) pendingResync(target []export.Header) string {
	if linkrole.Unreconciled(&s.source.Link, &s.target.Link) {
		why := fmt.Sprintf("%s and %s have yet to exchange the last writes of a lost cluster", s.source.Name, s.target.Name)
		if s.target.Link.Roles().Epoch == 0 {
			return why + ", which needs cluster version 4 at " + s.target.Name + ": finish its upgrade or fail back first"
		}
		return why + ": check that they reach each other"
	}
	if resyncing(&s.target.Link, target) {
		return fmt.Sprintf("%s has yet to finish its resync from %s: wait for that", s.target.Name, s.source.Name)
	}
	return ""
}

const (
	// thirdWithin is how long a third cluster may take to answer: enough to elect a leader.
	thirdClusterTimeout = 5 * time.Second
	// catchUpWithin is the lag that a switchover accepts on the target's other links.
	catchUpWithin = 5 * time.Second
	// confirmWithin is enough for a cluster to ask its peer twice.
	confirmWithin = 3 * time.Second
)

// awaitConfirmed gives a new standby the time to hear its writer, without which it could not fail over
// (linkrole.R2). If it does not, its status says so.
func (j *Job) awaitConfirmed(ctx context.Context, standby *Site) {
	began := j.now()
	_ = j.poll(ctx, controlPoll, func() (bool, error) { // the job has succeeded either way
		err := standby.reload(ctx)
		return standby.Link.Roles().Risk == "" || !standby.Link.Roles().Unconfirmed || j.since(began) >= confirmWithin, err
	})
}

// findMissingEarlierWrites says why the target may lack writes of a cluster that was the writer before the lost one, or
// returns "". It skips a cluster that the same job fails over from, which has its own report.
func (f *failover) findMissingEarlierWrites(ctx context.Context, heads []export.Header) string {
	sources := slices.DeleteFunc(slices.Clone(f.target.Link.Roles().Sources), func(s admin.ThirdSource) bool {
		return f.target.Link.Writable() || f.group != nil && slices.Contains(f.group.Site.Links, s.Link)
	})
	for i, s := range sources {
		if s.Follows && !f.target.Link.PeerIsLost() && resyncing(&f.target.Link, heads) {
			return fmt.Sprintf("the resync that brings the last writes of cluster %s from %s is unfinished", s.Remote, f.source.Name)
		}
		if slices.ContainsFunc(f.target.Link.Roles().Needs, func(n admin.Need) bool { return n.Link == s.Link && n.Kind == admin.NeedClaim }) {
			// The target may not have heard of its switchover. If it does not answer, the claim is refused.
			if _, there, err := f.forLink(f.target, s.Link).readBothEnds(ctx); err == nil {
				sources[i].WroteUntil = there.Link.Roles().WroteUntil
			}
		}
	}
	return linkrole.MissingWrites(sources, func(s admin.ThirdSource) time.Time {
		oldest := hlc.MaxTimestamp
		for i := range heads {
			oldest = min(oldest, heads[i].Vector()[s.RemoteID])
		}
		return oldest.Time()
	})
}

// CheckTakeover returns why the table's other links would keep a failover from making this cluster the
// writer. all are the cluster's links.
func (j *Job) CheckTakeover(ctx context.Context, link *admin.Link, all []admin.Link) error {
	plan, here := *j, &Site{Remote: j.Here, Link: *link}
	plan.Kind = KindFailover
	if link.TableRole != nil {
		_, err := plan.planTakeover(ctx, here)
		return err
	}
	for _, k := range all { // an earlier release would promote a second survivor
		if k.TableID != link.TableID || k.RemoteID == link.RemoteID || link.HoldsToken() {
			continue
		}
		if _, there, err := j.forLink(here, k.Name).readBothEnds(ctx); err == nil {
			sources, _ := thirdSources(ctx, there.control, &there.Link) // without them, the failover is as in that release
			if slices.ContainsFunc(sources, func(s admin.ThirdSource) bool { return s.RemoteID == link.RemoteID && s.Fences }) {
				return &linkrole.OtherWriterError{Writer: k.Remote, Link: k.Name, Here: j.Here.Name}
			}
		}
	}
	return nil
}
