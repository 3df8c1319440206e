package engine

import (
	"context"
	"math/bits"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"
)

// SharedOptions are per node. The zero value is small and usable.
type SharedOptions struct {
	CacheBytes          int64            // of the block cache, 64 MiB if 0
	MemTableBudgetBytes int64            // of what is in all memtables together, 64 MiB if 0
	TableCacheFiles     int              // SSTs kept open, 1,000 if 0
	MaxUnflushed        time.Duration    // age of the oldest write that is in memory only, 5 minutes if 0: it holds the raft log back
	Now                 func() time.Time // the clock of MaxUnflushed, time.Now if nil
	// Rest says how long to rest behind a piece of work that took so long: of all compactions that merge what was ingested with older rows. nil is no rest.
	Rest func(worked time.Duration) time.Duration
	// MergesAtOnce is how many of these go on at a time, 1 if 0.
	MergesAtOnce int
	// CompactionsAtOnce limits the other automatic compactions of all engines while they keep up with
	// the writes. 0 means no limit and no throttling.
	CompactionsAtOnce int
}

func (o SharedOptions) withDefaults() SharedOptions {
	if o.CacheBytes <= 0 {
		o.CacheBytes = 64 << 20
	}
	if o.MemTableBudgetBytes <= 0 {
		o.MemTableBudgetBytes = 64 << 20
	}
	if o.TableCacheFiles <= 0 {
		o.TableCacheFiles = 1000
	}
	if o.MaxUnflushed <= 0 {
		o.MaxUnflushed = 5 * time.Minute
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.MergesAtOnce <= 0 {
		o.MergesAtOnce = 1
	}
	return o
}

// Shared is what the engines of one node have in common: block cache, open tables, memtable budget. It is safe for concurrent use.
//
// The budget is soft: Step brings the sum back below it, one engine at a time; what bounds a single engine is Commit, which waits.
type Shared struct {
	opts   SharedOptions
	cache  *pebble.Cache
	tables *pebble.TableCache

	unflushedBytes atomic.Int64  // in the memtables of all engines
	rested         atomic.Int64  // ns, see SharedOptions.Rest
	reclaimed      atomic.Uint64 // bytes, see StepReclaim
	held           atomic.Int64  // when HoldCompactions was last called, ns since 1970
	ingested       atomic.Int64  // when an engine has last begun or ended an ingest, ns since 1970
	wake           chan struct{} // holds one token when the budget was exceeded
	turns          turns
	compactions    compactions

	mu       sync.Mutex // guards all below
	engines  []*Engine  // in the order of their opening
	reserved reservation
}

// NewShared makes the shared parts. The owner closes them after the last engine.
func NewShared(opts SharedOptions) *Shared {
	mapArenas()
	opts = opts.withDefaults()
	cache := pebble.NewCache(opts.CacheBytes)
	return &Shared{
		opts:     opts,
		cache:    cache,
		tables:   pebble.NewTableCache(cache, runtime.GOMAXPROCS(0), opts.TableCacheFiles),
		wake:     make(chan struct{}, 1),
		reserved: reservation{cache: cache, arenas: make(map[*Engine]arena)},
		turns:    turns{most: opts.MergesAtOnce},

		compactions: compactions{slots: opts.CompactionsAtOnce},
	}
}

// MemTableBytes returns the memtable size for one of so many engines. Flushed in turn, memtables are
// half full on average, so each may be twice its share of the budget. Pebble never shrinks one: the
// first engines of a node leave room for later ones.
func (s *Shared) MemTableBytes(engines int) uint64 {
	const fewestEngines, largest = 16, 64 << 20
	share := 2 * s.opts.MemTableBudgetBytes / int64(max(engines, fewestEngines))
	size := min(max(share, DefaultMemTableBytes), largest)
	return 1 << bits.Len64(uint64(size)-1) // Pebble doubles them; only what is written occupies memory
}

// Close releases the caches. Engines that still use them keep them until they are closed.
func (s *Shared) Close() error {
	err := s.tables.Unref()
	s.cache.Unref()
	return err
}

func (s *Shared) register(e *Engine) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.engines = append(s.engines, e)
	s.reserved.update(e)
	s.reserved.apply()
}

// unregister forgets an engine that nobody is inside of any more. What was in its memtables no longer counts.
func (s *Shared) unregister(e *Engine) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.engines, e)
	if i < 0 {
		return // it never was: read-only, or Open failed
	}
	s.engines = slices.Delete(s.engines, i, i+1)
	s.reserved.remove(e)
	s.reserved.apply()
	s.account(-e.unflushed.size())
}

// Interrupt interrupts every engine that is open.
func (s *Shared) Interrupt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.engines {
		e.Interrupt()
	}
}

// account changes the sum over all engines, and wakes Run when it exceeds the budget.
func (s *Shared) account(by int64) {
	if s.unflushedBytes.Add(by) <= s.opts.MemTableBudgetBytes || by <= 0 {
		return
	}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// UnflushedBytes is how much is in the memtables of all engines, as estimated.
func (s *Shared) UnflushedBytes() int64 { return s.unflushedBytes.Load() }

// stepInterval is how often Run looks at the age of what is not flushed.
const stepInterval = time.Second

// Run keeps the budget and the age, and compacts deleted rows, until ctx ends.
func (s *Shared) Run(ctx context.Context) error {
	var reclaiming sync.WaitGroup
	defer reclaiming.Wait()
	reclaiming.Go(func() { s.runReclaim(ctx) })
	tick := time.NewTicker(stepInterval)
	defer tick.Stop()
	for {
		for ctx.Err() == nil && s.Step() {
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-s.wake:
		}
	}
}

// ingestsApart is how far apart the ingests of one load are at most, in the engines of a node.
const ingestsApart = 2 * time.Second

func (s *Shared) noteIngest() { s.ingested.Store(s.opts.Now().UnixNano()) }

// holdFor spans the time between two partitions of a split.
const holdFor = 5 * time.Second

// HoldCompactions pauses the compactions of all engines for a few seconds, from their next output
// file on, unless level 0 grows too long. A caller that clients wait for then has the disk.
func (s *Shared) HoldCompactions() { s.held.Store(s.opts.Now().UnixNano()) }

// holding says whether compactions pause: for HoldCompactions, or while engines ingest a load one
// after the other. It is false where nothing is to rest.
func (s *Shared) holding() bool {
	recent := func(at *atomic.Int64, within time.Duration) bool {
		since := s.opts.Now().Sub(time.Unix(0, at.Load()))
		return since >= 0 && since < within // the clock may have been set back
	}
	return s.opts.Rest != nil && (recent(&s.ingested, ingestsApart) || recent(&s.held, holdFor))
}

// Step flushes the engine that holds its log back the longest, if all memtables together exceed the budget or if that engine's oldest
// write is too old, and says whether it flushed one. It waits for the flush, so one Run flushes one engine at a time. An engine
// that fails at it reports that itself. If none holds its log back too long, Step flushes one whose
// memtable slows down its reads (lookups.onlyRead).
func (s *Shared) Step() bool {
	e := s.toFlush()
	if e == nil {
		return false
	}
	return e.Flush() == nil
}

// toFlush picks the engine to flush, nil if none needs to be. Of engines with equally old writes the one that was opened first comes first.
func (s *Shared) toFlush() *Engine {
	var pick, onlyRead *Engine
	var since time.Time
	for _, e := range s.list() {
		t, ok := e.pending()
		if ok && (pick == nil || t.Before(since)) {
			pick, since = e, t
		}
		if ok && e.lookups.onlyRead(e.unflushed.size()) {
			onlyRead = e
		}
	}
	if pick == nil || (s.unflushedBytes.Load() <= s.opts.MemTableBudgetBytes && s.opts.Now().Sub(since) <= s.opts.MaxUnflushed) {
		return onlyRead
	}
	return pick
}

// list brings the reservations up to date and returns the engines. They are looked at without the lock: that may wait for a disk.
func (s *Shared) list() []*Engine {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.engines {
		s.reserved.update(e)
	}
	s.reserved.apply()
	return slices.Clone(s.engines)
}

// pending is since when the engine holds its log back; ok is false if it does not, or cannot be helped.
func (e *Engine) pending() (since time.Time, ok bool) {
	if e.enter() != nil {
		return time.Time{}, false
	}
	defer e.users.leave()
	if e.settle() != nil {
		return time.Time{}, false
	}
	return e.unflushed.oldest()
}

// reservation gives back to the block cache what Pebble takes from it for memtables. Pebble reserves a memtable's whole arena, and
// that of a spare one per engine, although only what is used of an arena is memory: with a thousand engines the cache would be gone.
type reservation struct {
	cache   *pebble.Cache
	arenas  map[*Engine]arena
	bytes   int64 // sum over arenas
	applied int64 // bytes as of the last apply
	release func()
}

// arena is what one engine's memtables have reserved.
type arena struct {
	bytes  int64
	events uint64 // of the engine, when it was read
	again  bool   // it was read a second time at these events: Pebble tells of a flush before it frees the memtable
}

// update reads an engine's reservation anew if flushes have ended since.
func (r *reservation) update(e *Engine) {
	old, known := r.arenas[e]
	events := e.events.Load()
	same := known && old.events == events
	if (same && old.again) || e.enter() != nil {
		return
	}
	defer e.users.leave()
	m := e.db.Metrics().MemTable
	now := arena{bytes: int64(m.Size + m.ZombieSize), events: events, again: same}
	r.arenas[e] = now
	r.bytes += now.bytes - old.bytes
}

func (r *reservation) remove(e *Engine) {
	r.bytes -= r.arenas[e].bytes
	delete(r.arenas, e)
}

// apply makes the sum effective: a negative reservation.
func (r *reservation) apply() {
	if r.bytes == r.applied {
		return
	}
	old := r.release
	r.release = r.cache.Reserve(int(-r.bytes))
	r.applied = r.bytes
	if old != nil {
		old() // second, or the cache would shrink in between and evict
	}
}
