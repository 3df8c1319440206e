package store

import (
	"testing"
	"time"
)

// A9 rests on this: what was locked within the last margin still covers a write now.
func TestALockCoversItsPeriodAndMargin(t *testing.T) {
	for _, period := range []time.Duration{minLock, 25 * time.Hour, 720 * time.Hour, maxLock} {
		p, start := LockPeriod(period.Seconds()), time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
		ends := map[time.Time]bool{}
		for now := start; now.Before(start.Add(3 * p.step())); now = now.Add(p.step() / 100) {
			until := p.Until(now)
			if ends[until] = true; until.Before(now.Add(period+p.Margin())) || until.After(now.Add(period+30*time.Hour)) {
				t.Fatalf("%v at %v ends at %v", period, now, until)
			}
		}
		if len(ends) > 4 {
			t.Errorf("%v needs %d extensions in three steps", period, len(ends))
		}
	}
	if until := LockPeriod(0).Until(time.Now()); !until.IsZero() {
		t.Errorf("no period ends at %v", until)
	}
}
