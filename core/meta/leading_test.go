package meta

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/linkrole"
)

// One slow disk sync outlasts the lease, and the write that caused it still commits.
func TestWriteThatOutlastsTheLeaseIsAnsweredWithItsOutcome(t *testing.T) {
	for _, stops := range []bool{false, true} {
		c := newFencedPair(t, 1).target
		s := c.leader()
		var answers []outcome
		c.store.now = false
		s.command(func(tx *tx) {
			tx.transition(func(t *linkrole.Table, link string) error { return t.Resync(link, new(admin.Because)) }, "a")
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
