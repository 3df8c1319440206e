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
//
// In the Roles of a link's status, Needs lists what its cluster lacks on those other links: a token
// to claim from a standby (NeedClaim), or one to take by fencing a lost cluster off (NeedFence).
// Sources lists the links by which it receives rows of third clusters. A source's WroteUntil is
// when it stopped being the writer, or zero.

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

// planTakeover returns the claims and fences on the table's other links that target needs to become the writer, or a
// refusal if it cannot. The planner calls Ask for the state of the third cluster of each such link.
func (j *Job) planTakeover(ctx context.Context, target *Site) ([]admin.Need, error) {
	var refused error // by a third cluster that answers; it explains a failed plan
	takeover := linkrole.Takeover{Here: target.Name, Override: j.RiskTwoWriters, Ask: func(need admin.Need) linkrole.Peer {
		_, there, err := j.forLink(target, need.Link).readBothEnds(ctx)
		if err == nil {
			return linkrole.PeerOf(&there.Link)
		}
		if IsRefused(err) {
			refused = err
		}
		return linkrole.Peer{LacksLink: admin.Refused(err, http.StatusNotFound)} // otherwise the zero Peer: it does not answer
	}}
	needs := target.Link.Roles().Needs
	if j.Kind == KindFailover { // the plan leaves out the links that this job fences itself
		takeover.Lost = []string{target.Link.Remote}
		for _, need := range needs {
			if j.group != nil && slices.Contains(j.group.Site.Links, need.Link) {
				takeover.Lost, takeover.Links = append(takeover.Lost, need.Remote), append(takeover.Links, need.Link)
			}
		}
	}
	steps, err := takeover.Plan(needs)
	if err != nil {
		return nil, asRefusal(errors.Join(err, refused))
	}
	return steps, nil
}

// takeOtherTokens gets the tokens of the table's other links for target, by claims or by fences, in the order of kinds.
func (j *Job) takeOtherTokens(ctx context.Context, target *Site, kinds ...admin.NeedKind) error {
	if !slices.ContainsFunc(target.Link.Roles().Needs, func(n admin.Need) bool { return slices.Contains(kinds, n.Kind) }) {
		return nil
	}
	steps, err := j.planTakeover(ctx, target)
	for _, kind := range kinds {
		for _, n := range steps {
			switch {
			case err != nil || n.Kind != kind: // skipped
			case kind == admin.NeedClaim:
				err = j.forLink(target, n.Link).claim(ctx)
			default: // admin.NeedFence
				err = j.forLink(target, n.Link).takeFromLost(ctx)
			}
		}
	}
	return err
}

// takeTokensAfterFence is takeOtherTokens after the fence. The table may then have no writer, so an error that would
// stop the job is unwrapped, which makes the job retry. The job still stops if another cluster is the writer.
func (f *failover) takeTokensAfterFence(ctx context.Context) error {
	err := f.takeOtherTokens(ctx, f.target, admin.NeedClaim, admin.NeedFence)
	if stop, is := errors.AsType[*stopError](err); is && !errors.As(err, new(*linkrole.OtherWriterError)) {
		return stop.error
	}
	return err
}

// claim gets the token of the job's link from a cluster that is not the writer. It first marks both ends as without the
// token (TurnGone) under a random id, and then takes the token here (TurnServing). Of two concurrent claims, at most
// one therefore succeeds (linkrole.R1).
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
		return asRefusal(err)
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
	f.State.Fence = f.target.failoverID()
	if err = f.awaitLink(ctx, controlPoll, pendingPoint); err == nil {
		err = f.saveBacklog(ctx)
	}
	if err == nil {
		err = f.stopSource(ctx)
	}
	if err != nil {
		return err
	}
	return f.target.Turn(ctx, admin.TurnServing, metaapi.AnyTurn...) // takes the token
}

// catchUpWithOthers waits until the target of a switchover has all writes of the standbys whose tokens it will claim.
// Any of them may have been the writer before the source (handover.T1).
func (s *switchover) catchUpWithOthers(ctx context.Context, steps []admin.Need) error {
	for _, need := range steps {
		if need.Kind != admin.NeedClaim {
			continue
		}
		_, standby, err := s.forLink(s.target, need.Link).Sites(ctx)
		if err != nil {
			return err
		}
		standbyHeads, err := standby.Heads(ctx, false)
		if err != nil {
			return err
		}
		began := s.now()
		if err := s.poll(ctx, controlPoll, func() (bool, error) {
			heads, err := s.target.Heads(ctx, false)
			if err != nil || checkCaughtUp(standbyHeads, heads) == nil {
				return true, err
			}
			if s.since(began) >= catchUpWithin {
				err = fmt.Errorf("%w cluster %s, which may have earlier writes: see pegasus link status %s", ErrBehind, need.Remote, need.Link)
			}
			return false, err
		}); err != nil {
			return err
		}
	}
	return nil
}

// awaitReconciled waits until the two survivors of a lost writer have requested its last writes from each other, and
// the target has them (linkrole.R4). It waits for any resync of the target, because the lost writer's links may be
// gone, and nothing else shows what a resync is for. A target that already accepts writes need not wait.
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
		// Only cluster version 4 reports an Epoch, and only from then on does a standby stop
		// applying a lost cluster, which the exchange waits for.
		if s.target.Link.Roles().Epoch == 0 {
			return why + ", which needs cluster version 4 at " + s.target.Name + ": finish its upgrade or fail back first"
		}
		return why + ": check that they reach each other"
	}
	if syncIsPending(&s.target.Link, target) {
		return fmt.Sprintf("%s has yet to finish its resync from %s: wait for that", s.target.Name, s.source.Name)
	}
	return ""
}

const (
	// thirdClusterTimeout is how long a third cluster may take to answer: enough to elect a leader.
	thirdClusterTimeout = 5 * time.Second
	// catchUpWithin is the lag that a switchover accepts on the target's other links.
	catchUpWithin = 5 * time.Second
	// confirmWithin is enough for a cluster to ask its peer twice.
	confirmWithin = 3 * time.Second
)

// awaitWriterHeard gives a new standby a few seconds to hear from its writer. Until it has, a failover to the standby
// would risk two writers, and be refused (linkrole.R2). If the time runs out, the link's status shows that risk.
func (j *Job) awaitWriterHeard(ctx context.Context, standby *Site) {
	began := j.now()
	_ = j.poll(ctx, controlPoll, func() (bool, error) { // the job has succeeded either way
		err := standby.reload(ctx)
		roles := standby.Link.Roles()
		unheardWriterIsRisk := roles.Risk != "" && roles.Unconfirmed // waiting removes no other risk
		return !unheardWriterIsRisk || j.since(began) >= confirmWithin, err
	})
}

// findMissingEarlierWrites says why the target may lack writes of a third cluster that was the writer before the lost
// one, or returns "". It checks nothing for a target that already accepts writes. It skips a cluster that the same job
// fails over from, which has its own report.
func (f *failover) findMissingEarlierWrites(ctx context.Context, heads []export.Header) string {
	sources := slices.DeleteFunc(slices.Clone(f.target.Link.Roles().Sources), func(s admin.ThirdSource) bool {
		return f.target.Link.Writable() || f.group != nil && slices.Contains(f.group.Site.Links, s.Link)
	})
	for i, s := range sources {
		// Follows: the target has stopped applying s, because another cluster has failed over from s. A resync brings
		// the rest.
		if s.Follows && !f.target.Link.PeerIsLost() && syncIsPending(&f.target.Link, heads) {
			return fmt.Sprintf("the resync that brings the last writes of cluster %s from %s is unfinished", s.Remote, f.source.Name)
		}
		if slices.ContainsFunc(f.target.Link.Roles().Needs, func(n admin.Need) bool { return n.Link == s.Link && n.Kind == admin.NeedClaim }) {
			// The target may not have heard when s stopped being the writer. If s does not answer, the claim fails
			// later.
			if _, there, err := f.forLink(f.target, s.Link).readBothEnds(ctx); err == nil {
				sources[i].WroteUntil = there.Link.Roles().WroteUntil
			}
		}
	}
	return linkrole.MissingWrites(sources, func(s admin.ThirdSource) time.Time { // up to when all partitions have the writes of s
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
	// An earlier release reports no TableRole, and would promote a second survivor. So unless this cluster already
	// holds the token, ask the table's other peers whether one has failed over from the same source (Fences).
	for _, k := range all {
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
