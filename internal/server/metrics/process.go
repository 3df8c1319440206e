package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

var droppedLines = counter("pegasus_log_lines_dropped_total", "Lines of the node's log that were lost because standard error was not read in time, or could not be written.")

// LogLines shows the losses of the log on standard error.
func LogLines(dropped func() int64) prometheus.Collector {
	return collector{[]metric{droppedLines}, func(ch chan<- prometheus.Metric) { send(ch, droppedLines, dropped()) }}
}
