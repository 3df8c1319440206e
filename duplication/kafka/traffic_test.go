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
		if time.Sleep(7 * time.Second); !seen.calm() {
			t.Error("not calm between two cuts")
		}
	})
}
