package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
)

// Shape is how the client library of a system is used. Which one is best is found out by trying.
type Shape struct {
	// Client names the library where a system has several: goRedis, rueidis.
	Client string `json:"client,omitempty"`
	// Connections is the number of client handles that take turns.
	Connections int `json:"connections"`
	// LeaderOnly sends everything to the member that leads now.
	LeaderOnly bool `json:"leader_only,omitempty"`
}

func (s Shape) String() string {
	text := fmt.Sprintf("%d", s.Connections)
	if s.Client != "" {
		text = s.Client + " " + text
	}
	if s.LeaderOnly {
		text += " to the leader"
	}
	return text
}

// loadOrder is what a load process is asked to do: JSON on its standard input.
type loadOrder struct {
	System    string        `json:"system"`
	Endpoints []string      `json:"endpoints"`
	PIDs      []int         `json:"pids"` // of the servers, to be watched
	Table     string        `json:"table,omitempty"`
	Parts     int           `json:"partitions,omitempty"`
	Replicas  int           `json:"replicas,omitempty"`
	Shape     Shape         `json:"shape"`
	Bench     bench.Options `json:"bench"`
	// Secured has the credentials for a secured cluster.
	Secured securityDir `json:"secured,omitempty"`
	// OnePartition sends everything to partition 0 of the table: the keys are chosen so.
	OnePartition bool `json:"one_partition,omitempty"`
	// Fill writes the rows first that the workload reads.
	Fill bool `json:"fill,omitempty"`
	// CountSyncs by the kernel.
	CountSyncs bool `json:"count_syncs,omitempty"`
	// CPUs are the processors of the load process, as taskset takes them; none = all.
	CPUs   string `json:"-"`
	Yields bool   `json:"-"` // see row.yields
}

// Measure is what one run brought: JSON on the standard output of a load process.
type Measure struct {
	At      time.Time `json:"at"`
	Shape   Shape     `json:"shape"`
	Seconds float64   `json:"seconds"`
	Ops     int64     `json:"ops"`
	Rows    int64     `json:"rows"`
	Errors  int64     `json:"errors,omitempty"`
	P50     float64   `json:"p50_ms"`
	P99     float64   `json:"p99_ms"`
	P999    float64   `json:"p999_ms,omitempty"`
	Max     float64   `json:"max_ms"`
	// ServerCPU and LoadCPU are seconds used while measuring.
	ServerCPU float64 `json:"server_cpu_seconds"`
	LoadCPU   float64 `json:"load_cpu_seconds"`
	// Syncs of all servers, -1 when they were not counted.
	Syncs int64 `json:"syncs"`
	// MemoryBytes of all servers at the end.
	MemoryBytes int64 `json:"memory_bytes"`
	// OthersPercent of the machine went to other processes, StolenPercent to other machines on its host.
	OthersPercent float64 `json:"others_percent"`
	StolenPercent float64 `json:"stolen_percent"`
	Load1         float64 `json:"load1"`
}

// driver is a bench.Driver that holds connections.
type driver interface {
	bench.Driver
	Close() error
}

func openDriver(ctx context.Context, o *loadOrder) (driver, error) {
	switch o.System {
	case systemPegasus, systemPegasusOne, systemPegasusSecure:
		return openPegasus(ctx, o)
	case systemEtcd:
		return openEtcd(ctx, o)
	case systemRedis:
		return openRedis(ctx, o)
	}
	return nil, fmt.Errorf("no system %q", o.System)
}

// runLoad is the load process.
func runLoad(ctx context.Context, stdin io.Reader, stdout io.Writer) (err error) {
	var o loadOrder
	if err := json.NewDecoder(stdin).Decode(&o); err != nil {
		return fmt.Errorf("read the order of a load process: %w", err)
	}
	d, err := openDriver(ctx, &o)
	if err != nil {
		return fmt.Errorf("open client of %s: %w", o.System, err)
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if o.Fill {
		if err := fill(ctx, d, o.Bench); err != nil {
			return err
		}
	}
	if err := warmUp(ctx, d, o.Bench); err != nil {
		return err
	}
	m, err := measure(ctx, d, &o)
	if err != nil {
		return err
	}
	return json.NewEncoder(stdout).Encode(m)
}

// fillClients write the rows that a workload reads: enough of them for any system.
const fillClients = 256

func fill(ctx context.Context, d bench.Driver, opts bench.Options) error {
	opts.Clients = fillClients
	res, err := bench.Fill(ctx, d, opts)
	if err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	if n := failures(res); n > 0 {
		return fmt.Errorf("fill: %d operations failed: %v", n, res.Total.Errors)
	}
	return ctx.Err()
}

func failures(res *bench.Result) (n int64) {
	for _, k := range res.Total.Errors {
		n += k
	}
	return n
}

func warmUp(ctx context.Context, d bench.Driver, opts bench.Options) error {
	if opts.WarmUp == 0 {
		return nil
	}
	opts.Duration, opts.WarmUp = opts.WarmUp, 0
	if _, err := bench.Run(ctx, d, opts); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	return ctx.Err()
}

// sample is what is read before and after.
type sample struct {
	servers, own float64
	machine      machineTimes
}

func takeSample(pids []int) (s sample, err error) {
	if s.servers, err = cpuSeconds(pids); err != nil {
		return s, err
	}
	s.own = rusageSeconds(syscall.RUSAGE_SELF)
	s.machine, err = machineNow()
	return s, err
}

func measure(ctx context.Context, d bench.Driver, o *loadOrder) (*Measure, error) {
	m := &Measure{At: time.Now().UTC().Truncate(time.Second), Shape: o.Shape, Syncs: -1, Load1: load1()}
	opts := o.Bench
	opts.WarmUp = 0
	var syncs *syncCounter
	if o.CountSyncs {
		syncs = countSyncs(ctx, o.System, o.PIDs)
	}
	before, err := takeSample(o.PIDs)
	if err != nil {
		return nil, err
	}
	res, err := bench.Run(ctx, d, opts)
	if err != nil {
		return nil, err
	}
	after, err := takeSample(o.PIDs)
	if err != nil {
		return nil, err
	}
	if n, ok := syncs.stop(); ok {
		m.Syncs = n
	}
	m.take(res)
	m.between(before, after)
	if m.MemoryBytes, err = memoryBytes(o.PIDs); err != nil {
		return nil, err
	}
	return m, ctx.Err()
}

func (m *Measure) take(res *bench.Result) {
	m.Seconds = res.Seconds
	m.Ops = res.Total.Ops
	m.Rows = res.Total.Rows
	m.Errors = failures(res)
	m.P50 = millis(res.Total.Latency.P50)
	m.P99 = millis(res.Total.Latency.P99)
	m.Max = millis(res.Total.Latency.Max)
	m.P999 = millis(res.Total.Latency.P999)
}

func millis(us int64) float64 { return float64(us) / 1000 }

func (m *Measure) between(a, b sample) {
	m.ServerCPU, m.LoadCPU = b.servers-a.servers, b.own-a.own
	all := m.Seconds * float64(runtime.NumCPU())
	if all <= 0 {
		return
	}
	m.OthersPercent = max(0, 100*(b.machine.busy-a.machine.busy-m.ServerCPU-m.LoadCPU)/all)
	m.StolenPercent = 100 * (b.machine.stolen - a.machine.stolen) / all
}

// perSecond is the throughput, in rows where ops carry several.
func (m *Measure) perSecond(rows bool) float64 {
	n := m.Ops
	if rows {
		n = m.Rows
	}
	return quotient(float64(n), m.Seconds)
}
