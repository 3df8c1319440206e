package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/logstore"
)

// Log counts the batches of a node's log store. It is safe for concurrent use.
type Log struct {
	latency *prometheus.HistogramVec
	writes  prometheus.Counter
	entries prometheus.Counter
	bytes   prometheus.Counter
}

// NewLog returns a Log that reg shows.
func NewLog(reg prometheus.Registerer) *Log {
	l := &Log{
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "pegasus_log_batch_seconds", Help: "Time to write one batch to the raft log store, including its fsync if it has one.",
			// From 50 µs, a fast disk with power-loss protection, to 13 s, a disk about to be given up.
			Buckets: prometheus.ExponentialBuckets(50e-6, 2, 19),
		}, []string{"synced"}),
		writes:  prometheus.NewCounter(prometheus.CounterOpts{Name: "pegasus_log_writes_total", Help: "Raft log updates written. Many share one batch."}),
		entries: prometheus.NewCounter(prometheus.CounterOpts{Name: "pegasus_log_entries_total", Help: "Raft entries written."}),
		bytes:   prometheus.NewCounter(prometheus.CounterOpts{Name: "pegasus_log_bytes_total", Help: "Bytes written to the raft log store."}),
	}
	reg.MustRegister(l.latency, l.writes, l.entries, l.bytes)
	return l
}

// Batch counts one: for logstore.Options.OnBatch.
func (l *Log) Batch(b logstore.BatchInfo) {
	synced := "no"
	if b.Synced {
		synced = "yes"
	}
	l.latency.WithLabelValues(synced).Observe(b.Latency.Seconds())
	l.writes.Add(float64(b.Writes))
	l.entries.Add(float64(b.Entries))
	l.bytes.Add(float64(b.Bytes))
}
