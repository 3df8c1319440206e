package seed

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestARetryDoesNotWaitForTheNextRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sync task
		due := make(chan struct{}, 1)
		wait := func() time.Duration {
			began := time.Now()
			sync.failed(errors.New("the source does not publish the stream"), due)
			<-due
			return time.Since(began)
		}
		if first := wait(); first < sync.pause || first >= scheduleEvery/2 {
			t.Errorf("the first retry is signalled after %s, with a pause of %s", first, sync.pause)
		}
		for range 10 {
			wait()
		}
		if last := wait(); last != maxRetry {
			t.Errorf("a lasting failure is retried after %s, want %s", last, maxRetry)
		}
	})
}
