package meta

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// An edit that removes or weakens a strict fence needs new answers of the peer (linkrole.R3).

const (
	// releaseWithin is how long such an edit waits. The peer must ask this cluster once, and store the answer.
	releaseWithin = 3 * links.PollEvery
	releasePoll   = 200 * time.Millisecond
)

// refusedFences describes the refusals of an edit.
type refusedFences struct {
	awaiting []string // links whose peers' next answers may lift theirs
	final    bool     // some other refusal will stay
}

// checkFences refuses an edit that could leave two writers.
func (e *linkEdit) checkFences(edit linkrole.Edit) (r refusedFences, out outcome) {
	out = done
	for _, id := range slices.Sorted(maps.Keys(e.roles)) {
		t := e.rolesOf(id)
		for _, err := range t.EndEdit(e.tx.state().TableLinks(id), edit) {
			if !r.final {
				out, r.final = refusedBy(err), !err.AwaitsPeer
			}
			if err.AwaitsPeer {
				r.awaiting = append(r.awaiting, err.Link)
			}
		}
		e.adopt(id, t)
	}
	return r, out
}

func (s *Service) servePutLinks(r *http.Request, q linksBody) (admin.ChangeList, outcome) {
	changes, out := s.callerOf(r).editLinks(r.Context(), &q)
	return admin.ChangeList{Changes: changes}, out
}

func (s *Service) serveRemoveLink(r *http.Request, _ none) (none, outcome) {
	_, out := s.callerOf(r).editLinks(r.Context(), &linksBody{LinkSet: admin.LinkSet{Remove: []string{r.PathValue("link")}}})
	return nil, out
}

// editLinks applies q. While it is refused only for lack of answers, it asks the peers and tries again.
// An override counts only in the last attempt, so that every peer that answers releases its fence.
func (s caller) editLinks(ctx context.Context, q *linksBody) ([]admin.LinkChange, outcome) {
	q.DryRun = q.DryRun || s.dryRun
	since, releasing := s.opts.Now(), map[*linkrole.Session]bool{}
	// A command runs after the edit's write, even if ctx has ended first.
	defer s.decide(func(*tx) outcome {
		for session := range releasing {
			session.Releasing--
		}
		return done
	}, func(outcome) {})
	asking, cancel := context.WithTimeout(ctx, releaseWithin)
	defer cancel()
	override := q.RiskTwoWriters
	q.RiskTwoWriters = false
	for pause := time.Duration(0); ; pause = releasePoll {
		var changes []admin.LinkChange
		var refused refusedFences
		ended := make(chan outcome, 1)
		s.decide(func(tx *tx) (out outcome) {
			changes, refused, out = tx.applyLinks(q, since)
			for _, name := range refused.awaiting {
				if session := tx.l.links.Leases.Session(name); !q.DryRun && !releasing[session] {
					session.Releasing++
					releasing[session] = true
				}
			}
			return out
		}, func(out outcome) { ended <- out })
		out, err := wait(ctx, ended)
		if err != nil {
			return nil, failed(wire.ErrTimeout, "%v", err)
		}
		hopeless := len(refused.awaiting) == 0 || refused.final && !override || override && q.DryRun && pause > 0
		if hopeless || s.links.AskPeer == nil || wake.Pause(asking, pause) != nil {
			if !refused.final && len(refused.awaiting) == 0 || q.RiskTwoWriters == override {
				return changes, out
			}
			q.RiskTwoWriters = true
			continue
		}
		var requests sync.WaitGroup
		for _, p := range s.links.Peers() { // all at first, because the links of third clusters count too
			if pause == 0 || slices.ContainsFunc(p.Links, func(name string) bool { return slices.Contains(refused.awaiting, name) }) {
				requests.Go(func() { s.links.PollPeer(asking, p) })
			}
		}
		requests.Wait()
	}
}
