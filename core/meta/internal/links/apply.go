package links

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// An edit that removes or weakens a strict fence needs new answers of the peer (linkrole.R3).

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
	since, releasing := s.Now(), map[*linkrole.Session]bool{}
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
	for pause := time.Duration(0); ; pause = releasePoll { // 0 only in the first attempt
		var changes []admin.LinkChange
		var refused refusedFences
		ended := queue(func(tx *Tx) (err error) {
			changes, refused, err = tx.applyLinks(q, since)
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
		dryRunHasPolled := override && q.DryRun && pause > 0 // it releases no fence, so one round of polls is enough
		answersCannotHelp := len(refused.awaiting) == 0 || refused.final && !override || dryRunHasPolled
		if answersCannotHelp || s.AskPeer == nil || wake.Pause(asking, pause) != nil {
			fenceRefused := refused.final || len(refused.awaiting) > 0
			overrideIsUnused := override && !q.RiskTwoWriters
			if !fenceRefused || !overrideIsUnused {
				return changes, err
			}
			q.RiskTwoWriters = true
			continue
		}
		var requests sync.WaitGroup
		for _, p := range s.Peers() { // all at first, because the links of third clusters count too
			if pause == 0 || slices.ContainsFunc(p.Links, func(name string) bool { return slices.Contains(refused.awaiting, name) }) {
				requests.Go(func() { s.PollPeer(asking, p) })
			}
		}
		requests.Wait()
	}
}
