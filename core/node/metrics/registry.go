package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Registry holds the counters of all replicas of a node. It is a prometheus.Collector, and safe for concurrent use.
type Registry struct {
	tableName func(table int32) string

	mu       sync.Mutex // guards what follows
	replicas map[keys.PartitionID]*Replica
	gone     map[int32]*tableTotals // of replicas that left, by table (M3)
	rolled   time.Time
	window   time.Duration // length of the last full window
}

// NewRegistry returns an empty registry. tableName names a table for labels; "" stands for one whose name is not known.
func NewRegistry(tableName func(table int32) string) *Registry {
	return &Registry{tableName: tableName, replicas: map[keys.PartitionID]*Replica{}, gone: map[int32]*tableTotals{}}
}

// Replica returns the counters of a replica, new ones if it has none yet.
func (g *Registry) Replica(p keys.PartitionID) *Replica {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.replicas[p]
	if r == nil {
		r = &Replica{partition: p}
		g.replicas[p] = r
	}
	return r
}

// Forget drops the counters of a replica that left; what they count stays with the table.
func (g *Registry) Forget(p keys.PartitionID) {
	known := g.tableName(p.Table) != ""
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.replicas[p]
	if r == nil {
		return
	}
	delete(g.replicas, p)
	if !known { // the table has gone first: Keep is not called again for that
		return
	}
	if g.gone[p.Table] == nil {
		g.gone[p.Table] = &tableTotals{}
	}
	g.gone[p.Table].add(r)
}

// Keep drops what is left of tables that are no more.
func (g *Registry) Keep(exists func(table int32) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.gone, func(table int32, _ *tableTotals) bool { return !exists(table) })
}

// Roll starts a new window (M4). Whoever owns the registry calls it every few seconds.
func (g *Registry) Roll(now time.Time) {
	g.mu.Lock()
	if !g.rolled.IsZero() {
		g.window = now.Sub(g.rolled)
	}
	g.rolled = now
	all := g.sorted()
	g.mu.Unlock()
	for _, r := range all {
		for op := range r.ops {
			r.ops[op].roll()
		}
		r.rollRecent()
	}
}

// sorted lists the replicas; the caller holds mu.
func (g *Registry) sorted() []*Replica {
	return slices.SortedFunc(maps.Values(g.replicas), func(a, b *Replica) int {
		return cmp.Or(cmp.Compare(a.partition.Table, b.partition.Table), cmp.Compare(a.partition.Index, b.partition.Index))
	})
}

func (g *Registry) all() (_ []*Replica, window time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sorted(), g.window
}

// tableTotals sums the replicas of a table.
type tableTotals struct {
	latency               [opCount]counted
	bytes, errors         [opCount]int64
	readUnits, writeUnits int64
	delayed, rejected     [classCount]int64
	swept                 int64
}

func (t *tableTotals) add(r *Replica) {
	for op := range r.ops {
		c := r.ops[op].total()
		t.latency[op].add(&c)
		t.bytes[op] += r.ops[op].bytes.Load()
		t.errors[op] += r.ops[op].errors.Load()
	}
	t.readUnits += r.readUnits.Load()
	t.writeUnits += r.writeUnits.Load()
	for c := range t.delayed {
		t.delayed[c] += r.Delayed[c].Load()
		t.rejected[c] += r.Rejected[c].Load()
	}
	t.swept += r.Swept.Load()
}

// totals sums all replicas by table, those that left included.
func (g *Registry) totals() map[int32]*tableTotals {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := map[int32]*tableTotals{}
	for table, t := range g.gone {
		copied := *t
		out[table] = &copied
	}
	for p, r := range g.replicas {
		if out[p.Table] == nil {
			out[p.Table] = &tableTotals{}
		}
		out[p.Table].add(r)
	}
	return out
}

var (
	descDuration = prometheus.NewDesc("pegasus_request_duration_seconds",
		"Time from a request's arrival to its response.", []string{"table", "op"}, nil)
	descBytes = prometheus.NewDesc("pegasus_request_bytes_total",
		"Bytes of keys and values in requests and responses.", []string{"table", "op"}, nil)
	descErrors = prometheus.NewDesc("pegasus_request_errors_total",
		"Requests that failed with a routing or overload error.", []string{"table", "op"}, nil)
	descUnits = prometheus.NewDesc("pegasus_capacity_units_total",
		"Requests in units of 4 KiB, at least one each.", []string{"table", "class"}, nil)
	descThrottled = prometheus.NewDesc("pegasus_throttled_requests_total",
		"Requests that a throttle of the table delayed or rejected.", []string{"table", "class", "verdict"}, nil)
	descSwept = prometheus.NewDesc("pegasus_swept_rows_total",
		"Expired rows, and tombstones of linked tables, that the sweep proposed to remove.", []string{"table"}, nil)
)

// Describe implements prometheus.Collector.
func (g *Registry) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descDuration, descBytes, descErrors, descUnits, descThrottled, descSwept} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (g *Registry) Collect(ch chan<- prometheus.Metric) {
	for table, t := range g.totals() {
		t.collect(ch, g.Label(table))
	}
}

// Label is the table's name, or its id where the name is not known: two tables must not have the same label.
func (g *Registry) Label(table int32) string {
	if name := g.tableName(table); name != "" {
		return name
	}
	return strconv.Itoa(int(table))
}

func (t *tableTotals) collect(ch chan<- prometheus.Metric, table string) {
	counter := func(d *prometheus.Desc, v int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), append([]string{table}, labels...)...)
	}
	for op := range opCount {
		c := &t.latency[op]
		n := c.total()
		if n == 0 && t.errors[op] == 0 {
			continue
		}
		ch <- prometheus.MustNewConstHistogram(descDuration, n, float64(c.sumNano)/1e9, c.bounds(), table, op.String())
		counter(descBytes, t.bytes[op], op.String())
		counter(descErrors, t.errors[op], op.String())
	}
	counter(descUnits, t.readUnits, "read")
	counter(descUnits, t.writeUnits, "write")
	for c := range classCount {
		counter(descThrottled, t.delayed[c], classNames[c], "delayed")
		counter(descThrottled, t.rejected[c], classNames[c], "rejected")
	}
	counter(descSwept, t.swept)
}
