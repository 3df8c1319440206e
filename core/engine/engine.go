package engine

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/disk/skipindex"
)

// Engine is the applied state of one replica. It is safe for concurrent use; commits are
// serialized.
type Engine struct {
	dir     string
	opts    Options
	db      *pebble.DB
	fence   *fence
	keeper  *damage.Keeper // below the fence
	failure *failure
	shared  *Shared
	private bool // this engine owns shared

	openMu sync.Mutex // guards opened
	opened bool       // true: failures go to OnFatal; false: Open or Close returns them

	users       *users
	closing     chan struct{} // closed by Interrupt
	interrupted sync.Once
	closed      sync.Once

	snapMu    sync.Mutex // guards snapshots
	snapshots map[*Snapshot]struct{}

	// flushMu serializes flushes, checkpoints and ingests, which need a stable set of memtables and
	// tables. It is locked before commitMu.
	flushMu sync.Mutex
	// commitMu is held to apply a batch or rotate a memtable, so no rotation has a batch in flight.
	commitMu sync.Mutex
	gate     atomic.Pointer[gate] // set during a checkpoint

	// ownerMu makes a change of owner atomic with its batch, as seen by new iterators and snapshots.
	ownerMu sync.RWMutex
	owner   atomic.Pointer[keys.Owner] // nil before the first split

	applied   atomic.Pointer[Applied]
	durable   durable
	unflushed unflushed
	lookups   lookups
	skips     skipindex.Index
	blocks    blockSizes

	flushes     atomic.Uint64 // finished flushes, including failed ones
	links       atomic.Uint64 // hard links made for ingests
	events      atomic.Uint64 // finished flushes, compactions and ingests
	settled     atomic.Uint64 // value of events at the last settle
	l0Sublevels atomic.Int32  // as of the last settle
	relieving   atomic.Bool   // the goroutine of relieve runs
	arena       arena         // guarded by Shared.mu
	tableBytes  atomic.Pointer[tablesSize]
	room        chan struct{} // holds one token when a flush or compaction has ended
	stepping    chan struct{} // holds one token while a step of a manual compaction runs

	censusMu sync.Mutex // held while taking a census
	census   atomic.Pointer[census]

	forecast       Forecast
	reclaimer      reclaimer
	deletes        atomic.Uint64 // rows deleted since Open
	flushedDeletes atomic.Uint64 // value of deletes when the last flush began
}

// segmentsPerMemTable is the granularity at which unflushed bytes are tracked.
const segmentsPerMemTable = 16

// readOnceBytes is the size of a read-only engine's private block cache. Such engines are mostly
// scanned once, so a small cache loses no hits, and reusing memory is cheaper than allocating it.
const readOnceBytes = 4 << 20

// Open opens the engine in dir, creating dir and its parents if needed. On failure it releases
// everything that it acquired.
func Open(dir string, opts Options) (*Engine, error) {
	opts = opts.withDefaults()
	if err := opts.validate(); err != nil {
		return nil, fmt.Errorf("open engine %s: %w", dir, err)
	}
	e := newEngine(dir, opts)
	if err := e.open(); err != nil {
		_ = e.release() // report the first error
		return nil, fmt.Errorf("open engine %s: %w", dir, err)
	}
	if !opts.ReadOnly {
		e.shared.register(e)
	}
	return e, nil
}

func newEngine(dir string, opts Options) *Engine {
	e := &Engine{
		dir:       dir,
		opts:      opts,
		failure:   newFailure(),
		shared:    opts.Shared,
		users:     newUsers(),
		closing:   make(chan struct{}),
		room:      make(chan struct{}, 1),
		stepping:  make(chan struct{}, 1),
		snapshots: make(map[*Snapshot]struct{}),
	}
	if e.shared == nil {
		own := SharedOptions{}
		if opts.ReadOnly {
			own.CacheBytes = readOnceBytes
		}
		e.shared, e.private = NewShared(own), true
	}
	e.keeper = damage.NewKeeper(opts.FS, dir)
	base := FS(e.keeper)
	if opts.ReadOnly {
		base = lockless{opts.FS}
	}
	e.fence = newFence(base, dir, e.failure, e.fail)
	e.fence.merges = merges{shared: e.shared, behind: &e.l0Sublevels, loaded: map[pebble.FileNum]bool{}, closing: e.fence.closing, failed: e.failure.done}
	e.fence.compaction = compaction{
		node: &e.shared.compactions, depth: &e.l0Sublevels, closing: e.fence.closing, failed: e.failure.done,
		turn: make(chan struct{}, 1),
	}
	e.unflushed.segmentBytes = int64(opts.MemTableBytes) / segmentsPerMemTable
	e.unflushed.total = e.shared.account
	e.applied.Store(&Applied{})
	e.census.Store(&census{})
	return e
}

// open initializes the engine. It turns a panic of Pebble on a corrupt directory into an error.
func (e *Engine) open() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: opening it panics: %v", ErrCorrupt, r)
		}
	}()
	if err := e.prepareDir(); err != nil {
		return err
	}
	p := pebbleOptions(e.opts, e.fence, e.shared)
	e.blocks.attach(p)
	p.MaxConcurrentCompactions = e.fence.compaction.allowed
	p.Logger = pebbleLogger{log: e.opts.Logger, fail: e.fail}
	p.EventListener = e.listener()
	if e.db, err = pebble.Open(e.dir, p); err != nil {
		return err
	}
	applied, err := e.readApplied(nil)
	if err != nil {
		return err
	}
	e.applied.Store(&applied)
	e.unflushed.lastIndex = applied.Index
	if err := e.readOwner(); err != nil {
		return err
	}
	return e.startReporting()
}

// startReporting sends all later failures to OnFatal, and lets writes wait for disk space.
func (e *Engine) startReporting() error {
	e.openMu.Lock()
	defer e.openMu.Unlock()
	e.opened = !e.failure.tripped()
	e.fence.space.Begin()
	return e.failure.err()
}

// prepareDir creates and syncs the directory, before any file in it is reported as durable, and
// checks the existing files.
func (e *Engine) prepareDir() error {
	fs := e.opts.FS
	if !e.opts.ReadOnly && !e.opts.MustExist {
		if err := makeDirSynced(fs, e.dir); err != nil {
			return err
		}
	}
	names, err := fs.List(e.dir)
	if err != nil {
		return err
	}
	if err := damage.CheckManifest(fs, e.dir, true); errors.Is(err, damage.ErrManifest) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	} else if err != nil {
		return err
	}
	if !slices.Contains(names, "CURRENT") && !e.opts.MustExist && !e.opts.ReadOnly && slices.ContainsFunc(names, damage.IsTable) {
		return fmt.Errorf("%w: there are tables but no CURRENT file", ErrCorrupt) // Pebble would delete them
	}
	for _, name := range names {
		if err := e.checkFile(fs.PathJoin(e.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// checkFile rejects a non-empty WAL, which no engine writes and Pebble would replay. It removes the
// leftovers of an interrupted ingest.
func (e *Engine) checkFile(path string) error {
	fs := e.opts.FS
	switch {
	case strings.HasSuffix(path, logSuffix):
		info, err := fs.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() > closedLogBytes {
			return fmt.Errorf("%w: %s is a write-ahead log of %d bytes, but an engine writes no such log", ErrCorrupt, path, info.Size())
		}
	case strings.HasSuffix(path, ingestSuffix) && !e.opts.ReadOnly:
		return fs.Remove(path)
	}
	return nil
}

const logSuffix = ".log"

// closedLogBytes is the size of a WAL that was closed while empty: the header of its end marker.
// Pebble creates one even with the WAL disabled.
const closedLogBytes = 11

// makeDirSynced creates dir and its missing parents, and syncs the parent of each.
func makeDirSynced(fs vfs.FS, dir string) error {
	parents := []string{fs.PathDir(dir)}
	for {
		parent := parents[len(parents)-1]
		if _, err := fs.Stat(parent); err == nil || fs.PathDir(parent) == parent {
			break
		}
		parents = append(parents, fs.PathDir(parent))
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, parent := range parents {
		if err := dirsync.With(fs.OpenDir, parent); err != nil {
			return err
		}
	}
	return nil
}

// Interrupt fails all current and future waits for a flush or compaction with ErrClosed. On a full
// disk such a wait may never end, and the waiter may hold a lock that Close's caller needs. Reads
// keep working until Close, which must follow.
func (e *Engine) Interrupt() { e.interrupted.Do(func() { close(e.closing) }) }

// Close waits for all calls in progress and releases the engine. It does not flush: unflushed
// batches are replayed from the raft log. It closes open snapshots. Iterators end at their next
// move, and Close waits for their owners to close them. A second call is a no-op.
func (e *Engine) Close() error {
	var err error
	e.closed.Do(func() {
		e.Interrupt()
		e.users.shut()
		<-e.users.idle
		e.shared.unregister(e)
		err = errors.Join(e.closeSnapshots(), e.release())
	})
	if err != nil {
		return fmt.Errorf("close engine %s: %w", e.dir, err)
	}
	return nil
}

// release undoes open. A failure during release is returned instead of being sent to OnFatal.
func (e *Engine) release() error {
	e.openMu.Lock()
	e.opened = false
	e.openMu.Unlock()
	known := e.failure.tripped()
	close(e.fence.closing)
	e.fence.space.End()
	e.stepping <- struct{}{} // Pebble never answers a manual compaction that is queued when it closes
	var errs []error
	if e.db != nil {
		errs = append(errs, e.db.Close())
	}
	if e.private {
		errs = append(errs, e.shared.Close())
	}
	if known {
		return nil // Pebble's errors come from the fence, and the failure is already reported
	}
	return errors.Join(append(errs, e.failure.err())...)
}

// enter registers a call in progress. On success the caller must call e.users.leave.
func (e *Engine) enter() error {
	if err := e.failure.err(); err != nil {
		return err
	}
	if !e.users.enter() {
		return ErrClosed
	}
	return nil
}

// Starved reports whether the latest write to the engine's directory failed because the disk is
// full. Blocked writes resume by themselves once there is space; see package space.
func (e *Engine) Starved() bool { return e.fence.space.Starved() }

// Dir returns the engine's directory.
func (e *Engine) Dir() string { return e.dir }

// Applied returns the log position of the visible state.
func (e *Engine) Applied() Applied { return *e.applied.Load() }
