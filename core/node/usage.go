package node

import (
	"errors"
	"fmt"
	"os"
	runtimemetrics "runtime/metrics"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/replica"
)

// storage is what a replica takes on disk and in memory.
type storage struct {
	engine.Metrics
	engine.Contents
}

// storageOf is false for a replica that is closed, or whose files cannot be read.
func (n *Node) storageOf(g Group) (storage, bool) {
	var eng *engine.Engine
	// Contents may read files, so it must not keep the replica from closing.
	if g.ReadApplied(func(v replica.View) error { eng = v.Engine(); return nil }) != nil {
		return storage{}, false
	}
	contents, err := eng.Contents()
	if err != nil && !errors.Is(err, engine.ErrClosed) {
		n.log.Warn("cannot estimate the rows of a replica", "replica", g.ID().String(), "error", err)
	}
	return storage{eng.Metrics(), contents}, err == nil
}

// metrics is the JSON form.
func (s storage) metrics() []metrics.Metric {
	return []metrics.Metric{
		metrics.Gauge("rdb_total_sst_files", "Files", "The number of the replica's files", s.TableFiles),
		metrics.Gauge("rdb_total_sst_size_mb", "MegaBytes", "The size of the replica's files", int64(s.TableBytes/mega)),
		metrics.Gauge("rdb_memtable_mem_usage_bytes", "Bytes", "The size of the data not yet flushed to files", s.UnflushedBytes),
		metrics.Gauge("rdb_estimated_keys", "Keys", "The estimated number of rows", int64(s.Rows)),
		metrics.Gauge("rdb_index_and_filter_blocks_mem_usage_bytes", "Bytes", "The size of the index and filter blocks", int64(s.IndexBytes)),
	}
}

// perfCounters are the rates, and what the node and its replicas use. Tools add up the counters of
// the replicas to get the node's, so nothing is listed under both.
func (n *Node) perfCounters() []metrics.PerfCounter {
	out := n.handler.Metrics().PerfCounters()
	add := func(name string, value float64) {
		out = append(out, metrics.PerfCounter{Name: name, Type: "NUMBER", Value: value})
	}
	for _, g := range n.opts.Host.All() {
		s, ok := n.storageOf(g)
		if !ok {
			continue
		}
		at := "@" + g.ID().Partition.String()
		add("replica*app.pegasus*rdb.estimate_num_keys"+at, float64(s.Rows))
		add("replica*app.pegasus*disk.storage.sst(MB)"+at, float64(s.TableBytes)/mega)
		add("replica*app.pegasus*disk.storage.sst.count"+at, float64(s.TableFiles))
		add("replica*app.pegasus*rdb.memtable.memory_usage"+at, float64(s.UnflushedBytes))
		add("replica*app.pegasus*rdb.index_and_filter_blocks.memory_usage"+at, float64(s.IndexBytes))
	}
	var capacity, available uint64
	for _, d := range n.disksNow() {
		capacity, available = capacity+d.CapacityBytes, available+d.AvailableBytes
	}
	add("replica*eon.replica_stub*disk.capacity.total(MB)", float64(capacity/mega))
	add("replica*eon.replica_stub*disk.available.total(MB)", float64(available/mega))
	add("replica*eon.replica_stub*disk.available.total.ratio", float64(100*available/max(capacity, 1)))
	add("replica*server*memused.res(MB)", float64(residentBytes()/mega))
	if cached := n.opts.BlockCacheBytes; cached != nil {
		add("replica*app.pegasus*rdb.block_cache.memory_usage", float64(cached()))
	}
	return out
}

// MemoryMetric is the memory of this process, as tools ask for it.
func MemoryMetric() metrics.Metric {
	return metrics.Gauge("resident_mem_usage_mb", "MegaBytes", "The resident memory of the process", int64(residentBytes()/mega))
}

// residentBytes asks the kernel, because Pebble allocates caches and memtables outside the Go heap.
// Without /proc it is the memory of the Go runtime.
func residentBytes() uint64 {
	var mapped, resident uint64
	if text, err := os.ReadFile("/proc/self/statm"); err == nil {
		if _, err := fmt.Sscan(string(text), &mapped, &resident); err == nil {
			return resident * uint64(os.Getpagesize())
		}
	}
	samples := []runtimemetrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	runtimemetrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
