// Package traffic measures a node's client requests by partition and by client, and keeps an hour of
// their sum. Its memory is bounded: 2 KiB for each active partition and client, and 122 periods.
package traffic

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// window is how often counters restart. Rates cover the last window and the current one.
	window = 5 * time.Second
	// maxClients bounds the pairs of a table and a client. Further clients of a table count as one.
	maxClients = 1024
)

// Request is one that has ended.
type Request struct {
	Partition keys.PartitionID
	Client    unique.Handle[rpc.Identity]
	Write     bool
	Failed    bool
	Bytes     int
	Took      time.Duration
}

// Recorder is safe for concurrent use.
type Recorder struct {
	partitions cells[keys.PartitionID]
	clients    cells[client]

	mu           sync.Mutex // guards what follows, and each cell's last
	older, newer time.Time  // when the last window and the current one began
	period       counts     // of all partitions, from periodAt to newer
	periodAt     time.Time
	history      []period // oldest first
}

type client struct {
	table int32
	who   unique.Handle[rpc.Identity]
}

type period struct {
	began time.Time
	rates admin.Measured
}

var others = unique.Make(rpc.Identity{})

// New returns a recorder that starts at now.
func New(now time.Time) *Recorder { return &Recorder{older: now, newer: now, periodAt: now} }

// Record counts a request. It takes no lock unless its partition or client has been idle.
func (r *Recorder) Record(q Request) {
	bucket := admin.LatencyBucket(q.Took)
	r.partitions.of(q.Partition, 0).add(&q, bucket)
	c := r.clients.of(client{q.Partition.Table, q.Client}, maxClients)
	if c == nil {
		c = r.clients.of(client{q.Partition.Table, others}, 0)
	}
	c.add(&q, bucket)
}

// Roll starts a new window if that is due. Call it about once a second.
func (r *Recorder) Roll(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.newer) < window {
		return
	}
	r.older, r.newer = r.newer, now
	r.partitions.roll(r.period.add)
	r.clients.roll(func(*counts) {})
	if lasted := now.Sub(r.periodAt); lasted >= admin.HistoryStep {
		r.history = append(r.history, period{r.periodAt, r.period.rates(lasted)})
		r.history = slices.DeleteFunc(r.history, func(p period) bool { return now.Sub(p.began) > admin.HistoryLength+2*admin.HistoryStep })
		r.period, r.periodAt = counts{}, now
	}
}

// Report returns the rates of all that were not idle.
func (r *Recorder) Report(now time.Time, history bool) admin.NodeTraffic {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := admin.NodeTraffic{Partitions: []admin.Measured{}, Clients: []admin.Measured{}, History: []admin.Measured{}}
	measure := func(c *cell) admin.Measured {
		sum := c.read((*atomic.Int64).Load)
		sum.add(&c.last)
		return sum.rates(now.Sub(r.older))
	}
	current := r.period
	for id, c := range r.partitions.all() {
		m := measure(c)
		m.Table, m.Partition = id.Table, id.Index
		out.Partitions = append(out.Partitions, m)
		current.add(new(c.read((*atomic.Int64).Load)))
	}
	for key, c := range r.clients.all() {
		m := measure(c)
		m.Table = key.table
		m.Host = key.who.Value().Host
		m.Identity = key.who.Value().Name
		out.Clients = append(out.Clients, m)
	}
	if history {
		for _, p := range slices.Backward(append(slices.Clone(r.history), period{r.periodAt, current.rates(now.Sub(r.periodAt))})) {
			p.rates.AgeMS = now.Sub(p.began).Milliseconds()
			out.History = append(out.History, p.rates)
		}
	}
	return out
}

// The counters of a cell, followed by the buckets of latencies.
const (
	reads = iota
	writes
	bytes
	failures
	latencies
)

type counts [latencies + admin.LatencyBuckets]int64

func (c *counts) add(other *counts) {
	for i, n := range other {
		c[i] += n
	}
}

func (c *counts) rates(over time.Duration) admin.Measured {
	seconds := max(over, time.Second).Seconds()
	rate := func(n int64) float64 { return math.Round(1000*float64(n)/seconds) / 1000 }
	m := admin.Measured{Reads: rate(c[reads]), Writes: rate(c[writes]), Bytes: rate(c[bytes]), Errors: rate(c[failures]), Latency: map[int]float64{}}
	for bucket, n := range c[latencies:] {
		if n > 0 {
			m.Latency[bucket] = rate(n)
		}
	}
	return m
}

// cell counts for one partition or client.
type cell struct {
	now  [len(counts{})]atomic.Int64
	last counts // of the last window
}

func (c *cell) add(q *Request, bucket int) {
	if q.Write {
		c.now[writes].Add(1)
	} else {
		c.now[reads].Add(1)
	}
	if q.Failed {
		c.now[failures].Add(1)
	}
	c.now[bytes].Add(int64(q.Bytes))
	c.now[latencies+bucket].Add(1)
}

func (c *cell) read(get func(*atomic.Int64) int64) (out counts) {
	for i := range c.now {
		out[i] = get(&c.now[i])
	}
	return out
}

// cells is a map that is read without a lock, and replaced to change it.
type cells[K comparable] struct {
	current atomic.Pointer[map[K]*cell]
	mu      sync.Mutex // orders replacements
}

func (s *cells[K]) all() map[K]*cell {
	if m := s.current.Load(); m != nil {
		return *m
	}
	return nil
}

// of returns the cell of a key, or nil if it is new and there are limit cells already (0 = no limit).
func (s *cells[K]) of(key K, limit int) *cell {
	all := s.all()
	if c := all[key]; c != nil || limit > 0 && len(all) >= limit {
		return c
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[K]*cell{key: new(cell)}
	maps.Copy(next, s.all()) // another request may have added it
	s.current.Store(&next)
	return next[key]
}

// roll ends the window, passes on what each cell has counted in it, and drops the idle ones.
func (s *cells[K]) roll(visit func(*counts)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[K]*cell{}
	for key, c := range s.all() {
		c.last = c.read(func(n *atomic.Int64) int64 { return n.Swap(0) })
		visit(&c.last)
		if c.last[reads]+c.last[writes] > 0 {
			next[key] = c
		}
	}
	s.current.Store(&next)
}
