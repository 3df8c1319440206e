package links

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// An edit that removes or weakens a strict fence needs new answers of the peer (linkrole.R3). The
// peer must first release the fence, which means that its failovers no longer rely on it. While a
// link's Session.Releasing is above 0, this cluster's answers to the peer's polls ask for that.

const (
	// releaseWithin is how long such an edit waits. The peer must ask this cluster once, and store the answer.
	releaseWithin = 3 * PollEvery
	releasePoll   = 200 * time.Millisecond
)

// refusedFences describes the refusals of an edit.
type refusedFences struct {
	awaiting []string // links whose refusals the next answers of their peers may lift
	final    bool     // some refusal stays, whatever the peers answer
}

// checkFences ends the edit of each changed table, and refuses one that could leave two writers. Of several refusals, it
// returns the first that no answer can lift, or else the last.
func (e *edit) checkFences(request linkrole.Edit) (r refusedFences, refusal error) {
	for _, id := range slices.Sorted(maps.Keys(e.roles)) {
		t := e.rolesOf(id)
		for _, err := range t.EndEdit(e.tx.TableLinks(id), request) {
			if !r.final {
				refusal, r.final = err, !err.AwaitsPeer
			}
			if err.AwaitsPeer {
				r.awaiting = append(r.awaiting, err.Link)
			}
		}
		e.addTransitions(id, t)
	}
	return r, refusal
}

// Apply adds, changes and removes links in one write. A strict fence may be removed only after its peer has
// agreed, so while the edit lacks only such answers, Apply polls the peers and tries again. The operator's override,
// q.RiskTwoWriters, counts only in the last attempt, so that every peer that answers releases its fence.
func (s *Service) Apply(ctx context.Context, queue Caller, q *ApplyRequest) ([]admin.LinkChange, error) {
	// Only answers to polls from after arrivedAt show what a peer is doing now.
	arrivedAt := s.PollOnce(ctx, s.PeersToConfirm(func(k *Link) bool { return !q.DryRun && slices.Contains(q.Remove, k.Name) }))
	releasing := map[*linkrole.Session]bool{}
	// The peers are asked to release a fence until Apply returns. This command runs after the edit's write,
	// even if ctx has ended first.
	defer queue(func(*Tx) error {
		for session := range releasing {
			session.Releasing--
		}
		return nil
	})
	asking, cancel := context.WithTimeout(ctx, releaseWithin)
	defer cancel()
	override := q.RiskTwoWriters
	q.RiskTwoWriters = false
	canPollPeers := s.AskPeer != nil // PollPeer sends its request by AskPeer
	for firstAttempt := true; ; firstAttempt = false {
		var changes []admin.LinkChange
		var refused refusedFences
		ended := queue(func(tx *Tx) (err error) {
			changes, refused, err = tx.applyLinks(q, arrivedAt)
			for _, name := range refused.awaiting {
				if session := tx.Leases.Session(name); !q.DryRun && !releasing[session] {
					session.Releasing++
					releasing[session] = true
				}
			}
			return err
		})
		var err error
		select {
		case err = <-ended:
		case <-ctx.Done(): // the command may still write to changes and refused
			return nil, timedOut(ctx)
		}
		// With the override, the edit succeeds whatever the peers answer, and waiting only lets
		// them release their fences. A dry run asks for no release, so one round of polls is
		// enough. Without the override it keeps polling, because a late answer may still lift its
		// refusal.
		overriddenDryRunHasPolled := override && q.DryRun && !firstAttempt
		failsAnyway := refused.final && !override
		worthPolling := len(refused.awaiting) > 0 && !failsAnyway && !overriddenDryRunHasPolled
		pause := releasePoll
		if firstAttempt {
			pause = 0
		}
		if !worthPolling || !canPollPeers || wake.Pause(asking, pause) != nil {
			// The wait is over. If a fence still refuses the edit, one last attempt uses the
			// override.
			fenceRefused := refused.final || len(refused.awaiting) > 0
			overrideIsUnused := override && !q.RiskTwoWriters
			if !fenceRefused || !overrideIsUnused {
				return changes, err
			}
			q.RiskTwoWriters = true
			continue
		}
		// The first round polls every peer, because a refusal may depend on a third cluster's links.
		isAwaited := func(link string) bool { return slices.Contains(refused.awaiting, link) }
		s.PollOnce(asking, slices.DeleteFunc(s.Peers(), func(p Peer) bool { return !firstAttempt && !slices.ContainsFunc(p.Links, isAwaited) }))
	}
}
