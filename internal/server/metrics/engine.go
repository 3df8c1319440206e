package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/engine"
)

var (
	cacheBytes   = gauge("pegasus_block_cache_bytes", "Bytes in the block cache of all replicas.")
	cacheHits    = counter("pegasus_block_cache_hits_total", "Block cache hits.")
	cacheMisses  = counter("pegasus_block_cache_misses_total", "Block cache misses.")
	unflushed    = gauge("pegasus_unflushed_bytes", "Bytes in the memtables of all replicas that are not flushed yet.")
	arenaBytes   = gauge("pegasus_memtable_reserved_bytes", "Memory reserved for memtables, used or not.")
	tableFiles   = gauge("pegasus_engine_files", "Data files of all replicas.")
	l0Files      = gauge("pegasus_engine_l0_files", "Flushed data files of all replicas that are not compacted yet.")
	readAmp      = gauge("pegasus_engine_read_amplification_max", "Read amplification of the worst replica: files that a point read checks.")
	debtBytes    = gauge("pegasus_engine_compaction_debt_bytes", "Estimated bytes that compactions of all replicas still have to write.")
	running      = gauge("pegasus_engine_compactions_running", "Running compactions, including queued ones.")
	queued       = gauge("pegasus_engine_compactions_queued", "Compactions that wait for one of the slots of storage.compactions.")
	flushedBytes = gauge("pegasus_engine_flushed_bytes", "Bytes flushed by this node's replicas since they were opened.")
	rested       = counter("pegasus_engine_merge_rest_seconds_total", "Time that compactions of bulk loads and deleted rows, and manual ones, were throttled in favour of client requests.")
	reclaimed    = counter("pegasus_engine_reclaimed_bytes_total", "Bytes by which automatic compactions of deleted and expired rows have shrunk this node's replicas.")
	compacted    = gauge("pegasus_engine_compacted_bytes", "Bytes compacted by this node's replicas since they were opened.")
)

// Engines shows the storage engines of a node: shared is what they have in common, each calls its argument with every single one.
func Engines(shared func() engine.SharedMetrics, each func(func(engine.Metrics))) prometheus.Collector {
	return collector{
		metrics: []metric{cacheBytes, cacheHits, cacheMisses, unflushed, arenaBytes, tableFiles, l0Files, readAmp, debtBytes, running, queued, flushedBytes, compacted, rested, reclaimed},
		collect: func(ch chan<- prometheus.Metric) {
			collectShared(ch, shared())
			collectSum(ch, each)
		},
	}
}

func collectShared(ch chan<- prometheus.Metric, s engine.SharedMetrics) {
	send(ch, cacheBytes, s.BlockCacheBytes)
	send(ch, cacheHits, s.BlockCacheHits)
	send(ch, cacheMisses, s.BlockCacheMisses)
	send(ch, unflushed, s.UnflushedBytes)
	send(ch, arenaBytes, s.MemTableArenaBytes)
	send(ch, queued, s.QueuedCompactions)
	send(ch, rested, s.Rested.Seconds())
	send(ch, reclaimed, s.ReclaimedBytes)
}

// collectSum adds the engines up. What they count since they were opened falls when a replica leaves the node: it is shown as a gauge.
func collectSum(ch chan<- prometheus.Metric, each func(func(engine.Metrics))) {
	var sum engine.Metrics
	each(func(m engine.Metrics) {
		sum.TableFiles += m.TableFiles
		sum.L0Files += m.L0Files
		sum.ReadAmplification = max(sum.ReadAmplification, m.ReadAmplification)
		sum.CompactionDebtBytes += m.CompactionDebtBytes
		sum.CompactionsRunning += m.CompactionsRunning
		sum.FlushedBytes += m.FlushedBytes
		sum.CompactedBytes += m.CompactedBytes
	})
	send(ch, tableFiles, sum.TableFiles)
	send(ch, l0Files, sum.L0Files)
	send(ch, readAmp, sum.ReadAmplification)
	send(ch, debtBytes, sum.CompactionDebtBytes)
	send(ch, running, sum.CompactionsRunning)
	send(ch, flushedBytes, sum.FlushedBytes)
	send(ch, compacted, sum.CompactedBytes)
}
