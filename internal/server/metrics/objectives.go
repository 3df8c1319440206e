package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/internal/admin"
)

var (
	recoveryObjective = gauge("pegasus_recovery_point_objective_seconds", "Recovery point objective (RPO) of a table, if it has one. Reported by the control plane leader only.", "table")
	recoveryAge       = gauge("pegasus_recovery_point_age_seconds", "Age of the newest confirmed copy of a table that has a recovery point objective, or of the table if it has no copy. Reported by the control plane leader only.", "table")
)

// Objectives shows how tables meet their recovery point objectives.
func Objectives(list func() map[string]admin.Objective) prometheus.Collector {
	return collector{
		metrics: []metric{recoveryObjective, recoveryAge},
		collect: func(ch chan<- prometheus.Metric) {
			for table, o := range list() {
				send(ch, recoveryObjective, float64(o.LimitMS)/1000, table)
				send(ch, recoveryAge, float64(o.AgeMS)/1000, table)
			}
		},
	}
}
