package node

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestHeartbeatsAreFrequentWhileAMemberIsAdded(t *testing.T) {
	w := newWorld(t)
	expect := func(when string, took, want time.Duration, steps ...metaapi.Step) {
		t.Helper()
		w.meta.reply.Steps = steps
		w.beat()
		if got := w.beatInterval(took); got != want {
			t.Errorf("%s: interval %s, want %s", when, got, want)
		}
	}
	const fast = 10 * time.Millisecond
	expect("after another order", fast, time.Second, metaapi.Step{Kind: metaapi.StepTransferLeader})
	expect("after the order", fast, 100*time.Millisecond, metaapi.Step{Kind: metaapi.StepAddLearner})
	expect("during a short copy", fast, 100*time.Millisecond)
	expect("after a slow heartbeat", time.Second/2, time.Second)
	w.clock.Advance(addingFor)
	expect("during a long copy", fast, time.Second)
	expect("after the next order", fast, 100*time.Millisecond, metaapi.Step{Kind: metaapi.StepPromote})
	w.clock.Advance(addingFor)
	expect("while that order is repeated", fast, time.Second, metaapi.Step{Kind: metaapi.StepPromote})
}
