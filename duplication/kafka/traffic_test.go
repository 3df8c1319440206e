package kafka

import (
	"testing"
	"testing/synctest"
	"time"
)

// The successes of one partition must not hide that another has lost its broker.
func TestTrafficIsCalmOnlyWhileAllRequestsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen traffic
		expect := func(when string, after time.Duration, calm bool) {
			time.Sleep(after)
			if seen.watch(new(error))(); seen.calm() != calm {
				t.Errorf("%s: calm is %t", when, !calm)
			}
		}
		if seen.calm() {
			t.Error("calm without a request")
		}
		end := seen.watch(new(errStalled))
		expect("during a long poll", time.Second, true)
		expect("during a stall", evidenceFor, false)
		end()
		expect("after a failure", maxPause, false)
		expect("later", evidenceFor, true)
		end = seen.watchPoll(new(error), 2*evidenceFor)
		expect("while the broker may hold a poll", 2*evidenceFor, true)
		expect("when its answer is overdue", 2*evidenceFor, false)
		if end(); refreshAfter(false, 1) > metadataInterval || refreshAfter(false, 100) != maxPause {
			t.Error("the refreshes do not begin at once, or do not slow down")
		}
		if time.Sleep(7 * time.Second); !seen.calm() {
			t.Error("not calm between two cuts")
		}
	})
}
