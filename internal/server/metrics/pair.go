package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/internal/admin"
)

var (
	pairInStep      = gauge("pegasus_pair_in_step", "1 if both sites of the pair are known to have the same catalog, with all revocations. Reported by the control plane leader only.", "pair")
	pairUnprotected = gauge("pegasus_pair_unprotected_tables", "Tables that a failover of the pair would leave out. Reported by the control plane leader only.", "pair")
)

// Pair shows the state of the cluster's pair. status returns nil if there is none.
func Pair(status func() *admin.Pair) prometheus.Collector {
	return collector{
		metrics: []metric{pairInStep, pairUnprotected},
		collect: func(ch chan<- prometheus.Metric) {
			p := status()
			if p == nil {
				return
			}
			inStep, unprotected := 0, 0
			if p.InStep {
				inStep = 1
			}
			for _, t := range p.Tables {
				if t.Unprotected != "" {
					unprotected++
				}
			}
			send(ch, pairInStep, inStep, p.Name)
			send(ch, pairUnprotected, unprotected, p.Name)
		},
	}
}
