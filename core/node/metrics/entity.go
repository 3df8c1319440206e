package metrics

import (
	"fmt"
	"strconv"
)

// Entity is what metrics are of, in the JSON form: a server, a replica, a disk.
type Entity struct {
	Type       string
	ID         string
	Attributes map[string]string
	Metrics    []Metric
}

// Metric is a number, or percentiles, with what tools want to know of it.
type Metric struct {
	Name, Unit, Desc string
	Type             string // Gauge, Counter, VolatileCounter or Percentile
	Value            int64
	Percentiles      *Percentiles // instead of Value
}

// Percentiles of durations in ns.
type Percentiles struct{ P50, P90, P95, P99, P999 uint64 }

// Gauge returns a metric that goes up and down.
func Gauge(name, unit, desc string, value int64) Metric {
	return Metric{Name: name, Unit: unit, Desc: desc, Type: "Gauge", Value: value}
}

// Counter returns a metric that only goes up.
func Counter(name, unit, desc string, value int64) Metric {
	return Metric{Name: name, Unit: unit, Desc: desc, Type: "Counter", Value: value}
}

// ReplicaEntity is the entity of a replica without metrics.
func ReplicaEntity(table, index int32) Entity {
	t, i := strconv.Itoa(int(table)), strconv.Itoa(int(index))
	return Entity{Type: "replica", ID: "replica@" + t + "." + i, Attributes: map[string]string{"table_id": t, "partition_id": i}}
}

// Entities returns one entity for each replica.
func (g *Registry) Entities() []Entity {
	replicas, _ := g.all()
	out := make([]Entity, 0, len(replicas))
	for _, r := range replicas {
		e := ReplicaEntity(r.partition.Table, r.partition.Index)
		e.Metrics = r.metrics()
		out = append(out, e)
	}
	return out
}

func (r *Replica) metrics() []Metric {
	var out []Metric
	for op := range opCount {
		s := &r.ops[op]
		total, recent := s.total(), s.recent()
		name := op.String()
		out = append(out,
			Counter(name+"_requests", "Requests", "The number of "+name+" requests", int64(total.total())),
			Counter(name+"_bytes", "Bytes", "The bytes of "+name+" requests", s.bytes.Load()),
			Metric{
				Name: name + "_latency_ns", Unit: "NanoSeconds", Desc: "The latency of " + name + " requests", Type: "Percentile",
				Percentiles: recent.percentiles(),
			})
	}
	out = append(out,
		Counter("dup_requests", "Requests", "The number of requests from duplication", 0),
		Counter("read_capacity_units", "CapacityUnits", "The capacity units of reads", r.readUnits.Load()),
		Counter("write_capacity_units", "CapacityUnits", "The capacity units of writes", r.writeUnits.Load()),
		Counter("read_expired_values", "Values", "The number of expired rows that reads skipped", r.Hidden.Expired.Load()),
		Counter("read_filtered_values", "Values", "The number of rows that a read's filters left out", r.Hidden.Filtered.Load()),
		Counter("abnormal_read_requests", "Requests", "The number of slow or large reads", r.Abnormal.Load()),
		Counter("backup_requests", "Requests", "The number of requests that any replica may answer", r.Backup.Load()),
		Counter("splitting_rejected_read_requests", "Requests", "The number of reads sent to the wrong partition", r.SplitRejected[0].Load()),
		Counter("splitting_rejected_write_requests", "Requests", "The number of writes sent to the wrong partition", r.SplitRejected[1].Load()),
	)
	for c := range classCount {
		out = append(out,
			Counter("throttling_delayed_"+classNames[c]+"_requests", "Requests", "The number of delayed requests", r.Delayed[c].Load()),
			Counter("throttling_rejected_"+classNames[c]+"_requests", "Requests", "The number of rejected requests", r.Rejected[c].Load()))
	}
	return out
}

func (c *counted) percentiles() *Percentiles {
	return &Percentiles{c.quantile(0.5), c.quantile(0.9), c.quantile(0.95), c.quantile(0.99), c.quantile(0.999)}
}

// PerfCounter is a number of the counter system before this one, which some tools still ask for.
type PerfCounter struct {
	Name  string  `json:"name"`
	Type  string  `json:"type"`
	Value float64 `json:"value"`
}

// PerfCounters returns rates and counts over the last full window, of each replica. There is none of the node: tools add up what they find.
func (g *Registry) PerfCounters() []PerfCounter {
	replicas, window := g.all()
	seconds := window.Seconds()
	if seconds <= 0 {
		seconds = 1
	}
	out := []PerfCounter{}
	for op := range opCount {
		name := "replica*app.pegasus*" + op.String()
		for _, r := range replicas {
			calls, bytes := r.ops[op].window()
			out = append(out,
				PerfCounter{fmt.Sprintf("%s_qps@%s", name, r.partition), "RATE", float64(calls) / seconds},
				PerfCounter{fmt.Sprintf("%s_bytes@%s", name, r.partition), "RATE", float64(bytes) / seconds})
		}
	}
	for _, r := range replicas {
		out = r.appendRecent(out)
	}
	return out
}
