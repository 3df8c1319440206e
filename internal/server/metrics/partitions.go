package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

var (
	underReplicated = gauge("pegasus_under_replicated_partitions",
		"Partitions with fewer live, caught-up replicas than their table asks for. Only the control plane's leader has it.", "table")
	unavailable = gauge("pegasus_unavailable_partitions",
		"Partitions without a serving leader. Only the control plane's leader has it.", "table")
	survivesLoss = gauge("pegasus_survives_loss",
		"1 if the table is known to survive the loss of any one site, or rack, and else 0. Only the control plane's leader has it, "+
			"in a cluster with several of those.", "table", "of")
)

// Partitions shows the health of each table as the control plane sees it.
func Partitions(stats func() meta.Stats) prometheus.Collector {
	return collector{
		metrics: []metric{underReplicated, unavailable, survivesLoss},
		collect: func(ch chan<- prometheus.Metric) {
			for _, t := range stats().Tables {
				send(ch, underReplicated, t.UnderReplicated, t.Name)
				send(ch, unavailable, t.Unwritable, t.Name)
				for of, v := range map[string]spread.Verdict{spread.SiteLabel: t.Survival.Site, spread.RackLabel: t.Survival.Rack} {
					if v.Survives == spread.Yes {
						send(ch, survivesLoss, 1, t.Name, of)
					} else if v.Survives != "" {
						send(ch, survivesLoss, 0, t.Name, of)
					}
				}
			}
		},
	}
}
