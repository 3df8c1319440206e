package export

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestStallIsReportedBeforeTheRequestFails(t *testing.T) {
	for _, busy := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var reported error
			ctx := OnStall(t.Context(), func(err error) { reported = err })
			refusal, wait := &RefusedError{Status: 503, busy: busy}, NewClient(Options{}).patience()
			for began := time.Now(); time.Since(began) < 2*stallAfter; {
				early := time.Since(began) < stallAfter
				if err := wait.wait(ctx, refusal); err != nil || early && reported != nil {
					t.Fatalf("after %s: %v, reported %v", time.Since(began), err, reported)
				}
			}
			if errors.Is(reported, refusal) == busy { // waiting for a turn is no fault
				t.Errorf("busy %t: reported %v", busy, reported)
			}
		})
	}
}
