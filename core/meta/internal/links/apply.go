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

// checkFences refuses an edit that could leave two writers.
func (e *edit) checkFences(request linkrole.Edit) (r refusedFences, first error) {
	for _, id := range slices.Sorted(maps.Keys(e.roles)) {
		t := e.rolesOf(id)
		for _, err := range t.EndEdit(e.tx.TableLinks(id), request) {
			if !r.final {
				first, r.final = err, !err.AwaitsPeer
			}
			if err.AwaitsPeer {
				r.awaiting = append(r.awaiting, err.Link)
			}
		}
		e.adopt(id, t)
	}
	return r, first
}

// Apply adds, changes and removes links in one write. A strict fence may be removed only after its peer has
// agreed, so while the edit lacks only such answers, Apply polls the peers and tries again. The operator's override,
// q.RiskTwoWriters, counts only in the last attempt, so that every peer that answers releases its fence.
func (s *Service) Apply(ctx context.Context, decide Caller, q *ApplyRequest) ([]admin.LinkChange, error) {
	since, releasing := s.Now(), map[*linkrole.Session]bool{}
	// The peers are asked to release a fence until Apply returns. This command runs after the edit's write,
	// even if ctx has ended first.
	defer decide(func(*Tx) error {
		for session := range releasing {
			session.Releasing--
		}
		return nil
	})
	asking, cancel := context.WithTimeout(ctx, releaseWithin)
	defer cancel()
	override := q.RiskTwoWriters
	q.RiskTwoWriters = false
	for pause := time.Duration(0); ; pause = releasePoll {
		var changes []admin.LinkChange
		var refused refusedFences
		ended := decide(func(tx *Tx) (err error) {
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
		answersCannotHelp := len(refused.awaiting) == 0 || refused.final && !override || override && q.DryRun && pause > 0
		if answersCannotHelp || s.AskPeer == nil || wake.Pause(asking, pause) != nil {
			if !refused.final && len(refused.awaiting) == 0 || q.RiskTwoWriters == override {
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
