package engine

import (
	"time"

	"github.com/cockroachdb/pebble"
)

// Metrics are gauges, and counters since the engine was opened.
type Metrics struct {
	UnflushedBytes      int64 // estimate of committed bytes that are only in memory
	MemTables           int64
	TableFiles          int64
	TableBytes          uint64
	L0Files             int64
	L0Sublevels         int64 // tables that a read consults in level 0
	ReadAmplification   int64 // tables that a read consults in all levels
	ObsoleteTableBytes  uint64
	Flushes             int64
	Compactions         int64
	CompactionsRunning  int64
	CompactionDebtBytes uint64
	FlushedBytes        uint64
	CompactedBytes      uint64
	IngestedBytes       uint64
	FilterHits          int64 // table reads that a bloom filter avoided
	FilterMisses        int64
	OpenIterators       int64
	OpenSnapshots       int64
}

// Metrics returns the engine's metrics, or zeros once it is closed. It briefly holds Pebble's
// mutex.
func (e *Engine) Metrics() Metrics {
	if !e.users.enter() {
		return Metrics{}
	}
	defer e.users.leave()
	m := e.db.Metrics()
	out := Metrics{
		UnflushedBytes:      e.unflushed.size(),
		MemTables:           m.MemTable.Count,
		L0Files:             m.Levels[0].NumFiles,
		L0Sublevels:         int64(m.Levels[0].Sublevels),
		ReadAmplification:   int64(m.ReadAmp()),
		ObsoleteTableBytes:  m.Table.ObsoleteSize + m.Table.ZombieSize,
		Flushes:             m.Flush.Count,
		Compactions:         m.Compact.Count,
		CompactionsRunning:  m.Compact.NumInProgress,
		CompactionDebtBytes: m.Compact.EstimatedDebt,
		FilterHits:          m.Filter.Hits,
		FilterMisses:        m.Filter.Misses,
		OpenIterators:       m.TableIters,
		OpenSnapshots:       int64(m.Snapshots.Count),
	}
	addLevels(&out, m)
	return out
}

func addLevels(out *Metrics, m *pebble.Metrics) {
	for i := range m.Levels {
		l := &m.Levels[i]
		out.TableFiles += l.NumFiles
		out.TableBytes += uint64(l.Size)
		out.FlushedBytes += l.BytesFlushed
		out.CompactedBytes += l.BytesCompacted
		out.IngestedBytes += l.BytesIngested
	}
}

// EstimateSize returns the bytes of all tables plus the unflushed bytes, or 0 on a closed engine.
// It is cheap to call often: it queries Pebble only if the tables may have changed.
func (e *Engine) EstimateSize() uint64 {
	if !e.users.enter() {
		return 0
	}
	defer e.users.leave()
	events := e.events.Load() // load first: a concurrent event then invalidates the cached size
	size := e.tableBytes.Load()
	if size == nil || size.events != events {
		var m Metrics
		addLevels(&m, e.db.Metrics())
		size = &tablesSize{events: events, bytes: m.TableBytes}
		e.tableBytes.Store(size)
	}
	return size.bytes + uint64(e.unflushed.size())
}

// tablesSize is the size of all tables of an engine.
type tablesSize struct {
	events uint64 // Engine.events when bytes was read
	bytes  uint64
}

// SharedMetrics describe the caches and memtables of a node.
type SharedMetrics struct {
	UnflushedBytes     int64
	BlockCacheBytes    int64
	BlockCacheHits     int64
	BlockCacheMisses   int64
	Engines            int64
	MemTableArenaBytes int64         // reserved by Pebble for memtables, used or not
	Rested             time.Duration // time that merges have slept, see SharedOptions.Rest
	ReclaimedBytes     uint64        // freed by StepReclaim
	QueuedCompactions  int64         // waiting for a slot, see SharedOptions.CompactionsAtOnce
}

// Metrics returns the current metrics.
func (s *Shared) Metrics() SharedMetrics {
	m := s.cache.Metrics()
	s.mu.Lock()
	defer s.mu.Unlock()
	return SharedMetrics{
		UnflushedBytes:     s.unflushedBytes.Load(),
		BlockCacheBytes:    m.Size,
		BlockCacheHits:     m.Hits,
		BlockCacheMisses:   m.Misses,
		Engines:            int64(len(s.engines)),
		MemTableArenaBytes: s.reserved.bytes,
		Rested:             time.Duration(s.rested.Load()),
		ReclaimedBytes:     s.reclaimed.Load(),
		QueuedCompactions:  int64(s.compactions.queued()),
	}
}

// Reshapes counts the flushes, compactions and ingests that have ended.
func (e *Engine) Reshapes() uint64 { return e.events.Load() }
