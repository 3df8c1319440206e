package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
)

// row is one line of the page: a workload on Pegasus and, where there is one, on a rival.
type row struct {
	name string
	what string
	// us and rival are the systems, rival "" where there is none.
	us, rival string
	bench     bench.Options
	// parts of the table; 16 where it is 0.
	parts int
	// yields: its load process has the lowest priority, to stand for one on another machine.
	yields bool
	// onePartition: all keys are in one partition.
	onePartition bool
	// tune tries the rival's shapes for this row; other rows take what was best for the row named here, or the first shape.
	tune   bool
	likeOf string
	// rowsPerSecond is the unit of the throughput, rather than operations.
	rowsPerSecond bool
	// special rows measure something else than throughput, and are shown together with those of their group.
	special func(*runner, *row) (*Special, error)
	group   *group
	// filled rows share the runner's filled node.
	filled bool
}

// group is a section of the page. About, if not "", says how its rows are measured.
type group struct {
	Title, About string
	// Optional omits the section until one of its rows is recorded.
	Optional bool
}

var (
	idleGroup     = &group{Title: "Idle cost and restart"}
	failoverGroup = &group{Title: "Failover"}
)

const (
	valueBytes  = 256
	manyKeys    = 100_000
	readKeys    = 20_000 // all of them are written first
	rowsOfAScan = 100
	parts       = 16
)

func writes(clients, bytes int) bench.Options {
	return bench.Options{Workload: string(bench.Write), Clients: clients, ValueBytes: bytes, KeySpace: manyKeys}
}

func mixed(readPercent int) bench.Options {
	return bench.Options{Workload: bench.Mixed, ReadPercent: readPercent, Clients: 256, ValueBytes: valueBytes, KeySpace: readKeys}
}

// rows in the order of the page.
var rows = slices.Concat(coldRows, coldYCSBRows, clusterRows, sitesRows, ycsbRows, fillRows, linkRows, movingRows, jobRows, ttlRows, lakeRows, sparkRows, secureRows)

// clusterRows are about one cluster, most of them beside another system.
var clusterRows = []row{
	{name: "write64", what: "writes, 64 clients", us: systemPegasus, rival: systemEtcd, tune: true, bench: writes(64, valueBytes)},
	{name: "write2048", what: "writes, 2,048 clients", us: systemPegasus, rival: systemEtcd, tune: true, bench: writes(2048, valueBytes)},
	{name: "multiput", what: "multi_put of 100 keys, 64 clients, keys/s", us: systemPegasus, rival: systemEtcd, likeOf: "write64", rowsPerSecond: true,
		bench: bench.Options{Workload: string(bench.MultiPut), Clients: 64, KeysPerOp: 100, ValueBytes: valueBytes, KeySpace: 2_000}},
	{name: "read256", what: "linearizable reads, 256 clients", us: systemPegasus, rival: systemEtcd, tune: true,
		bench: bench.Options{Workload: string(bench.Read), Clients: 256, ValueBytes: valueBytes, KeySpace: readKeys}},
	{name: "redis-write64", what: "one node, one replica: writes, 64 clients", us: systemPegasusOne, rival: systemRedis, tune: true, bench: writes(64, valueBytes)},
	{name: "redis-read64", what: "one node, one replica: reads, 64 clients", us: systemPegasusOne, rival: systemRedis, tune: true,
		bench: bench.Options{Workload: string(bench.Read), Clients: 64, ValueBytes: valueBytes, KeySpace: readKeys}},
	{name: "spread", what: "one partition, many hash keys: puts, 64 clients", us: systemPegasus, onePartition: true, bench: spread(10_000)},
	{name: "hotkey", what: "one hash key: puts, 64 clients", us: systemPegasus, onePartition: true, bench: spread(1)},
	{name: "incr", what: "one hash key: incr, 64 clients", us: systemPegasus, onePartition: true,
		bench: bench.Options{Workload: string(bench.Incr), Clients: 64, KeySpace: 1}},
	{name: "mixed50", what: "half reads, half writes, 256 clients", us: systemPegasus, rival: systemEtcd, likeOf: "write64", bench: mixed(50)},
	{name: "mixed95", what: "95 % reads, 256 clients", us: systemPegasus, rival: systemEtcd, likeOf: "read256", bench: mixed(95)},
	{name: "write1k", what: "writes of 1 KiB, 64 clients", us: systemPegasus, rival: systemEtcd, likeOf: "write64", bench: writes(64, 1<<10)},
	{name: "write16k", what: "writes of 16 KiB, 64 clients", us: systemPegasus, rival: systemEtcd, likeOf: "write64",
		bench: bench.Options{Workload: string(bench.Write), Clients: 64, ValueBytes: 16 << 10, KeySpace: 10_000}},
	{name: "scan", what: "scans of 100 rows, 64 clients, rows/s", us: systemPegasus, rival: systemEtcd, likeOf: "read256", rowsPerSecond: true,
		bench: bench.Options{Workload: string(bench.Scan), Clients: 64, ScanRows: rowsOfAScan, ValueBytes: valueBytes, KeySpace: 1_000}},
	{name: "parts1", what: "1 partition: writes, 256 clients", us: systemPegasus, parts: 2, onePartition: true, bench: writes(256, valueBytes)},
	{name: "parts64", what: "64 partitions: writes, 256 clients", us: systemPegasus, parts: 64, bench: writes(256, valueBytes)},
	{name: "parts1024", what: "1,024 partitions: writes, 256 clients", us: systemPegasus, parts: 1024, bench: writes(256, valueBytes)},
	{name: "idle", what: "1,024 partitions x 3 replicas on 3 nodes, idle", us: systemPegasus, special: measureIdle, group: idleGroup},
	{name: "failover", what: "leader killed with kill -9 under load", us: systemPegasus, special: measureFailover, group: failoverGroup},
	{name: "neighbours", what: "a quiet table beside a flooded one", us: systemPegasus, special: measureNeighbours, group: neighbourGroup},
}

func spread(keySpace int64) bench.Options {
	o := writes(64, valueBytes)
	o.KeySpace = keySpace
	return o
}

// reads says whether a row's workload looks for rows that must be there.
func (r *row) reads() bool {
	return r.bench.Workload == string(bench.Read) || r.bench.Workload == string(bench.Scan) || r.bench.Workload == bench.Mixed
}

// table is the one that the row works on: rows of one shape and size of value share it.
func (r *row) table() (name string, partitions int) {
	n := r.parts
	n = cmp.Or(n, parts)
	return fmt.Sprintf("compare_%d_%d", n, r.bench.ValueBytes), n
}

// options of a run of the row.
func (r *row) options(seconds, warmUp time.Duration) bench.Options {
	o := r.bench
	o.Duration = seconds
	o.WarmUp = warmUp
	o.Seed = 1
	return o
}

// pick finds rows by name, all of them for "". A name that ends in * stands for all that begin so.
func pick(names string) ([]row, error) {
	if names == "" {
		return rows, nil
	}
	if names == headlineName {
		names = strings.Join(headlineRows, ",")
	}
	var picked []row
	for name := range strings.SplitSeq(names, ",") {
		before := len(picked)
		for _, r := range rows {
			if prefix, ok := strings.CutSuffix(name, "*"); r.name == name || ok && strings.HasPrefix(r.name, prefix) {
				picked = append(picked, r)
			}
		}
		if len(picked) == before {
			return nil, fmt.Errorf("%w: no row %q; there are %s", errUsage, name, strings.Join(rowNames(), ", "))
		}
	}
	return picked, nil
}

func rowNames() []string {
	all := make([]string, len(rows))
	for i, r := range rows {
		all[i] = r.name
	}
	return all
}
