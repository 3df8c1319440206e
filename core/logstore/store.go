package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Outcomes that a caller branches on.
var (
	// ErrBusy is passed to Done when the queue is full. The write had no effect.
	ErrBusy = errors.New("log queue full")
	// ErrClosed is passed to Done once the store is closed. The write had no effect.
	ErrClosed = errors.New("log store closed")
	// ErrRemoved is passed to Done if the log's replica was removed. The write had no effect.
	ErrRemoved = errors.New("replica removed from the log store")
	// ErrRefused is passed to Done for a write that would violate logstore.I1. The write had no effect.
	ErrRefused = errors.New("write does not fit the log")
	// ErrCorrupt is wrapped by every error that reports corrupt stored data.
	ErrCorrupt = errors.New("log store corrupt")
)

// Options configure a store. A zero field takes the default given in its comment.
type Options struct {
	FS     vfs.FS       // vfs.Default
	Logger *slog.Logger // none

	// MemTableBytes is the size of a memtable, and about that of a write-ahead file. The larger it
	// is, the more entries are truncated before they reach an SSTable. At most four memtables exist
	// at a time. Default: 64 MiB.
	MemTableBytes uint64
	// SegmentBytes is the size of a segment file in format 2, a multiple of 8 KiB. At most about 128
	// exist at a time, and their index takes at most a quarter of MemTableBytes. Default: 8 MiB.
	SegmentBytes int64
	// EntryCacheBytes bounds the cached recent entries of all logs; negative = none. Default: 128 MiB.
	EntryCacheBytes int64
	// MaxOpenFiles bounds the open SSTables. Default: 1,000.
	MaxOpenFiles int
	// QueueBytes bounds the writes that wait for Step. A write that would exceed it gets ErrBusy,
	// unless the queue is empty. Default: 256 MiB.
	QueueBytes int64
	// BlockCacheBytes sizes the SSTable block cache, which only catch-up reads use. Default: 16 MiB.
	BlockCacheBytes int64
	// ReadOnly changes no file, and replays the write-ahead log into memory. The store must exist,
	// and nothing may be appended.
	ReadOnly bool
	// SmoothFlushes throttles memtable flushes, so that log syncs do not wait for a whole flush.
	SmoothFlushes bool
	// GrowWithLogs flushes memtables before they are full while the logs are short.
	GrowWithLogs bool
	// DisableAutomaticCompactions makes the files depend only on the calls made, for simulations.
	DisableAutomaticCompactions bool

	// MayUpgrade is asked at each step until it returns true. Then the store switches for good to
	// format 2, in which a batch costs one write to a segment file. Releases up to 0.2.0 cannot open
	// that. It must not call the store.
	MayUpgrade func() bool
	// OnFatal is called once, when the store has stopped (logstore.I5). It is called on the
	// goroutine that met the error, which may be one of Pebble's and hold its locks: it must
	// neither block nor call the store.
	OnFatal func(error)
	// OnBatch is called after every committed batch, on the goroutine that steps. It must not call the store.
	OnBatch func(BatchInfo)
	// Monotonic is the clock for BatchInfo.Latency, which is 0 without it.
	Monotonic func() time.Duration
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.MemTableBytes = cmp.Or(o.MemTableBytes, 64<<20)
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 8<<20)
	o.EntryCacheBytes = cmp.Or(o.EntryCacheBytes, 128<<20)
	o.QueueBytes = cmp.Or(o.QueueBytes, 256<<20)
	o.BlockCacheBytes = cmp.Or(o.BlockCacheBytes, 16<<20)
	return o
}

// Store keeps the logs of a node. All methods are safe for concurrent use.
type Store struct {
	dir    string
	opts   Options
	disk   *freezer
	keeper *damage.Keeper // below disk
	db     *pebble.DB
	opened atomic.Bool // OnFatal may be called
	counts counters
	wake   chan struct{} // capacity 1: the queue is no longer empty, or the store failed

	mu     sync.Mutex // guards what follows, up to the blank line; taken before a log's mu
	logs   map[keys.ReplicaID]*Log
	queue  queue
	closed bool

	// dbMu is read-locked to read Pebble and write-locked to close it, because a later read panics.
	dbMu   sync.RWMutex
	dbOpen bool

	stepMu  sync.Mutex // held by Step and Close, guards what follows; taken before mu
	spare   []op       // the previous step's slice, for reuse
	sorted  []*op      // ops that need a batch, in key order
	touched []*Log     // logs changed in the current step
	dirty   []*Log     // logs with state records that are not on disk
	cache   cache
	chain   chain
	removed []keys.ReplicaID // since the last checkpoint

	// cleanMu is held by a checkpoint and by Close, and taken before stepMu. It guards what follows,
	// up to the blank line, except that in format 1 stepMu does.
	cleanMu            sync.Mutex
	batch              *pebble.Batch
	numbers            batchNumbers // of Pebble's newest batch
	mark               mark
	unflushed, flushAt uint64 // bytes, see flushEarly

	segmented atomic.Bool   // the format is 2
	retired   atomic.Uint64 // no extent is in a segment up to this one
	files     segmentFiles
	cleaner   cleaner
}

// Open opens or creates the store in dir, whose parent must be durable. It fails if the store as a
// whole is unreliable, with ErrCorrupt for corruption. Corruption confined to one log does not fail
// Open: see Log.Check. A store that is found corrupt is left unchanged. Once it is renamed to dir
// with the suffix ".damaged", Open creates a store with its readable entries (logstore.I9).
func Open(dir string, opts Options) (_ *Store, err error) {
	s := &Store{dir: dir, opts: opts.withDefaults(), logs: map[keys.ReplicaID]*Log{}, wake: make(chan struct{}, 1)}
	s.keeper = damage.NewKeeper(s.opts.FS, dir)
	s.disk = newFreezer(s.keeper, s.stopped)
	s.cleaner.wake = make(chan struct{}, 1)
	s.files = segmentFiles{fs: s.opts.FS, disk: s.disk, dir: dir, onRefusal: func(err error) {
		s.opts.Logger.Info("the raft log uses buffered writes, because direct I/O is not supported", "error", err)
	}}
	if s.opts.FS == vfs.Default {
		s.files.openDirect = openDirect
	}
	s.cache.init(s.opts.EntryCacheBytes)
	defer func() {
		if err != nil {
			err = fmt.Errorf("open log store %s: %w", dir, named(err))
		}
	}()
	if !s.opts.ReadOnly {
		if err := salvageInto(dir, s.opts); err != nil {
			return nil, err
		}
		if err := makeDir(s.disk, dir); err != nil {
			return nil, err
		}
	}
	end, err := replayEnd(s.disk, dir)
	if err != nil {
		return nil, err
	}
	segments, err := s.files.list()
	if err != nil {
		return nil, err
	}
	if end == (batchNumbers{}) && len(segments) > 0 {
		return nil, errOrphans
	}
	// Opening Pebble for writing replaces and deletes files, so all is verified before that.
	reading := s.opts
	reading.ReadOnly = reading.ReadOnly || end != (batchNumbers{})
	if s.db, err = openPebble(dir, s.disk, reading); err != nil {
		return nil, err
	}
	if err := s.verifyAndLoad(end, segments); err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	if reading.ReadOnly != s.opts.ReadOnly {
		if err := errors.Join(s.openTables(), s.db.Close()); err != nil {
			return nil, err
		}
		if s.db, err = openPebble(dir, s.disk, s.opts); err != nil {
			return nil, err
		}
		if err := s.openTables(); err != nil {
			return nil, errors.Join(err, s.db.Close())
		}
	}
	if err := s.start(segments); err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	return s, nil
}

// makeDir creates dir durably. The caller is responsible for the durability of its parent.
func makeDir(fs vfs.FS, dir string) error {
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return dirsync.With(fs.OpenDir, fs.PathDir(dir))
}

// verifyAndLoad reads a store that Pebble has opened.
func (s *Store) verifyAndLoad(end batchNumbers, segments []uint64) (err error) {
	if s.numbers, err = readBatchNumbers(s.db); err != nil {
		return err
	}
	if s.numbers != end {
		return fmt.Errorf("%w: replay ended at batch %d, the write-ahead log goes to %d", ErrCorrupt, s.numbers.batch, end.batch)
	}
	s.counts.sequence.Store(s.numbers.synced)
	if err := s.checkFormat(len(segments) > 0); err != nil {
		return err
	}
	return s.load(segments)
}

// openTables reads the properties of all tables. A writable Pebble does that in the background, where
// an error stops the store.
func (s *Store) openTables() error {
	_, err := s.db.SSTables(pebble.WithProperties())
	return err
}

// start makes a loaded store ready to be stepped.
func (s *Store) start(segments []uint64) error {
	if replayed, err := readBatchNumbers(s.db); err != nil {
		return err
	} else if replayed != s.numbers {
		return fmt.Errorf("%w: one replay ended at batch %d, and the next at %d", ErrCorrupt, s.numbers.batch, replayed.batch)
	}
	s.batch = s.db.NewBatchWithSize(maxBatchBytes)
	if s.numbers == (batchNumbers{}) {
		if err := s.writeFormat(); err != nil {
			return err
		}
	}
	if s.segmented.Load() && !s.opts.ReadOnly {
		if err := s.resume(segments); err != nil {
			return err
		}
	}
	s.dbOpen = true
	s.opened.Store(true)
	s.disk.space.Begin()
	s.disk.smooth.on.Store(s.opts.SmoothFlushes)
	return s.Err()
}

// checkFormat reads the version of the format, which a new store does not have yet.
func (s *Store) checkFormat(hasSegments bool) error {
	value, closer, err := s.db.Get(formatKey)
	if errors.Is(err, pebble.ErrNotFound) && s.numbers == (batchNumbers{}) && !s.opts.ReadOnly {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the format record: %w", err)
	}
	defer closer.Close()
	var version [1]uint64
	if err := decodeNumbers(formatKey, value, version[:]); err != nil {
		return err
	}
	if s.numbers.batch == 0 {
		return fmt.Errorf("%w: no batch record", ErrCorrupt)
	}
	switch {
	case version[0] != formatTables && version[0] != formatSegments:
		return fmt.Errorf("format version %d is not known, this release reads up to %d: run the release that wrote it", version[0], formatSegments)
	case version[0] == formatTables && hasSegments:
		return errOrphans
	}
	s.segmented.Store(version[0] == formatSegments)
	return nil
}

var errOrphans = fmt.Errorf("%w: there are segment files, but the records that belong to them are lost", ErrCorrupt)

func (s *Store) writeFormat() error {
	s.beginBatch(true)
	if err := s.setNumbers(formatKey, formatTables); err != nil {
		return fmt.Errorf("encode the format record: %w", err)
	}
	s.counts.sequence.Store(s.numbers.synced)
	return s.commit(true)
}

// Close fails queued writes with ErrClosed, writes deferred state records, and closes the files.
// Run must have returned. Close waits for running reads, and later ones fail. A second call is a
// no-op. If the store has stopped, Close returns the error that stopped it. A write that waits for
// disk space fails, and stops the store.
func (s *Store) Close() error {
	s.disk.space.End() // a step may be waiting for disk space
	s.disk.smooth.on.Store(false)
	s.cleanMu.Lock()
	defer s.cleanMu.Unlock()
	s.stepMu.Lock()
	defer s.stepMu.Unlock()
	s.mu.Lock()
	again := s.closed
	s.closed = true
	ops := s.queue.take(nil, 1<<62)
	s.mu.Unlock()
	if again {
		return nil
	}
	for i := range ops {
		ops[i].done(ErrClosed)
	}
	_ = s.writeDirty() // an error stops the store; in format 1, closing Pebble syncs the batch
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	s.dbOpen = false
	err := errors.Join(s.files.close(), s.batch.Close(), s.db.Close(), s.Err())
	if err != nil {
		return fmt.Errorf("close log store: %w", err)
	}
	return nil
}

// usable returns the error of a store that is closed or has stopped.
func (s *Store) usable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	return s.Err()
}

func (s *Store) allLogs() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.logs))
}

// Replicas lists the replicas that have any record, in order.
func (s *Store) Replicas() []keys.ReplicaID {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []keys.ReplicaID
	for id, l := range s.logs {
		if l.hasRecords() {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, compareReplicas)
	return ids
}

func compareReplicas(a, b keys.ReplicaID) int {
	return cmp.Or(
		cmp.Compare(a.Partition.Table, b.Partition.Table),
		cmp.Compare(a.Partition.Index, b.Partition.Index),
		cmp.Compare(a.Member, b.Member))
}

// Log returns the handle of a replica's log, which is empty if the replica has no records. Remove
// invalidates the handle; a later call creates a new one.
func (s *Store) Log(id keys.ReplicaID) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logLocked(id)
}

func (s *Store) logLocked(id keys.ReplicaID) *Log {
	l := s.logs[id]
	if l == nil {
		l = newLog(s, id)
		s.logs[id] = l
	}
	return l
}

// Sequence returns the number of synced batches that this store has ever committed. Every batch stores
// it, so a directory with a smaller number than any node has seen has lost acknowledged writes.
func (s *Store) Sequence() uint64 { return s.counts.sequence.Load() }

// Err returns the error that stopped the store (logstore.I5), or nil.
func (s *Store) Err() error { return s.disk.err() }

// Starved reports whether the newest write found the disk full. That write and all queued ones wait
// for free space; see package space.
func (s *Store) Starved() bool { return s.disk.space.Starved() }

// stopped reports the freeze to Run and OnFatal. The freezer calls it once.
func (s *Store) stopped(err error) {
	s.signal()
	if s.opened.Load() && s.opts.OnFatal != nil {
		s.opts.OnFatal(err)
	}
}

// signal wakes Run.
func (s *Store) signal() { wake.Signal(s.wake) }
