package meta

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

func (s *Service) serveFence(r *http.Request, q admin.Fence) (admin.Fenced, outcome) {
	if len(q.Links) == 0 {
		return admin.Fenced{}, failed(wire.ErrInvalidParameters, "name at least one link")
	}
	return s.callerOf(r).fence(r.Context(), &q)
}

// fence checks all links before it fences any. Once it has a witness's promise it does not stop with
// ctx, because a claim may end only when the outcome of its write is known.
func (s caller) fence(ctx context.Context, q *admin.Fence) (answer admin.Fenced, out outcome) {
	var c *claimOfSite
	var names []string
	notes := map[string]string{}
	if out = s.view(func(l *leading) (out outcome) {
		for _, f := range q.Links {
			k, out := l.state.linkNamed(f.Name)
			if !out.ok() {
				return out
			}
			if err := l.leases.rolesOf(k.TableID).MayFence(f.Name, q.RiskTwoWriters); err != nil {
				return refusedBy(err)
			}
			if names = append(names, f.Name); f.Note != "" {
				notes[f.Name] = "; " + f.Note
			}
		}
		if out = done; q.Automatic {
			c, out = l.witnesses.claim(q.Links)
		}
		return out
	}); !out.ok() {
		return answer, out
	}
	why := linkrole.Attribution(q.By, q.Why)
	if c != nil {
		defer s.locked(c.end)
		verdict, err := s.askWitness(ctx, c.call)
		if err != nil || verdict.Refused != "" {
			return answer, failed(wire.ErrInvalidState, "witness %s does not agree to the failover: %s", c.call.witness.Name, cmp.Or(verdict.Refused, fmt.Sprint(err)))
		}
		answer.LossMS = verdict.LossMS
		why = fmt.Sprintf("%s; witness %s agrees, and the writes of at most %s are lost", linkrole.Attribution(q.By, cmp.Or(q.Why, c.lost)), c.call.witness.Name,
			(time.Duration(answer.LossMS) * time.Millisecond).String())
	}
	defer s.wakeWitnesses()
	first := true
	for links := range slices.Chunk(names, linksPerWrite) { // a job that finds only some of them fenced fences the rest
		ended := make(chan outcome, 1)
		s.decide(func(tx *tx) outcome {
			if c != nil && tx.l != c.call.lead { // the witness may have been told that the claim has ended
				return failed(wire.ErrServiceNotActive, "the control plane's leader has changed")
			}
			out := tx.transition(func(t *linkrole.Table, link string) error { return t.Fence(link, why+notes[link], q.RiskTwoWriters) }, links...)
			if out.ok() && c != nil && first {
				why := why
				if len(notes) > 0 {
					why += "; writes are left in Kafka: see the events of " + units.Plural(len(notes), "link")
				}
				tx.event(witnessEvent, c.group.name, admin.AutoFailedOver, c.group.tables(), "failing over %s: %s", units.Plural(len(q.Links), "link"), why)
			}
			return out
		}, func(o outcome) { ended <- o })
		if out, first = <-ended, false; !out.ok() {
			break
		}
	}
	return answer, out
}

// locked runs f under mu.
func (s *Service) locked(f func()) {
	s.mu.Lock()
	defer s.unlock()
	f()
}
