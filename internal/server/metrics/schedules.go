package metrics

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/job"
)

var (
	scheduleAge    = gauge("pegasus_schedule_good_age_seconds", "Age of the last successful job of a schedule, or of the schedule if none has succeeded. Reported by the control plane leader only.", "schedule", "kind")
	schedulePaused = gauge("pegasus_schedule_paused", "1 if a schedule is paused.", "schedule")
	lastProven     = gauge("pegasus_last_proven_restore_seconds", "Time since a restore test last verified the newest backup of a table. Reported by the control plane leader only.", "table")
)

// Schedules shows how old the results of schedules are.
func Schedules(list func() []job.Schedule) prometheus.Collector {
	return collector{
		metrics: []metric{scheduleAge, schedulePaused},
		collect: func(ch chan<- prometheus.Metric) {
			for _, s := range list() {
				since, paused := s.GoodUnix, 0
				since = cmp.Or(since, s.MadeUnix)
				if s.Paused != "" {
					paused = 1
				}
				send(ch, scheduleAge, time.Since(time.Unix(since, 0)).Seconds(), s.Name, s.Kind)
				send(ch, schedulePaused, paused, s.Name)
			}
		},
	}
}

// Rehearsals shows how long ago backups were seen to be good for something.
func Rehearsals(last func() map[string]time.Time) prometheus.Collector {
	return collector{
		metrics: []metric{lastProven},
		collect: func(ch chan<- prometheus.Metric) {
			for table, at := range last() {
				send(ch, lastProven, time.Since(at).Seconds(), table)
			}
		},
	}
}
