package server

import "time"

// wall is the wall clock of this node: it stamps writes, and counts their time to live.
func wall() time.Time {
	now := time.Now()
	// gofail: var wallClockShiftMS int
	// now = now.Round(0).Add(time.Duration(wallClockShiftMS) * time.Millisecond)
	return now
}
