package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// One slow disk sync outlasts the lease, and the write that caused it still commits.
func TestWriteThatOutlastsTheLeaseIsAnsweredWithItsOutcome(t *testing.T) {
	for _, stops := range []bool{false, true} {
		c := newFencedPair(t, 1).target
		s := c.leader()
		var answers []outcome
		c.store.now = false
		s.command(func(tx *tx) {
			_ = tx.links().Transition(func(t *linkrole.Table, link string) error { return t.Resync(link, new(admin.Because)) }, "a")
		}, func(o outcome) { answers = append(answers, o) })
		c.store.lapsed = true
		if s.Step(c.now); s.lead != nil || len(answers) > 0 {
			t.Fatalf("without a lease: leads %t, answers %v", s.lead != nil, answers)
		}
		if stops {
			s.shutdown()
		}
		c.store.tick()
		if s.Step(c.now); len(answers) != 1 || answers[0].ok() == stops {
			t.Errorf("stops %t: %v", stops, answers)
		}
	}
}

func TestLeaderOutwaitsOnlyAShortLapseInItsTerm(t *testing.T) {
	for name, lapse := range map[string]struct {
		frozen, lasts time.Duration
		election      bool
	}{
		"short": {lasts: time.Second}, "long": {lasts: time.Minute}, "after a freeze": {frozen: time.Minute, lasts: time.Second},
		"election": {lasts: time.Second, election: true},
	} {
		c := newFakeCluster(t, 1, 3)
		c.step(3 * time.Second)
		s := c.leader()
		before, began := s.lead, c.now.Add(lapse.frozen)
		c.now, c.store.lapsed = began, true
		s.opts.Sleep = func(d time.Duration) {
			c.now = c.now.Add(d)
			if c.store.lapsed = c.now.Sub(began) < lapse.lasts; lapse.election {
				c.store.term++
			}
		}
		out := s.view(func(*leading) outcome {
			if c.store.lapsed {
				t.Errorf("%s: answered without a lease", name)
			}
			return done
		})
		if kept := s.lead == before; kept != (name == "short") || out.ok() != kept || c.now.Sub(began) > lapsePatience {
			t.Errorf("%s: kept its state: %t, after %s: %v", name, kept, c.now.Sub(began), out)
		}
	}
}
