package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Background shows the speed that foreground latency allows background work.
func Background(speed func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pegasus_background_speed",
		Help: "Pace of backups, restores and loads with `limits.background_percent: auto`, as a multiple of their base limits (10 % of the CPU, 64 MiB/s for backups and 32 MiB/s for loads): 0.25 to 5 while the node has foreground work, and +Inf while it is idle.",
	}, speed)
}

// BackgroundFloor shows for how long background work has run at the lowest speed.
func BackgroundFloor(total func() time.Duration) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "pegasus_background_floor_seconds_total",
		Help: "Time for which backups, restores or loads were held to the lowest `pegasus_background_speed`.",
	}, func() float64 { return total().Seconds() })
}
