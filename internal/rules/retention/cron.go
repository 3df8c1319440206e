package retention

import (
	"time"

	"github.com/pegasuskv/pegasus/core/job"
)

// Pauses estimates the mean and the longest time between the next runs of a schedule. Both are 0 if unknown.
func Pauses(cron string, now time.Time) (mean, longest time.Duration) {
	const mostRuns, span = 1500, 14 * 24 * time.Hour
	schedule, runs := job.Schedule{Cron: cron}, time.Duration(0)
	first := schedule.Next(now)
	for at := first; runs < mostRuns && at.Sub(first) < span; {
		next := schedule.Next(at)
		if !next.After(at) {
			break
		}
		runs++
		mean = next.Sub(first) / runs
		longest = max(longest, next.Sub(at))
		at = next
	}
	return mean, longest
}
