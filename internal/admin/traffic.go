package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// TrafficPath serves a NodeTraffic on the data listener of every node.
const TrafficPath = "/trafficz"

// Rates describe the client requests of some seconds.
type Rates struct {
	Reads     float64         `json:"reads"`      // per second, including failed ones
	Writes    float64         `json:"writes"`     // per second, including failed ones
	Bytes     float64         `json:"bytes"`      // of keys and values, per second
	Errors    float64         `json:"errors"`     // requests per second that were refused, dropped or failed
	P99Micros int64           `json:"p99_micros"` // of the time in the node; up to a quarter too high
	latency   map[int]float64 // as in Measured, until setP99
}

// LatencyBuckets has four buckets for each power of two of microseconds, up to some minutes.
const LatencyBuckets = 4 * 26

// LatencyBucket returns the bucket of a latency.
func LatencyBucket(d time.Duration) int {
	micros := uint64(max(d.Microseconds(), 4))
	exponent := bits.Len64(micros) - 3
	return min(4*exponent+int(micros>>exponent&3), LatencyBuckets-1)
}

// Requests is the sum of reads and writes.
func (r *Rates) Requests() float64 { return r.Reads + r.Writes }

// add adds the rates of other requests in the same period.
func (r *Rates) add(m *Measured) {
	r.Reads += m.Reads
	r.Writes += m.Writes
	r.Bytes += m.Bytes
	r.Errors += m.Errors
	if r.latency == nil {
		r.latency = map[int]float64{}
	}
	for bucket, n := range m.Latency {
		r.latency[bucket] += n
	}
}

func (r *Rates) setP99() {
	var total, seen float64
	for _, n := range r.latency {
		total += n
	}
	for _, bucket := range slices.Sorted(maps.Keys(r.latency)) {
		r.P99Micros = int64(5+bucket%4) << (bucket / 4)
		seen += r.latency[bucket]
		if seen >= 0.99*total {
			break
		}
	}
	r.latency = nil
}

// Measured is what a node has counted for a partition, a client or a period, per second.
type Measured struct {
	Table     int32  `json:"table_id,omitempty"`
	Partition int32  `json:"partition,omitempty"`
	Host      string `json:"host,omitempty"`
	Identity  string `json:"identity,omitempty"`
	AgeMS     int64  `json:"age_ms,omitempty"` // of the period's beginning

	Reads   float64         `json:"reads,omitempty"`
	Writes  float64         `json:"writes,omitempty"`
	Bytes   float64         `json:"bytes,omitempty"`
	Errors  float64         `json:"errors,omitempty"`
	Latency map[int]float64 `json:"latency,omitempty"` // by LatencyBucket
}

// NodeTraffic is what one node has served. It holds no keys.
type NodeTraffic struct {
	Partitions []Measured `json:"partitions"`
	Clients    []Measured `json:"clients"` // for each table
	History    []Measured `json:"history"` // consecutive periods up to now, newest first
}

// HistoryStep and HistoryLength describe Traffic.History.
const (
	HistoryStep   = 30 * time.Second
	HistoryLength = time.Hour
)

// Traffic is the load of a cluster in the last 5 to 10 seconds. Each list starts with the most requests.
type Traffic struct {
	At         time.Time      `json:"at"`
	Tables     []TrafficRow   `json:"tables"`
	Partitions []TrafficRow   `json:"partitions"`
	Nodes      []TrafficRow   `json:"nodes"`
	Clients    []TrafficRow   `json:"clients"`           // for each table
	History    []TrafficPoint `json:"history,omitempty"` // of the last hour, oldest first; a node's ends with its process
	Problems   []string       `json:"problems"`          // nodes that are left out
}

// TrafficRow is the load of a table, partition, node or client.
type TrafficRow struct {
	Table     string `json:"table,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	Node      uint32 `json:"node,omitempty"`     // of a partition: the one that got most of its requests
	Host      string `json:"host,omitempty"`     // of a client; absent for those that a node had no room to tell apart
	Identity  string `json:"identity,omitempty"` // of a client that has authenticated
	Rates
}

// TrafficPoint is the load of all nodes around a time.
type TrafficPoint struct {
	At time.Time `json:"at"`
	Rates
}

// TrafficQuery narrows a Traffic.
type TrafficQuery struct {
	Table   string // "" = all
	Rows    int    // of each list at most
	History bool
}

// nodesAtOnce bounds the nodes that are asked at a time.
const nodesAtOnce = 32

// GatherTraffic asks every data node. It fails only if the control plane does, or the caller may not ask.
func GatherTraffic(ctx context.Context, c Observed, q TrafficQuery) (Traffic, error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return Traffic{}, err
	}
	tables, err := c.Tables(ctx, true)
	if err != nil {
		return Traffic{}, err
	}
	answers, errs := make([]NodeTraffic, len(nodes)), make([]error, len(nodes))
	var calls errgroup.Group
	calls.SetLimit(nodesAtOnce)
	for i, n := range nodes {
		calls.Go(func() error {
			errs[i] = fmt.Errorf("it is %s", n.State)
			if n.State == "alive" {
				answers[i], errs[i] = c.NodeTraffic(ctx, n.Addr, q.History)
			}
			return nil
		})
	}
	_ = calls.Wait() // the errors are in errs
	m := newMerger(tables, q)
	for i, n := range nodes {
		if Refused(errs[i], http.StatusForbidden) {
			return Traffic{}, errs[i]
		} else if errs[i] != nil {
			m.out.Problems = append(m.out.Problems, fmt.Sprintf("node %d (%s) is left out: %v", n.ID, n.Addr, errs[i]))
			continue
		}
		m.add(n.ID, &answers[i])
	}
	return m.finish(), nil
}

// rowKey identifies a TrafficRow within its list.
type rowKey struct {
	table, partition int32
	node             uint32
	host, identity   string
}

// merger sums up the answers of nodes.
type merger struct {
	query                              TrafficQuery
	names                              map[int32]string
	tables, partitions, nodes, clients map[rowKey]*TrafficRow
	busiest                            map[rowKey]float64 // by partition: the requests at its TrafficRow.Node
	history                            []Rates            // by age in steps
	out                                Traffic
}

func newMerger(tables []Table, q TrafficQuery) *merger {
	m := &merger{
		query: q, names: map[int32]string{}, busiest: map[rowKey]float64{}, out: Traffic{At: time.Now().UTC(), Problems: []string{}},
		tables: map[rowKey]*TrafficRow{}, partitions: map[rowKey]*TrafficRow{}, nodes: map[rowKey]*TrafficRow{}, clients: map[rowKey]*TrafficRow{},
	}
	for _, t := range tables {
		m.names[t.ID] = t.Name
		if t.Dropped != nil {
			m.names[t.ID] += " (dropped)"
		}
	}
	return m
}

func (m *merger) row(rows map[rowKey]*TrafficRow, key rowKey) *TrafficRow {
	if rows[key] == nil {
		rows[key] = &TrafficRow{Table: m.names[key.table], Node: key.node, Host: key.host, Identity: key.identity}
	}
	return rows[key]
}

func (m *merger) add(node uint32, t *NodeTraffic) {
	wanted := func(r *Measured) bool { return m.query.Table == "" || m.names[r.Table] == m.query.Table }
	total := m.row(m.nodes, rowKey{node: node})
	for i := range t.Partitions {
		if r := &t.Partitions[i]; wanted(r) {
			key := rowKey{table: r.Table, partition: r.Partition}
			row := m.row(m.partitions, key)
			row.Partition = &r.Partition
			if r.Reads+r.Writes > m.busiest[key] {
				row.Node, m.busiest[key] = node, r.Reads+r.Writes
			}
			row.add(r)
			total.add(r)
			m.row(m.tables, rowKey{table: r.Table}).add(r)
		}
	}
	for i := range t.Clients {
		if r := &t.Clients[i]; wanted(r) {
			m.row(m.clients, rowKey{table: r.Table, host: r.Host, identity: r.Identity}).add(r)
		}
	}
	// Periods are matched by their ages, so the nodes' clocks need not agree.
	for step, i := 0, 0; i < len(t.History) && step <= int(HistoryLength/HistoryStep); {
		if t.History[i].AgeMS < int64(step)*HistoryStep.Milliseconds() {
			i++
			continue
		}
		if step == len(m.history) {
			m.history = append(m.history, Rates{})
		}
		m.history[step].add(&t.History[i])
		step++
	}
}

func (m *merger) finish() Traffic {
	list := func(rows map[rowKey]*TrafficRow) []TrafficRow {
		keys := slices.SortedFunc(maps.Keys(rows), func(a, b rowKey) int {
			return cmp.Or(cmp.Compare(rows[b].Requests(), rows[a].Requests()), cmp.Compare(a.table, b.table),
				cmp.Compare(a.partition, b.partition), cmp.Compare(a.node, b.node), cmp.Compare(a.host, b.host), cmp.Compare(a.identity, b.identity))
		})
		out := []TrafficRow{}
		for _, key := range keys[:min(len(keys), m.query.Rows)] {
			rows[key].setP99()
			out = append(out, *rows[key])
		}
		return out
	}
	m.out.Tables = list(m.tables)
	m.out.Partitions = list(m.partitions)
	m.out.Nodes = list(m.nodes)
	m.out.Clients = list(m.clients)
	for step, rates := range slices.Backward(m.history) {
		rates.setP99()
		m.out.History = append(m.out.History, TrafficPoint{m.out.At.Add(-time.Duration(step) * HistoryStep), rates})
	}
	return m.out
}

// NodeTraffic implements Diagnostics.
func (h *HTTP) NodeTraffic(ctx context.Context, addr string, history bool) (t NodeTraffic, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err = h.ask(ctx, http.MethodGet, fmt.Sprintf("http://%s%s?history=%t", addr, TrafficPath, history), nil, &t)
	if Refused(err, http.StatusNotFound) {
		err = errors.New("its release does not measure traffic: upgrade it")
	}
	return t, err
}
