package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Engine is the applied state of one replica. All methods may be called concurrently; commits take effect one after the other.
type Engine struct {
	dir     string
	opts    Options
	db      *pebble.DB
	fence   *fence
	failure *failure
	shared  *Shared
	private bool // shared is this engine's own

	openMu sync.Mutex // guards opened
	opened bool       // from here on failures go to OnFatal, before they are Open's result

	users       *users
	closing     chan struct{} // closed by Interrupt
	interrupted sync.Once
	closed      sync.Once

	snapMu    sync.Mutex // guards snapshots
	snapshots map[*Snapshot]struct{}

	// flushMu is held by whoever needs memtables and tables to stay as they are: a flush, a checkpoint, an ingest. It is taken before
	// commitMu.
	flushMu sync.Mutex
	// commitMu is held while a batch is applied or a memtable is rotated, so no memtable is rotated with a batch in flight.
	commitMu sync.Mutex
	gate     atomic.Pointer[gate] // set while a checkpoint is made

	// ownerMu makes a change of owner atomic with its batch, for whoever opens an iterator or a
	// snapshot.
	ownerMu sync.RWMutex
	owner   atomic.Pointer[keys.Owner] // nil before the first split

	applied   atomic.Pointer[Applied]
	durable   durable
	unflushed unflushed
	lookups   lookups

	flushes     atomic.Uint64 // that ended, well or not
	links       atomic.Uint64 // made for ingests
	events      atomic.Uint64 // flushes, compactions and ingests that ended
	settled     atomic.Uint64 // value of events that the account includes
	l0Sublevels atomic.Int32  // as of settled
	tableBytes  atomic.Pointer[tablesSize]
	room        chan struct{} // holds one token when a flush or compaction has ended
	stepping    chan struct{} // holds one token while a step of a manual compaction runs

	censusMu sync.Mutex // guards census; held while one is taken
	census   census

	forecast       Forecast
	reclaimer      reclaimer
	deletes        atomic.Uint64 // rows deleted since Open
	flushedDeletes atomic.Uint64 // deletes when the last flush began
}

// segmentsPerMemTable is how finely unflushed bytes are accounted for.
const segmentsPerMemTable = 16

// readOnceBytes of blocks are kept of a directory that is opened to be read, mostly from end to end: no block is read twice, and memory that was used
// before costs less than new one.
const readOnceBytes = 4 << 20

// Open opens the engine in dir, making it and missing parents if they are not there. On failure it releases whatever it had acquired.
func Open(dir string, opts Options) (*Engine, error) {
	opts = opts.withDefaults()
	if err := opts.validate(); err != nil {
		return nil, fmt.Errorf("open engine %s: %w", dir, err)
	}
	e := newEngine(dir, opts)
	if err := e.open(); err != nil {
		_ = e.release() // the first error is the one to know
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
	base := opts.FS
	if opts.ReadOnly {
		base = lockless{base}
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
	return e
}

// open fills in the engine. What a damaged directory makes Pebble panic with is an error of this engine, not the end of the process.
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

// startReporting is the moment from which failures are told to OnFatal.
func (e *Engine) startReporting() error {
	e.openMu.Lock()
	defer e.openMu.Unlock()
	e.opened = !e.failure.tripped()
	e.fence.space.Begin()
	return e.failure.err()
}

// prepareDir makes the directory durable before anything claims to be durable in it, and looks at what is there.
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
	for _, name := range names {
		if err := e.checkFile(fs.PathJoin(e.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// checkFile refuses a write-ahead log with content: no engine writes one, and Pebble would replay it. What an interrupted ingest left
// is removed.
func (e *Engine) checkFile(path string) error {
	fs := e.opts.FS
	switch {
	case strings.HasSuffix(path, logSuffix):
		info, err := fs.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() > closedLogBytes {
			return fmt.Errorf("%w: %s is a write-ahead log of %d bytes, an engine has none", ErrCorrupt, path, info.Size())
		}
	case strings.HasSuffix(path, ingestSuffix) && !e.opts.ReadOnly:
		return fs.Remove(path)
	}
	return nil
}

const logSuffix = ".log"

// closedLogBytes is the length of a write-ahead log that was closed without ever holding a batch: the header of its end mark. Pebble makes
// one also where it is told to write none.
const closedLogBytes = 11

// makeDirSynced makes dir and missing parents, and syncs the directory that each of them is an entry of.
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
		if err := syncDir(fs, parent); err != nil {
			return err
		}
	}
	return nil
}

func syncDir(fs vfs.FS, dir string) error {
	f, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Interrupt ends with ErrClosed whatever waits for a flush or compaction, now and from here on: on a full disk that may have no end. Who holds a lock
// that Close is called under may be among them. Reads go on until Close, which is to follow.
func (e *Engine) Interrupt() { e.interrupted.Do(func() { close(e.closing) }) }

// Close waits until nobody is inside the engine and releases it. It does not flush: what is not durable yet is replayed from the
// raft log. Snapshots that are still open are closed; iterators end at their next move, and Close waits for their owners to
// close them. A second call is a no-op.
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

// release closes what open opened. A failure that comes while it does so is its result, and no longer for OnFatal.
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
		return nil // the fence kept Pebble from ending its files; why, OnFatal was told
	}
	return errors.Join(append(errs, e.failure.err())...)
}

// enter lets a caller in, who must e.users.leave() if there is no error.
func (e *Engine) enter() error {
	if err := e.failure.err(); err != nil {
		return err
	}
	if !e.users.enter() {
		return ErrClosed
	}
	return nil
}

// Starved says whether the newest write to the engine's directory found no room on the disk. What waits for room goes on by itself once
// there is some; see package space.
func (e *Engine) Starved() bool { return e.fence.space.Starved() }

// Dir is where the engine lives.
func (e *Engine) Dir() string { return e.dir }

// Applied is the position that the visible state stands at.
func (e *Engine) Applied() Applied { return *e.applied.Load() }
