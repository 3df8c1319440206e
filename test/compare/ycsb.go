package main

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/bytesize"
)

var ycsbGroup = &group{Title: "HBase", About: `One Pegasus node with one replica is compared with HBase 2.6.4 in standalone mode, one after the other.
The mixes are those of YCSB: A has 50 % reads, B 95 % and C 100 %, and the rest are updates. Keys follow
YCSB's zipfian distribution. The load generators are this tool's own, in Go and in Java with each
system's client, and a row is one value of 1,000 bytes instead of ten fields.

Both systems have 16 partitions and the same block cache, and flush when memtables reach that size. The
data is five times the cache, but less than the machine's memory. Both are warmed up. HBase has a G1 heap
of 16 times the cache, 8 KiB blocks and a handler for each client. It uses ` + "`FSYNC_WAL`" + ` on Hadoop's raw
local file system, without HDFS. The syncs per update show that both systems sync.

Peak is a closed loop. Latency is measured at half of HBase's peak for both systems, and counts from when
an operation was due.`}

var ycsbRows = []row{{name: "hbase", what: "YCSB", special: measureYCSB, group: ycsbGroup}}

// ycsbOptions are those of the comparison with HBase.
type ycsbOptions struct {
	length  time.Duration
	warmUp  time.Duration
	cache   bytesize.Size
	clients int
}

func (o *ycsbOptions) register(flags *flag.FlagSet) {
	o.cache = 256 << 20
	flags.DurationVar(&o.length, "ycsb", 5*time.Minute, "length of each run of the row hbase; a mix has two for each system")
	flags.DurationVar(&o.warmUp, "ycsb-warm-up", time.Minute, "load before the first of them, for the JVM's compiler")
	flags.TextVar(&o.cache, "ycsb-cache", o.cache, "`SIZE` of the block cache of both systems in the row hbase; the data is five times that")
	flags.IntVar(&o.clients, "ycsb-clients", 64, "clients in the row hbase")
}

func (o *ycsbOptions) validate() error {
	if o.length < time.Second || o.warmUp < time.Second || o.cache < 32<<20 || o.clients < 1 {
		return fmt.Errorf("%w: want --ycsb and --ycsb-warm-up of 1s or more, --ycsb-cache of 32MiB or more, and --ycsb-clients above 0", errUsage)
	}
	return nil
}

func (o *ycsbOptions) rows() int64 { return 5 * int64(o.cache) / datasetValueBytes }

// ycsbMixes are measured in this order, so that the read-only one follows the others' compactions.
var ycsbMixes = []struct {
	name        string
	readPercent int
}{{"A", 50}, {"B", 95}, {"C", 100}}

// ycsbStore is a filled system under YCSB's load.
type ycsbStore interface {
	run(o bench.Options) (*Measure, error)
	server() (pid int)
	close() error
}

// MixResult is what one system achieved on one mix.
type MixResult struct {
	Mix   string   `json:"mix"`
	Peak  *Measure `json:"peak"`
	Rate  float64  `json:"rate"` // offered to Fixed
	Fixed *Measure `json:"fixed"`
}

// YCSB holds both systems' results, in the order of ycsbMixes.
type YCSB struct {
	Clients int           `json:"clients"`
	Cache   bytesize.Size `json:"cache"`
	Pegasus []MixResult   `json:"pegasus"`
	HBase   []MixResult   `json:"hbase"`
}

func measureYCSB(r *runner, w *row) (*Special, error) {
	command := fmt.Sprintf("make bench ROWS=%s COMPARE='--ycsb %s --ycsb-warm-up %s --ycsb-cache %s --ycsb-clients %d'",
		w.name, r.ycsb.length, r.ycsb.warmUp, r.ycsb.cache, r.ycsb.clients)
	return watched(command, func(got *Special) (err error) {
		y := &YCSB{Clients: r.ycsb.clients, Cache: r.ycsb.cache}
		if y.HBase, err = r.runMixes("HBase", r.openHBase, r.ycsb.warmUp, nil); err != nil {
			return err
		}
		// Pegasus only has a cache to warm.
		y.Pegasus, err = r.runMixes("Pegasus", r.openYCSBNode, r.ycsb.warmUp/4, y.HBase)
		got.YCSB, got.Figures = y, y.figures()
		return err
	})
}

// runMixes measures one system. Its fixed rates are those of peer, or else half of its own peaks.
func (r *runner) runMixes(system string, open func() (ycsbStore, error), warmUp time.Duration, peer []MixResult) (all []MixResult, err error) {
	began := time.Now()
	store, err := open()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.close()) }()
	fmt.Fprintf(r.stderr, "  %s is started and filled after %.0f s\n", system, time.Since(began).Seconds())
	// The warm-up is printed in parts, which shows whether the rate has levelled off.
	const warmUpParts = 4
	o := bench.Options{Workload: bench.Mixed, Clients: r.ycsb.clients, ReadPercent: ycsbMixes[0].readPercent, Duration: warmUp / warmUpParts}
	for range warmUpParts {
		o.Seed++
		if _, err := r.runMix(system, "warm-up", store, o); err != nil {
			return nil, err
		}
	}
	for i, mix := range ycsbMixes {
		got := MixResult{Mix: mix.name}
		o.ReadPercent, o.Duration, o.Rate, o.Seed = mix.readPercent, r.ycsb.length, 0, o.Seed+1
		if got.Peak, err = r.runMix(system, system+" "+mix.name, store, o); err != nil {
			return nil, err
		}
		got.Rate = max(1, math.Round(got.Peak.perSecond(false)/2))
		if peer != nil {
			got.Rate = peer[i].Rate
		}
		o.Rate, o.Seed = got.Rate, o.Seed+1
		if got.Fixed, err = r.runMix(system, system+" "+mix.name, store, o); err != nil {
			return nil, err
		}
		all = append(all, got)
	}
	return all, nil
}

// runMix is one run. It fails if the kernel saw updates acknowledged with too few syncs: each client
// waits for its update, so one sync can cover at most one of each.
func (r *runner) runMix(system, name string, store ycsbStore, o bench.Options) (*Measure, error) {
	pids := []int{store.server()}
	before, err := cpuSeconds(pids)
	if err != nil {
		return nil, err
	}
	var syncs *syncCounter
	if o.Rate == 0 { // starting perf would disturb the latency
		syncs = countSyncs(r.ctx, system, pids)
	}
	m, err := store.run(o)
	calls, counted := syncs.stop()
	if err != nil {
		return nil, err
	}
	after, err := cpuSeconds(pids)
	if err != nil {
		return nil, err
	}
	m.At, m.ServerCPU, m.Syncs = time.Now().UTC().Truncate(time.Second), after-before, -1
	if counted {
		m.Syncs = calls
		if updates := m.Ops * int64(100-o.ReadPercent) / 100; calls < updates/int64(2*o.Clients) {
			return nil, fmt.Errorf("%s acknowledged %d updates with only %d syncs", name, updates, calls)
		}
	}
	fmt.Fprintf(r.stderr, "  %-9s offered %6.0f/s: %6.0f/s  p50 %5.2f  p99 %6.2f  p99.9 %6.2f ms  server CPU %4.0f µs/op  syncs %d  errors %d\n",
		name, o.Rate, m.perSecond(false), m.P50, m.P99, m.P999, cpuPerMillion(m), m.Syncs, m.Errors)
	m.MemoryBytes, err = memoryBytes(pids)
	return m, err
}

func (y *YCSB) figures() (all []Figure) {
	for i, us := range y.Pegasus {
		them := y.HBase[i]
		all = append(all,
			Figure{Key: us.Mix + "-peak", What: us.Mix + ": peak, relative to HBase", Value: quotient(us.Peak.perSecond(false), them.Peak.perSecond(false)), Unit: "x"},
			Figure{Key: us.Mix + "-p99", What: us.Mix + ": p99, relative to HBase", Value: quotient(us.Fixed.P99, them.Fixed.P99), Unit: "x"},
			Figure{Key: us.Mix + "-p999", What: us.Mix + ": p99.9, relative to HBase", Value: quotient(us.Fixed.P999, them.Fixed.P999), Unit: "x"})
	}
	return all
}

// ycsbNode is one Pegasus node with YCSB's table.
type ycsbNode struct{ filled }

func (r *runner) openYCSBNode() (_ ycsbStore, err error) {
	l, err := r.openCluster(1, fmt.Sprintf("storage: {cache_bytes: %[1]s, memtable_bytes: %[1]s}\n", r.ycsb.cache))
	if err != nil {
		return nil, err
	}
	n := &ycsbNode{filled{lake: l}}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close())
		}
	}()
	if n.table, err = openDataset(r.ctx, l.cluster, "ycsb", r.ycsb.rows()); err != nil {
		return nil, err
	}
	if err := n.table.fillAll(r.ctx); err != nil {
		return nil, err
	}
	n.table.zipfRows = uint64(n.table.rows)
	_, err = n.settle()
	return n, err
}

func (n *ycsbNode) run(o bench.Options) (*Measure, error) {
	o.KeySpace, o.ValueBytes, o.Timeout = zipfDraws, datasetValueBytes, stallTimeout
	res, err := bench.Run(n.ctx, n.table, o)
	if err != nil {
		return nil, err
	}
	m := &Measure{}
	m.take(res)
	m.Errors += res.Total.Misses
	return m, n.ctx.Err()
}

func (n *ycsbNode) server() int { return n.node().Pid() }
