package meta

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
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
	var c *links.Claim
	var lead *leading
	var names []string
	notes := map[string]string{}
	if out = s.view(func(l *leading) outcome {
		for _, f := range q.Links {
			k, out := l.state.linkNamed(f.Name)
			if !out.ok() {
				return out
			}
			if err := l.links.Leases.RolesOf(k.TableID).MayFence(f.Name, q.RiskTwoWriters); err != nil {
				return refusedBy(err)
			}
			names = append(names, f.Name)
			if f.Note != "" {
				notes[f.Name] = "; " + f.Note
			}
		}
		if q.Automatic {
			var err error
			if c, err = l.links.Witnesses.Claim(q.Links); err != nil {
				return refusedBy(err)
			}
		}
		lead = l
		return done
	}); !out.ok() {
		return answer, out
	}
	why := linkrole.Attribution(q.By, q.Why)
	if c != nil {
		defer s.locked(c.End)
		verdict, err := s.links.CallWitness(ctx, c.Call)
		if err != nil || verdict.Refused != "" {
			return answer, failed(wire.ErrInvalidState, "witness %s does not agree to the failover: %s", c.Call.Witness.Name, cmp.Or(verdict.Refused, fmt.Sprint(err)))
		}
		answer.LossMS = verdict.LossMS
		why = fmt.Sprintf("%s; witness %s agrees, and the writes of at most %s are lost", linkrole.Attribution(q.By, cmp.Or(q.Why, c.Lost)), c.Call.Witness.Name,
			(time.Duration(answer.LossMS) * time.Millisecond).String())
	}
	defer s.links.WakeWitnesses()
	first := true
	for some := range slices.Chunk(names, linksPerWrite) { // a job that finds only some of them fenced fences the rest
		ended := make(chan outcome, 1)
		s.decide(func(tx *tx) outcome {
			if c != nil && tx.l != lead { // the witness may have been told that the claim has ended
				return failed(wire.ErrServiceNotActive, "the control plane's leader has changed")
			}
			out := tx.transition(func(t *linkrole.Table, link string) error { return t.Fence(link, why+notes[link], q.RiskTwoWriters) }, some...)
			if out.ok() && c != nil && first {
				why := why
				if len(notes) > 0 {
					why += "; writes are left in Kafka: see the events of " + units.Plural(len(notes), "link")
				}
				tx.event(links.WitnessEvent, c.Group, admin.AutoFailedOver, c.Tables, "failing over %s: %s", units.Plural(len(q.Links), "link"), why)
			}
			return out
		}, func(o outcome) { ended <- o })
		out, first = <-ended, false
		if !out.ok() {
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
