package wake

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestStepsOnTicksAndSignals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		early, began := make(chan struct{}, 1), time.Now()
		Signal(early)
		Signal(early)
		var steps []time.Duration
		Every(ctx, time.Second, early, func() { steps = append(steps, time.Since(began)) })
		if !slices.Equal(steps, []time.Duration{0, time.Second, 2 * time.Second}) {
			t.Errorf("steps at %v", steps)
		}
	})
}

func TestSignalShortensAPause(t *testing.T) {
	for signal, want := range map[time.Duration]time.Duration{0: 10, 20: 20, 40: 30} {
		synctest.Test(t, func(t *testing.T) {
			early, began := make(chan struct{}, 1), time.Now()
			defer time.AfterFunc(signal, func() { Signal(early) }).Stop()
			if err := PauseBetween(t.Context(), 10, 30, early); err != nil || time.Since(began) != want {
				t.Errorf("with a signal after %v: %v, %v", signal, time.Since(began), err)
			}
		})
	}
}

func TestLoopsShareTheirInstants(t *testing.T) {
	a, b := onGrid(phase.Add(1010*time.Millisecond), time.Second), onGrid(phase.Add(990*time.Millisecond), 2*grid)
	if own := phase.Add(time.Millisecond); !a.Equal(b) || !onGrid(own, 20*time.Millisecond).Equal(own) {
		t.Errorf("loops wake %v and %v after the start", a.Sub(phase), b.Sub(phase))
	}
}
