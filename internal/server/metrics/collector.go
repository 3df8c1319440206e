package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

// metric describes one metric and its kind.
type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

func counter(name, help string, labels ...string) metric {
	return metric{prometheus.NewDesc(name, help, labels, nil), prometheus.CounterValue}
}

func gauge(name, help string, labels ...string) metric {
	return metric{prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue}
}

// send shows one value of a metric.
func send[T int | int64 | uint64 | float64](ch chan<- prometheus.Metric, m metric, value T, labels ...string) {
	ch <- prometheus.MustNewConstMetric(m.desc, m.kind, float64(value), labels...)
}

// collector is a prometheus.Collector that reads what it shows when it is asked.
type collector struct {
	metrics []metric
	collect func(ch chan<- prometheus.Metric)
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		ch <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) { c.collect(ch) }

// oneIf is 1 for true.
func oneIf(v bool) int {
	if v {
		return 1
	}
	return 0
}
