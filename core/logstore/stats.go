package logstore

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"
)

// BatchInfo describes one committed batch.
type BatchInfo struct {
	Synced  bool
	Writes  int // includes truncations and removals
	Entries int
	Bytes   int           // size in the write-ahead log
	Latency time.Duration // of the commit, sync included; 0 without Options.Monotonic
}

// Stats are counters since Open, and current usage.
type Stats struct {
	Batches, Syncs, Writes, Entries, Bytes uint64 // committed; Syncs are the batches that were synced
	Busy                                   uint64 // writes rejected because the queue was full
	QueueWrites                            int    // waiting for Step
	QueueBytes                             int64
	CacheBytes                             int64  // of recent entries
	CacheHits, CacheMisses                 uint64 // entries read from memory, and from Pebble

	WALBytes, FlushBytes, CompactionBytes uint64 // written to disk; the first includes the segments
	DiskBytes                             uint64
	TableBytes                            uint64 // the part of DiskBytes that Reclaim can shrink
	Level0Tables                          int64
}

// counters back the fields of Stats that do not come from the queue or from Pebble.
type counters struct {
	sequence                               atomic.Uint64
	batches, syncs, writes, entries, bytes atomic.Uint64
	busy, hits, misses                     atomic.Uint64
	cacheBytes                             atomic.Int64
	committing                             atomic.Int64  // when the commit under way began, plus 1 ns; 0 = none
	helping                                atomic.Int64  // likewise for a step's wait for the cleaner
	framed                                 atomic.Uint64 // bytes written to segments
	segmentBytes                           atomic.Int64  // those that are not retired
}

func (c *counters) noteBatch(b BatchInfo) {
	c.batches.Add(1)
	if b.Synced {
		c.syncs.Add(1)
	}
	c.writes.Add(uint64(b.Writes))
	c.entries.Add(uint64(b.Entries))
	c.bytes.Add(uint64(b.Bytes))
}

func (c *counters) noteCache(k *cache) { c.cacheBytes.Store(k.bytes) }

// Committing returns how long the current commit has taken so far, which is the only sign of a hung
// disk. It returns 0 if none is running, or without Options.Monotonic.
func (s *Store) Committing() time.Duration {
	begun := cmp.Or(s.counts.helping.Load(), s.counts.committing.Load())
	if begun == 0 || s.opts.Monotonic == nil {
		return 0
	}
	return max(0, s.now()-time.Duration(begun-1))
}

// Stats may be called at any time, and takes microseconds. After Close, Pebble's metrics are zero.
func (s *Store) Stats() Stats {
	c := &s.counts
	st := Stats{
		Batches: c.batches.Load(), Syncs: c.syncs.Load(), Writes: c.writes.Load(), Entries: c.entries.Load(), Bytes: c.bytes.Load(),
		Busy: c.busy.Load(), CacheHits: c.hits.Load(), CacheMisses: c.misses.Load(), CacheBytes: c.cacheBytes.Load(),
	}
	s.mu.Lock()
	st.QueueWrites, st.QueueBytes = len(s.queue.ops), s.queue.bytes
	s.mu.Unlock()
	s.notePebble(&st)
	return st
}

func (s *Store) notePebble(st *Stats) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	if !s.dbOpen {
		return
	}
	m := s.db.Metrics()
	for _, level := range m.Levels {
		st.TableBytes += uint64(level.Size)
		st.FlushBytes += level.BytesFlushed
		st.CompactionBytes += level.BytesCompacted
	}
	segments := uint64(s.counts.segmentBytes.Load())
	st.TableBytes += segments
	st.WALBytes = m.WAL.BytesWritten + s.counts.framed.Load()
	st.DiskBytes = m.DiskSpaceUsage() + segments
	st.Level0Tables = m.Levels[0].NumFiles
}

// Reclaim frees the disk space of truncated entries and removed logs. Automatic compactions do so
// too, but only after 1 GiB of writes, for which a full disk has no space. Reclaim rewrites all
// live records on the caller's goroutine, concurrently with other work. Close waits for it.
func (s *Store) Reclaim() error {
	if err := s.Err(); err != nil {
		return err
	}
	if s.segmented.Load() {
		if err := s.checkpointAll(0); err != nil {
			return err
		}
	}
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	if !s.dbOpen {
		return ErrClosed
	}
	s.disk.smooth.hurry.Add(1)
	defer s.disk.smooth.hurry.Add(-1)
	if err := s.db.Compact([]byte{spaceStore}, []byte{spaceEnd}, false); err != nil {
		return fmt.Errorf("compact log store: %w", err)
	}
	return s.Err()
}
