package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// StreamPrefix begins the name of every stream whose sink is an archive. The folder's address follows.
const StreamPrefix = "archive/"

// Config is that of a stream: where it goes, and whose folder that is.
type Config struct {
	To    string           `json:"to"` // address of the folder of backups
	Owner manifest.Cluster `json:"owner"`
	// Lock makes each write restorable for so long, whatever is deleted.
	Lock store.LockPeriod `json:"lock_seconds,omitempty"`
}

// LockOf returns the Lock of an encoded Config. Unreadable settings lock nothing; the archive's state
// tells of them.
func LockOf(config json.RawMessage) store.LockPeriod {
	var c Config
	_ = json.Unmarshal(config, &c)
	return c.Lock
}

// The default settings of an archive's stream.
const (
	DefaultRetainBytes = 10 << 30
	DefaultRetainTime  = 24 * time.Hour
	DefaultCutEvery    = 5 * time.Second
)

// Options of an Archive. Open is required; zero values take the default named behind the field.
type Options struct {
	Open func(ctx context.Context, url string) (blob.Store, error) // a folder of remote files
	Node uint32                                                    // for the names of segments
	Key  *store.Key                                                // encrypts what is written, nil = nothing does

	// Identity returns the store.Store.Identity that the cluster has recorded for the folder of a
	// table's stream, or UsedFolder, AnyFolder or "". Without it, a folder is recognised only until the
	// process ends.
	Identity func(table int32, stream string) string
	// Reopen is Open for a folder that must exist; the error is store.ErrNotMounted if it does not.
	// nil = Open.
	Reopen func(ctx context.Context, url string) (blob.Store, error)

	// File opens a file that a partition has taken in by a bulk load. It may be asked again until the stream was confirmed beyond the load. The caller
	// closes it. nil: nothing with loads is archived.
	File func(ctx context.Context, table, partition int32, load string, f stream.LoadedFile) (io.ReadCloser, error)
	// Loads says how fast such files are written.
	Loads blob.Meter

	// MayShare reports whether tables may share files, which needs cluster version 5. nil = never.
	MayShare func() bool

	// Writers, if set, says what the folder should note about the other writers of some tables. It omits those that get no
	// notes, and waits while an answer is pending.
	Writers func(context.Context, writers.Query) map[int32]writers.Live

	Every        time.Duration // a segment is closed so long after its first record: 2 s
	SegmentBytes int           // or when it has so many bytes: 16 MiB
	Logger       *slog.Logger
}

const (
	minRetry, maxRetry = 250 * time.Millisecond, 10 * time.Second
	// closeAfter is how long a folder is kept open that nothing is written to.
	closeAfter = time.Minute
	// minGather is the least time between two segments of a table.
	minGather = 100 * time.Millisecond
)

var errReset = errors.New("the stream is restarting")

// Archive is the sink of what a node publishes to log archives. Its methods are safe for concurrent use.
type Archive struct {
	opts    Options
	wake    chan struct{} // of capacity 1
	merging chan struct{} // of capacity 1, held by who merges segments: it takes memory

	merges atomic.Pointer[Merges]

	mu     sync.Mutex // guards what follows, and all of each table. They stay: those that are archived no more cost some bytes
	tables map[tableKey]*table
	byID   map[int32][]*table
	groups map[Config]*group
	rooms  map[string]*semaphore.Weighted // by stream that catches up: see Past
}

// Merges says what an Archive's merging of small segments has come to since it was made.
type Merges struct {
	Merged
	Failed int64 // attempts; what they left is tried again
}

// Merges may be called at any time.
func (a *Archive) Merges() Merges { return *a.merges.Load() }

// countMerge is for who holds merging.
func (a *Archive) countMerge(done Merged, err error) {
	m := a.Merges()
	m.Segments, m.Into = m.Segments+done.Segments, m.Into+done.Into
	if err != nil {
		m.Failed++
	}
	a.merges.Store(&m)
}

type tableKey struct {
	table  int32
	config string
}

// table gathers what the partitions of one table write.
type table struct {
	id     int32
	config Config
	group  *group

	runs    []*growing
	waiting []waiting
	bytes   int
	first   time.Time // when the oldest of runs came
	now     bool      // close the segment without waiting for more
	busy    bool      // one is being written
	writing *segment  // which, nil before it was taken from here
	wrote   time.Time // when the last one was begun that is no shared file

	readers int     // streams that catch up
	reading *folder // what they have in common, nil while there are none

	store   *store.Store     // nil: not open. Who has set busy uses it
	present store.Recognizer // likewise
	folder  destination
	err     error // what keeps the segment from being written
	since   time.Time

	lastErr   error // the newest error of writing or merging; it stays after recovery
	lastErrAt time.Time
}

// waiting is a call of Publish that was not answered.
type waiting struct {
	sink *sink
	done func(error)
}

// New returns an Archive. It writes nothing before Run.
func New(opts Options) *Archive {
	opts.Every = cmp.Or(opts.Every, 2*time.Second)
	opts.SegmentBytes = cmp.Or(opts.SegmentBytes, 16<<20)
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	a := &Archive{opts: opts, wake: make(chan struct{}, 1), merging: make(chan struct{}, 1), tables: map[tableKey]*table{}, rooms: map[string]*semaphore.Weighted{}}
	a.byID, a.groups = map[int32][]*table{}, map[Config]*group{}
	a.merges.Store(new(Merges))
	return a
}

// Open is stream.ManagerOptions.Open, for streams whose Config is a Config.
func (a *Archive) Open(w stream.Wanted, source stream.Source) (stream.Feed, error) {
	t, err := a.table(w, source)
	if err != nil {
		return stream.Feed{}, err
	}
	feed := stream.Feed{Sink: &sink{a: a, t: t, partition: source.Partition}, Options: stream.Options{Removals: true, Cuts: true}}
	if source.Partition == 0 { // one node leads it, and does for the table what has to be done once
		feed.Run = func(ctx context.Context) error {
			var g errgroup.Group
			g.Go(func() error { return a.tend(ctx, t) })
			if t.config.Lock != 0 {
				g.Go(func() error { return a.keepLocked(ctx, t) })
			}
			return g.Wait()
		}
	}
	return feed, nil
}

// table returns the one that a stream is of.
func (a *Archive) table(w stream.Wanted, source stream.Source) (*table, error) {
	var c Config
	if err := json.Unmarshal(w.Config, &c); err != nil {
		return nil, fmt.Errorf("settings of stream %s: %w", w.Name, err)
	}
	if err := c.Lock.Check(c.To); err != nil {
		return nil, fmt.Errorf("settings of stream %s: %w", w.Name, err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	key := tableKey{source.Table, string(w.Config)}
	t := a.tables[key]
	if t == nil {
		t = &table{id: source.Table, config: c, group: a.groupOf(c), wrote: time.Now()}
		a.tables[key] = t
		a.byID[t.id] = append(a.byID[t.id], t)
	}
	return t, nil
}

// tend merges the small segments of a table from time to time, until ctx ends.
func (a *Archive) tend(ctx context.Context, t *table) error {
	m := &merger{grace: mergeGrace}
	for {
		if awaitMerge(ctx) != nil {
			return ctx.Err()
		}
		if m.due(time.Now()) {
			a.merge(ctx, t, func(s *store.Store) (Merged, error) { return m.run(t.locking(ctx), s, t.id, time.Now()) })
		}
		if identity := a.identityOf(t); identity != "" && identity != UsedFolder {
			a.useGroup(t.group, identity) // a node that is gone may have left shared files
		}
	}
}

// awaitMerge varies the pause, so that not all tables and nodes merge at the same time.
func awaitMerge(ctx context.Context) error { return retry.Sleep(ctx, mergeEvery/2+rand.N(mergeEvery)) }

// merge runs one pass in the folder of a table or group, when no other runs.
func (a *Archive) merge(ctx context.Context, t *table, pass func(*store.Store) (Merged, error)) {
	select {
	case a.merging <- struct{}{}:
		defer func() { <-a.merging }()
	case <-ctx.Done():
		return
	}
	var done Merged
	s, err := a.openFolder(ctx, t)
	if err == nil {
		done, err = pass(s)
		err = errors.Join(err, s.Files().Close())
	}
	if ctx.Err() != nil {
		return
	}
	a.countMerge(done, err)
	if err != nil {
		a.mu.Lock()
		t.lastErr, t.lastErrAt = fmt.Errorf("merge segments: %w", err), time.Now()
		a.mu.Unlock()
		a.opts.Logger.Info("cannot merge the small segments of a log archive yet", "table", t.id, "folder", t.config.To, "error", err)
	}
	if done.Segments > 0 {
		a.opts.Logger.Debug("merged segments of a log archive", "table", t.id, "folder", t.config.To, "segments", done.Segments, "into", done.Into)
	}
}

// sink is that of one partition.
type sink struct {
	a         *Archive
	t         *table
	partition int32
	noted     *noted // nil before its session's first segment; guarded by Archive.mu
}

var _ stream.Flusher = (*sink)(nil)

// Publish implements stream.Sink.
func (s *sink) Publish(records []stream.Record, done func(error)) {
	if err := s.gather(records, done); err != nil { // only a mistake of this program makes such a record
		done(err)
	}
}

func (s *sink) gather(records []stream.Record, done func(error)) error {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	t := s.t
	for i := range records {
		if err := t.add(&records[i]); err != nil {
			return err
		}
	}
	if t.waiting = append(t.waiting, waiting{s, done}); len(t.waiting) == 1 {
		t.first = time.Now()
	}
	if t.bytes >= s.a.opts.SegmentBytes {
		t.now = true
	}
	if len(t.waiting) == 1 || t.now { // else it is due when it was
		s.a.notify()
	}
	return nil
}

// add puts a record behind those of its partition.
func (t *table) add(r *stream.Record) error {
	for i := len(t.runs) - 1; i >= 0; i-- {
		g := t.runs[i]
		if g.Partition != r.Partition {
			continue
		}
		before := len(g.data)
		follows, err := g.add(r)
		t.bytes += len(g.data) - before
		if follows || err != nil {
			return err
		}
		break
	}
	g := new(growing)
	if _, err := g.add(r); err != nil {
		return err
	}
	t.runs = append(t.runs, g)
	t.bytes += len(g.data)
	return nil
}

// Flush implements stream.Flusher.
func (s *sink) Flush() {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	if len(s.t.waiting) > 0 {
		s.t.now = true
		s.a.notify()
	}
}

// Reset implements stream.Sink. What is being written may still arrive: then it is there twice.
func (s *sink) Reset() {
	s.a.mu.Lock()
	t := s.t
	s.noted = nil // another node may lead the partition next
	if t.writing != nil {
		t.writing.reset[s.partition] = true
	}
	var given []waiting
	given, t.waiting = split(t.waiting, func(w *sink) bool { return w == s })
	runs := t.runs[:0]
	for _, g := range t.runs {
		if g.Partition == s.partition {
			t.bytes -= len(g.data)
		} else {
			runs = append(runs, g)
		}
	}
	clear(t.runs[len(runs):])
	t.runs = runs
	s.a.mu.Unlock()
	for _, w := range given {
		w.done(errReset)
	}
}

// split tells the calls of some sinks from all others.
func split(all []waiting, of func(*sink) bool) (these, others []waiting) {
	for _, w := range all {
		if of(w.sink) {
			these = append(these, w)
		} else {
			others = append(others, w)
		}
	}
	return these, others
}

// Err implements stream.Sink.
func (s *sink) Err() (since time.Time, err error) {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	return s.t.since, s.t.err
}

func (a *Archive) notify() { wake.Signal(a.wake) }

// Run writes segments until ctx ends. What is not written by then is given back.
func (a *Archive) Run(ctx context.Context) error {
	var g errgroup.Group
	g.Go(func() error { return a.keepSeparating(ctx) })
	for ctx.Err() == nil {
		share := a.opts.MayShare != nil && a.opts.MayShare()
		wait := a.step(time.Now(), share, func(write func(context.Context)) {
			g.Go(func() error { write(ctx); return nil })
		})
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-a.wake:
		}
		timer.Stop()
	}
	_ = g.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tables {
		a.close(t)
	}
	for _, g := range a.groups {
		a.close(&g.table)
	}
	return ctx.Err()
}

// step has the segments written that are due, and returns when to look again.
func (a *Archive) step(now time.Time, share bool, start func(write func(context.Context))) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	wait, small := closeAfter, map[*group][]*table{}
	isDue := func(t *table, wrote time.Time) bool {
		due := t.first.Add(a.opts.Every)
		if t.now {
			due = wrote.Add(min(minGather, a.opts.Every))
		}
		if now.Before(due) {
			wait = min(wait, due.Sub(now))
		}
		return !now.Before(due)
	}
	for _, t := range a.tables {
		if t.busy {
			continue // it notifies when it has ended
		}
		a.closeIfIdle(t, now)
		switch {
		case len(t.waiting) == 0:
		case share && t.mayShare():
			small[t.group] = append(small[t.group], t)
		case isDue(t, t.wrote):
			t.busy, t.wrote = true, now
			start(func(ctx context.Context) { a.write(ctx, t, a.take(t)) })
		}
	}
	for _, g := range a.groups {
		if g.busy {
			continue
		}
		a.closeIfIdle(&g.table, now)
		if slices.ContainsFunc(small[g], func(t *table) bool { return isDue(t, g.wrote) }) {
			for _, t := range small[g] {
				t.busy = true
			}
			g.busy, g.wrote = true, now
			start(func(ctx context.Context) { a.writeTogether(ctx, g, small[g]) })
		}
	}
	return wait
}

func (a *Archive) closeIfIdle(t *table, now time.Time) {
	if now.Sub(t.wrote) >= closeAfter {
		a.close(t)
	}
}

// close closes the folder of a table that is not busy. The caller holds mu.
func (a *Archive) close(t *table) {
	if t.store == nil {
		return
	}
	if err := t.store.Files().Close(); err != nil {
		a.opts.Logger.Info("cannot close the folder of a log archive", "folder", t.config.To, "error", err)
	}
	t.store = nil
}

// take returns what a busy table has gathered.
func (a *Archive) take(t *table) *segment {
	a.mu.Lock()
	defer a.mu.Unlock()
	t.writing = &segment{runs: t.runs, waiting: t.waiting, small: t.mayShare(), reset: map[int32]bool{}}
	t.runs = nil
	t.waiting = nil
	t.bytes = 0
	t.now = false
	return t.writing
}

// write writes a segment of a table, again and again until it is there or ctx ends.
func (a *Archive) write(ctx context.Context, t *table, s *segment) {
	ctx = blob.OnRetry(ctx, func(err error) { a.trouble(t, err) })
	var err error
	var backoff retry.Backoff
	for len(s.runs) > 0 {
		if err = a.try(ctx, t, s); err == nil || ctx.Err() != nil {
			break
		}
		a.trouble(t, err)
		if s.stored.Swap(0) > 0 { // the attempt made progress
			backoff.Reset()
		}
		_ = retry.Sleep(ctx, backoff.Next(minRetry, maxRetry))
	}
	a.finish(t, s, err)
}

// finish answers the publishers of a segment.
func (a *Archive) finish(t *table, s *segment, err error) {
	if err == nil {
		a.trouble(t, nil)
	}
	a.mu.Lock()
	t.busy, t.writing = false, nil
	a.mu.Unlock()
	a.notify()
	for _, w := range s.waiting {
		w.done(err)
	}
}

// segment is one on its way into the folder.
type segment struct {
	runs    []*growing
	waiting []waiting
	small   bool   // it may go into a shared file
	name    string // "" = data is not made yet
	data    encoded

	stored atomic.Int64 // files of loads, by the attempt at hand

	reset map[int32]bool // partitions whose streams have begun anew since; guarded by Archive.mu
}

// leaveOut takes out of a segment what was reset before its data was made: nobody asks for it any more, and the files of its loads may be gone.
// Once its data is made, a segment can only be abandoned as a whole.
func (a *Archive) leaveOut(ctx context.Context, t *table, s *segment) {
	var given []waiting
	var gone []*growing
	a.mu.Lock()
	if s.name != "" && slices.ContainsFunc(s.runs, func(g *growing) bool { return !s.reset[g.Partition] }) {
		a.mu.Unlock()
		return
	}
	given, s.waiting = split(s.waiting, func(w *sink) bool { return s.reset[w.partition] })
	s.runs = slices.DeleteFunc(s.runs, func(g *growing) bool {
		if s.reset[g.Partition] {
			gone = append(gone, g)
		}
		return s.reset[g.Partition]
	})
	a.mu.Unlock()
	for _, w := range given {
		w.done(errReset)
	}
	for _, g := range gone {
		for i := range g.loads {
			_ = a.unpin(ctx, t.store, &g.loads[i]) // else it expires by itself
		}
	}
}

// try writes a segment. Its name was never used before: one that is there was written by an attempt whose answer was lost.
func (a *Archive) try(ctx context.Context, t *table, s *segment) error {
	a.leaveOut(ctx, t, s)
	if len(s.runs) == 0 {
		return nil
	}
	if err := a.ready(ctx, t); err != nil {
		return err
	}
	if err := a.keepLoads(ctx, t, s); err != nil {
		return err
	}
	if err := a.noteWriters(ctx, t.store, s); err != nil {
		return err
	}
	if s.name == "" {
		data, made, err := encode(t.store, t.id, a.opts.Node, s.runs, true)
		if err != nil {
			return err
		}
		s.name, s.data = made.name, data
	}
	if err := layout.Create(t.locking(ctx), t.store.Files(), s.name, s.data.content()); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return withRemedy(t.present.Check(ctx, t.store)) // it may have been unmounted meanwhile
}

// trouble notes what is in the way, nil if nothing is.
func (a *Archive) trouble(t *table, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && t.err == nil {
		t.since = time.Now()
		a.opts.Logger.Warn("cannot write to a log archive", "table", t.id, "folder", t.config.To, "error", err)
	}
	if err == nil && t.err != nil {
		a.opts.Logger.Info("writing to a log archive again", "table", t.id, "folder", t.config.To)
	}
	t.err = err
	if err != nil {
		t.lastErr, t.lastErrAt = err, time.Now()
	}
}

// LastError returns the newest storage error of a table's stream on this node, even if the archive has
// recovered since. It is nil if there was none.
func (a *Archive) LastError(id int32, stream string) (at time.Time, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.byID[id] {
		if StreamPrefix+t.config.To != stream {
			continue
		}
		for _, t := range []*table{t, &t.group.table} {
			if t.lastErrAt.After(at) {
				at, err = t.lastErrAt, t.lastErr
			}
		}
	}
	return at, err
}
