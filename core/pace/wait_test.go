package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
)

func TestWait(t *testing.T) {
	const burst = 1 << 20
	for name, test := range map[string]struct {
		limit, later rate.Limit // the second one applies after a second
		want         time.Duration
	}{
		"steady":  {burst, burst, 3 * time.Second},
		"raised":  {64, burst, 4 * time.Second},
		"lifted":  {64, rate.Inf, time.Second},
		"no wait": {rate.Inf, rate.Inf, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, began := rate.NewLimiter(test.limit, burst), time.Now()
			defer time.AfterFunc(time.Second, func() { l.SetLimit(test.later) }).Stop()
			err := Wait(t.Context(), l, 4*burst)
			if took := time.Since(began); err != nil || (took-test.want).Abs() > 2*waitPiece {
				t.Errorf("%s: took %s, want %s: %v", name, took, test.want, err)
			}
		})
	}
}
