package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/meta"
)

var (
	underReplicated = gauge("pegasus_under_replicated_partitions",
		"Partitions with fewer live, caught-up replicas than their table asks for. Only the control plane's leader has it.", "table")
	unavailable = gauge("pegasus_unavailable_partitions",
		"Partitions without a serving leader. Only the control plane's leader has it.", "table")
)

// Partitions shows the health of each table as the control plane sees it.
func Partitions(stats func() meta.Stats) prometheus.Collector {
	return collector{
		metrics: []metric{underReplicated, unavailable},
		collect: func(ch chan<- prometheus.Metric) {
			for _, t := range stats().Tables {
				send(ch, underReplicated, t.UnderReplicated, t.Name)
				send(ch, unavailable, t.Unwritable, t.Name)
			}
		},
	}
}
