package metrics

import "github.com/prometheus/client_golang/prometheus"

// Background shows the speed that foreground latency allows background work.
func Background(speed func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pegasus_background_speed",
		Help: "Pace of backups, restores and loads with `limits.background_percent: auto`, as a multiple of their base limits: 0.25 to 5 while the node has foreground work, and +Inf while it is idle.",
	}, speed)
}
