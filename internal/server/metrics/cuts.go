package metrics

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/checkpoint"
)

var (
	cutAge    = gauge("pegasus_cut_age_seconds", "Age of the newest consistent cut of a table that has periodic cuts. Reported by the control plane leader only.", "table")
	cutEvery  = gauge("pegasus_cut_interval_seconds", "Configured interval between the consistent cuts of a table.", "table")
	cutTotal  = counter("pegasus_cuts_total", "Attempts at a periodic consistent cut of a table. The label counted tells valid cuts from failed attempts.", "table", "counted")
	cutPauses = counter("pegasus_cut_pause_seconds_total", "Time that writes to a table were paused for valid periodic cuts.", "table")
)

// Cuts shows how the regular cuts of tables do.
func Cuts(status func() []checkpoint.RegularStatus) prometheus.Collector {
	return collector{
		metrics: []metric{cutAge, cutEvery, cutTotal, cutPauses},
		collect: func(ch chan<- prometheus.Metric) {
			for _, s := range status() {
				table := strconv.Itoa(int(s.Table))
				send(ch, cutAge, time.Since(s.Last).Seconds(), table)
				send(ch, cutEvery, s.Every.Seconds(), table)
				send(ch, cutTotal, s.Counted, table, "true")
				send(ch, cutTotal, s.Failed, table, "false")
				send(ch, cutPauses, s.Paused.Seconds(), table)
			}
		},
	}
}
