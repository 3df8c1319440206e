package links

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// Fence fences the remote clusters of some links off, which is the first step of a failover. It checks all links
// before it fences any. An automatic failover first needs its witness's agreement. From then on Fence does not stop
// with ctx, because a claim may end only when the outcome of its write is known.
func (s *Service) Fence(ctx context.Context, queue Caller, q *admin.Fence) (answer admin.Fenced, err error) {
	if len(q.Links) == 0 {
		return answer, invalid("name at least one link")
	}
	// The claim asks the witness to agree, and this cluster grants no leases while it lasts. It is
	// nil for an operator's failover.
	var claim *witnessClaim
	var leader *Leader
	if notLeading := s.Host.View(func(l *Leader) {
		leader = l
		claim, err = l.checkFence(q)
	}); notLeading != nil || err != nil {
		return answer, cmp.Or(notLeading, err)
	}
	why := linkrole.Attribution(q.By, q.Why)
	if claim != nil {
		defer s.Host.Locked(func(*Leader) { claim.end() })
		verdict, err := s.callWitness(ctx, claim.call)
		if err != nil || verdict.Refused != "" {
			return answer, fmt.Errorf("witness %s does not agree to the failover: %s", claim.call.Witness.Name, cmp.Or(verdict.Refused, fmt.Sprint(err)))
		}
		answer.LossMS = verdict.LossMS
		why = fmt.Sprintf("%s; witness %s agrees, and the writes of at most %s are lost", linkrole.Attribution(q.By, cmp.Or(q.Why, claim.lost)), claim.call.Witness.Name,
			(time.Duration(answer.LossMS) * time.Millisecond).String())
	}
	defer s.WakeWitnesses()
	var names []string
	notes := map[string]string{} // by link: what the failover leaves in Kafka
	for _, f := range q.Links {
		names = append(names, f.Name)
		if f.Note != "" {
			notes[f.Name] = "; " + f.Note
		}
	}
	firstWrite := true
	for some := range slices.Chunk(names, PerWrite) { // a job that finds only some of them fenced fences the rest
		err = <-queue(func(tx *Tx) error {
			// A new leader does not know the claim. Its reports may have made the witness withdraw
			// its agreement, and grant leases again.
			if claim != nil && tx.Leader != leader {
				return refuse(wire.ErrServiceNotActive, "the control plane's leader has changed")
			}
			err := tx.Transition(func(t *linkrole.Table, link string) error { return t.Fence(link, why+notes[link], q.RiskTwoWriters) }, some...)
			if err == nil && claim != nil && firstWrite {
				why := why
				if len(notes) > 0 {
					why += "; writes are left in Kafka: see the events of " + units.Plural(len(notes), "link")
				}
				tx.write.Event(WitnessEvent, claim.group, admin.AutoFailedOver, claim.tables, "failing over %s: %s", units.Plural(len(q.Links), "link"), why)
			}
			return err
		})
		if err != nil {
			break
		}
		firstWrite = false
	}
	return answer, err
}

// checkFence refuses a request unless all its links may be fenced. It begins the claim of an automatic failover,
// and returns no claim for an operator's.
func (l *Leader) checkFence(q *admin.Fence) (*witnessClaim, error) {
	for _, f := range q.Links {
		k, err := l.LinkNamed(f.Name)
		if err != nil {
			return nil, err
		}
		if err := l.Leases.RolesOf(k.TableID).MayFence(f.Name, q.RiskTwoWriters); err != nil {
			return nil, err
		}
	}
	if !q.Automatic {
		return nil, nil
	}
	return l.Witnesses.beginClaim(q.Links)
}
