package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/bytesize"
)

var ycsbGroup = &group{Title: "HBase", About: `One Pegasus node with one replica is compared with HBase 2.6.4 in standalone mode, one after the other.
The mixes are those of YCSB: A has 50 % reads, B 95 % and C 100 %, and the rest are updates. Keys follow
YCSB's zipfian distribution. The load generators are this tool's own, in Go and in Java with each
system's client, and a row is one value of 1,000 bytes instead of ten fields. HBase is filled in key
order, so its files do not overlap. The other systems are filled in random order.

Both systems have 16 partitions and the same block cache, and flush when memtables reach that size. The
data is five times the cache, but less than the machine's memory. Both are warmed up. HBase has a G1 heap
of 16 times the cache, 8 KiB blocks and a handler for each client. It uses ` + "`FSYNC_WAL`" + ` on Hadoop's raw
local file system, without HDFS. The syncs per update show that both systems sync.

Peak is a closed loop. Latency is measured at half of HBase's peak for both systems, and counts from when
an operation was due. The table shows one run. In a short run, a compaction or a pause by the host can raise
the p99 of either system tenfold.`}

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
	flags.DurationVar(&o.warmUp, "ycsb-warm-up", 2*time.Minute, "load before the first run of the rows hbase and ycsb-*, for the JVM's compiler")
	flags.TextVar(&o.cache, "ycsb-cache", o.cache, "`SIZE` of the block cache of both systems in the row hbase; the data is five times that")
	flags.IntVar(&o.clients, "ycsb-clients", 64, "clients in the rows hbase and ycsb-*")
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

// ycsbSetUp says where a system runs, and with how much data and memory.
type ycsbSetUp struct {
	dir       string
	rows      int64
	heapBytes int64 // of a JVM
	// A system has either a limit, within which it sizes its caches itself, or a cache size.
	limit *cgroup
	cache bytesize.Size
}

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
		at := ycsbSetUp{dir: filepath.Join(r.dir, "ycsb"), rows: r.ycsb.rows(), cache: r.ycsb.cache, heapBytes: hbaseHeapPerCache * int64(r.ycsb.cache)}
		if y.HBase, err = r.runSystem("HBase", at, nil); err != nil {
			return err
		}
		y.Pegasus, err = r.runSystem("Pegasus", at, y.HBase)
		got.YCSB, got.Figures = y, y.figures()
		return err
	})
}

func (r *runner) runSystem(system string, at ycsbSetUp, peer []MixResult) (all []MixResult, err error) {
	err = r.withStore(system, at, func(store ycsbStore) (err error) {
		if err = r.warm(system, store); err == nil {
			all, err = r.runMixes(system, store, r.ycsb.length, peer)
		}
		return err
	})
	return all, err
}

// withStore starts and fills a system, calls use, and removes the system.
func (r *runner) withStore(system string, at ycsbSetUp, use func(ycsbStore) error) error {
	open := map[string]func(ycsbSetUp) (ycsbStore, error){"Pegasus": r.openYCSBNode, "HBase": r.openHBase, "Cassandra": r.openCassandra}
	began := time.Now()
	store, err := open[system](at)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.stderr, "  %s is started and filled after %.0f s\n", system, time.Since(began).Seconds())
	return errors.Join(use(store), store.close())
}

// warm runs the warm-up in parts, each with a number of clients.
func (r *runner) warm(system string, store ycsbStore) error {
	// All clients together would leave the JVM's compiler no processor, and it would finish during the runs.
	clients := []int{r.ycsb.clients, 2, 2, 2, 2, r.ycsb.clients}
	o := bench.Options{Workload: bench.Mixed, ReadPercent: ycsbMixes[0].readPercent, Duration: r.ycsb.warmUp / time.Duration(len(clients))}
	if system == "Pegasus" { // it only has a cache to warm
		clients = clients[:1]
	}
	for _, o.Clients = range clients {
		if _, err := r.runMix(system, "warm-up", store, o); err != nil {
			return err
		}
	}
	return nil
}

// runMixes measures one system. Its fixed rates are those of peer, or else half of its own peaks.
func (r *runner) runMixes(system string, store ycsbStore, length time.Duration, peer []MixResult) (all []MixResult, err error) {
	o := bench.Options{Workload: bench.Mixed, Clients: r.ycsb.clients, Duration: length}
	for i, mix := range ycsbMixes {
		got := MixResult{Mix: mix.name}
		o.ReadPercent, o.Rate = mix.readPercent, 0
		if got.Peak, err = r.runMix(system, system+" "+mix.name, store, o); err != nil {
			return nil, err
		}
		got.Rate = max(1, math.Round(got.Peak.perSecond(false)/2))
		if peer != nil {
			got.Rate = peer[i].Rate
		}
		o.Rate = got.Rate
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
	r.mixRuns++
	o.Seed = r.mixRuns // the rows of an earlier run would be cached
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
	m.At = time.Now().UTC().Truncate(time.Second)
	m.ServerCPU = after - before
	m.Syncs = -1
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
type ycsbNode struct {
	ctx   context.Context
	node  *process
	table *dataset
	cleanups
}

func (r *runner) openYCSBNode(at ycsbSetUp) (_ ycsbStore, err error) {
	settings := noScrub
	if at.limit == nil {
		settings = fmt.Sprintf("storage: {cache_bytes: %[1]s, memtable_bytes: %[1]s}\n", at.cache)
	}
	if err := emptyDir(at.dir); err != nil {
		return nil, err
	}
	cluster, err := pegasusServers(r.options, systemPegasus, 1, at.dir, 1, r.port+portPegasus, settings)
	if err != nil {
		return nil, err
	}
	n := &ycsbNode{ctx: r.ctx, node: cluster.procs[0]}
	defer n.closeOnError(&err)
	n.onClose(cluster.stop)
	n.node.args = at.limit.command(n.node.args...)
	if err := serve(r.ctx, n.node); err != nil {
		return nil, err
	}
	if n.table, err = openDataset(r.ctx, cluster, "ycsb", at.rows); err != nil {
		return nil, err
	}
	n.onClose(n.table.close)
	ctx, cancel := n.node.whileAlive(r.ctx)
	defer cancel()
	if err := errors.Join(n.table.fillAll(ctx), n.node.Ended()); err != nil {
		return nil, err
	}
	n.table.zipfRows = uint64(n.table.rows)
	_, err = settle(r.ctx, n.server())
	return n, err
}

func (n *ycsbNode) run(o bench.Options) (*Measure, error) {
	m, err := runZipfian(n.ctx, &n.table.scattered, o)
	return m, errors.Join(err, n.node.Ended())
}

func (n *ycsbNode) server() int { return n.node.Pid() }

// runZipfian counts a missing row as an error.
func runZipfian(ctx context.Context, d *scattered, o bench.Options) (*Measure, error) {
	o.KeySpace = zipfDraws
	o.ValueBytes = datasetValueBytes
	o.Timeout = stallTimeout
	res, err := bench.Run(ctx, d, o)
	if err != nil {
		return nil, err
	}
	m := &Measure{}
	m.take(res)
	m.Errors += res.Total.Misses
	return m, ctx.Err()
}
