package meta

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/units"
)

// giveUp fences off the other cluster, or lifts the fence.
func (tx *tx) giveUp(name string, q *admin.GiveUp) outcome {
	if q.GivenUp {
		return tx.fence([]admin.FencedLink{{Name: name}}, attribution(q.By, q.Why))
	}
	old, out := tx.l.state.linkNamed(name)
	if !out.ok() || old.GivenUp == "" {
		return out
	}
	e, k := tx.editLinks(), *old
	e.hearAgain(&k)
	return e.change(&k, "given up", "no more, "+attribution(q.By, q.Why))
}

// mayFence returns a link whose other cluster can be fenced off.
func (s *state) mayFence(name string) (*link, outcome) {
	k, out := s.linkNamed(name)
	switch {
	case !out.ok() || k.GivenUp != "":
		return k, out
	case k.Inbound == nil:
		return nil, failed(wire.ErrInvalidState, "link %q does not write to this cluster: run the command at its target", name)
	case k.RoleMS > 0 && k.serving():
		return nil, failed(wire.ErrInvalidState, "link %q has a strict fence, and this cluster accepts the table's writes: cluster %q may have been told to take over. If you know that it was not, and that it is lost, apply the link here with fence: best-effort and retry",
			name, k.Remote)
	}
	return k, done
}

// fence fences off the other cluster of all links, or of none. A repeated failover gets a new number:
// on old disks, the other cluster has already failed the last one back.
func (tx *tx) fence(links []admin.FencedLink, why string) outcome {
	e := tx.editLinks()
	for _, f := range links {
		old, out := tx.state().mayFence(f.Name)
		if !out.ok() {
			return out
		}
		k, what := *old, why
		k.GivenUps, k.Withdrawn = old.nextFailover(tx.now), k.Yield != 0 // an earlier release may have made the first failover
		if old.GivenUp != "" {
			k.Repeats, what = prepend(old.GivenUps, k.Repeats, maxRepeats), "again, "+why
		} else { // cancels any failback owed here: the other cluster rolls back when it returns
			k.GivenUp, k.Finished, k.Owed = why, false, 0
		}
		e.links[k.Name], e.touched[k.TableID] = &k, true
		e.note("link", k.Name, "given up", what)
	}
	return e.finish(false)
}

func (s *Service) serveFence(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
	var q admin.Fence
	if err := readBody(r, &q); err != nil || len(q.Links) == 0 {
		s.respond(w, r, nil, failed(wire.ErrInvalidParameters, "%v", cmp.Or(err, errors.New("name at least one link"))))
		return
	}
	answer, out := s.callerOf(r).fence(r.Context(), &q)
	s.respond(w, r, answer, out)
}

// fence checks all links before it fences any. Once it has a witness's promise it does not stop with
// ctx, because a claim may end only when the outcome of its write is known.
func (s caller) fence(ctx context.Context, q *admin.Fence) (answer admin.Fenced, out outcome) {
	var c *claimOfSite
	if out = s.view(func(l *leading) (out outcome) {
		for _, f := range q.Links {
			if _, out = l.state.mayFence(f.Name); !out.ok() {
				return out
			}
		}
		if q.Automatic {
			c, out = l.witnesses.claim(q.Links)
		}
		return out
	}); !out.ok() {
		return answer, out
	}
	why := attribution(q.By, q.Why)
	if c != nil {
		defer s.locked(c.end)
		verdict, err := s.askWitness(ctx, c.call)
		if err != nil || verdict.Refused != "" {
			return answer, failed(wire.ErrInvalidState, "witness %s does not agree to the failover: %s", c.call.witness.Name, cmp.Or(verdict.Refused, fmt.Sprint(err)))
		}
		answer.LossMS = verdict.LossMS
		why = fmt.Sprintf("%s; witness %s agrees, and the writes of at most %s are lost", attribution(q.By, c.lost), c.call.witness.Name,
			(time.Duration(answer.LossMS) * time.Millisecond).String())
	}
	defer s.wakeWitnesses()
	first := true
	for links := range slices.Chunk(q.Links, linksPerWrite) { // a job that finds only some of them fenced fences the rest
		ended := make(chan outcome, 1)
		s.decide(func(tx *tx) outcome {
			if c != nil && tx.l != c.call.lead { // the witness may have been told that the claim has ended
				return failed(wire.ErrServiceNotActive, "the control plane's leader has changed")
			}
			out := tx.fence(links, why)
			if out.ok() && c != nil && first {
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
