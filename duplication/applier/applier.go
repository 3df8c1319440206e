package applier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/pprof"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Source is the topic partition of one source partition. Only one goroutine uses it.
type Source interface {
	// Next returns the next records, in the order of the topic, beginning with those that follow the position that the source was opened at;
	// none and no error when there are none for now. It may wait a moment for some, and until ctx ends. The records belong to the caller. After
	// an error it may be called again.
	Next(ctx context.Context) ([]stream.Record, error)
	// Offset is where the next record stands, a hint; Commit keeps one for whoever looks on.
	Offset() int64
	Commit(ctx context.Context, offset int64) error
}

// Target is the table that is written to, wherever its partitions are led. It is safe for concurrent use.
type Target interface {
	// Positions returns what each of the target partitions has stored for a source partition. One that has nothing stored is not in the map.
	Positions(ctx context.Context, source stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error)
	// Apply hands advances over to a target partition, in order, and returns one result for each. They may be reused when it returns.
	Apply(ctx context.Context, source stream.PartitionOf, target int32, advances []Advance) []Result
}

// Advance is what one target partition gets of the stream: see position.Advance.
type Advance struct {
	From, To stream.Position
	Closed   hlc.Timestamp // of the source at To, 0 = none came along
	Batches  []mutation.Batch
	Split    int32 // the source's new partition count if To is a split record, else 0
	// Timelines are those of the source's log from From to To.
	Timelines stream.Timelines
}

// Result is what became of an Advance. Where Err is set, Stored is not, and whether the advance was applied is not known.
type Result struct {
	Outcome stream.Outcome
	Stored  stream.Position
	Lost    int // mutations that were older than what is stored
	Samples []stream.Conflict
	Err     error // wraps ErrBusy, ErrClockSkew or ErrNotLinked where it is one of these
}

// Options configure an Applier. Zero values take the default named behind the field; what has none is required.
type Options struct {
	Source stream.PartitionOf
	// Shape has the lowest count under which the link knows the source partition. Splits may raise it.
	Shape position.Shape
	// Child says that the partition has split off another one. A holder without a position for it then
	// waits for the parent's stream, and not for a seed.
	Child bool
	// Open returns the source's topic partition, to be read from behind a position.
	Open func(after stream.Position) (Source, error)
	// StateOf says what an error of Next stands for: SourceUnreachable is tried again soon, any other one stops the applier. Default: the
	// former, but for an error that wraps stream.ErrCorrupt.
	StateOf func(error) State
	Target  Target
	// Load has the target take in a bulk load that the source has taken in, from the same set. It is called until the target partitions take part;
	// ended says that nobody is at it any more. ErrNoLoad: that cannot be, and the rows have to come with a seed, as they do without a Load.
	Load func(ctx context.Context, l *stream.Load) (ended bool, err error)
	// Head returns the current header of the source partition. It is called only for a source without
	// timelines, whose records do not always show a rollback. None.
	Head func(ctx context.Context) (*export.Header, error)
	// Yield and Seed are those of the seed that the target needs at least, see metaapi.Inbound: 0.
	Yield, Seed int64
	// Budget bounds what is applied, in bytes of keys and values per second; appliers may share it. nil = unbounded.
	Budget *rate.Limiter

	// Points has the applier apply nothing behind the place that it was told by Reach: see points.go.
	Points bool

	// Room, if set, is asked how much of MaxBytes may be used now. It must not block.
	Room func() int

	MaxBytes       int           // queued and under way: 4 MiB
	AdvanceBytes   int           // of keys and values; one record may be more: 128 KiB
	Window         int           // advances of a target partition that are under way: 4
	CatchUpRecords int           // after so many without a closed timestamp every target partition is brought to the last one: 1024
	RetryMin       time.Duration // pause after a failure, doubled from one to the next: 20 ms
	RetryMax       time.Duration // 2 s
	RecheckEvery   time.Duration // how often one that has stopped looks again: 5 s
	CommitEvery    time.Duration // between two offsets that are committed: 5 s
	Clock          func() time.Time
	Logger         *slog.Logger // discards

	seedsDue chan struct{} // see Manager.SeedsDue
}

func (o *Options) setDefaults() {
	o.MaxBytes = cmp.Or(o.MaxBytes, 4<<20)
	o.AdvanceBytes = cmp.Or(o.AdvanceBytes, 128<<10)
	o.Window = cmp.Or(o.Window, 4)
	o.CatchUpRecords = cmp.Or(o.CatchUpRecords, 1024)
	o.RetryMin = cmp.Or(o.RetryMin, 20*time.Millisecond)
	o.RetryMax = cmp.Or(o.RetryMax, 2*time.Second)
	o.RecheckEvery = cmp.Or(o.RecheckEvery, 5*time.Second)
	o.CommitEvery = cmp.Or(o.CommitEvery, 5*time.Second)
	if o.StateOf == nil {
		o.StateOf = func(err error) State {
			if errors.Is(err, stream.ErrCorrupt) {
				return Unreadable
			}
			return SourceUnreachable
		}
	}
	if o.Clock == nil {
		o.Clock = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Applier brings one source partition into the target's table. Its methods are safe for concurrent use, but StepRead is for one goroutine, and
// StepSend for one for each lane.
type Applier struct {
	opts    Options
	holders []int32

	// Of StepRead.
	source   Source // nil = not opened
	reader   stream.Reader
	splitter *position.Splitter
	entry    mutation.Entry
	sparse   int           // records since every lane was brought along
	halted   bool          // in front of a record, or before the first: nothing is read on before the lanes were placed anew (A3)
	blocked  *blockage     // nil = no record has stopped the applier
	history  sourceHistory // of the source, as far as the target holds it; its Log changes under mu
	stalled  bool          // stop is the scout's trouble
	until    time.Time
	backoff  retry.Backoff
	commitAt time.Time
	newRows  bool        // were read since the last commit began
	commit   *committing // an offset that waits until everything before it is stored
	ran      bool        // it has read on at least once

	room chan struct{} // of capacity 1: a lane has become shorter, or the stream is to be read anew

	scout scout         // of StepScout
	ahead chan struct{} // of capacity 1: it may have something to do

	mu       sync.Mutex // guards what follows
	recheck  bool       // what the applier has stopped for may be gone
	lanes    []*lane
	placed   bool             // the lanes go on from what is stored
	round    uint64           // counts the times that they were placed: an answer from before says nothing about what is queued now
	read     mark             // up to where the stream was read
	heard    time.Time        // when the newest record came, or it was looked for first
	quota    stream.Throttler // the source, if it can be throttled
	bytes    int              // in lanes
	status   Status
	stop     trouble // of the reading side, which alone changes it
	log      conflictLog
	goal     goal            // with Options.Points
	cuts     []Cut           // ahead of it, in order
	earliest metaapi.LinkCut // see SkipCuts
	noted    stream.Position // of the last cut that was seen
	splits   []splitAhead    // that were seen since the lanes were placed
	obstacle blockage        // that has stopped the scout
	scouted  time.Time       // when the scout last took a record

	awaited   State // see recheckIn
	awaitedAt time.Time

	arrivals arrivals
}

// mark is a place in the stream, and the source's clock there.
type mark struct {
	at    stream.Position
	clock hlc.Timestamp
}

// blockage is a record that stops the applier. Reading the records before it once more is no
// recovery: the state lasts until the applier gets past it, or a seed moves the target.
type blockage struct {
	trouble
	after stream.Position // of the last record taken
}

type committing struct {
	offset int64
	at     stream.Position
}

// trouble is what something waits for; the zero value is none.
type trouble struct {
	state State
	why   string
}

// Idle is what a step returns that has nothing to do before something else has happened.
const Idle = time.Duration(-1)

// New returns an applier.
func New(opts Options) *Applier {
	opts.setDefaults()
	now := opts.Clock()
	a := &Applier{
		opts: opts, holders: opts.Shape.Holders(opts.Source.Partition), room: make(chan struct{}, 1), ahead: make(chan struct{}, 1),
		status: Status{Source: opts.Source, State: Starting, Since: now, Began: now, Lag: -1, Unread: opts.Child},
		stop:   trouble{state: Starting}, history: newHistory(nil),
	}
	for _, q := range a.holders {
		a.lanes = append(a.lanes, &lane{target: q, window: opts.Window, wake: make(chan struct{}, 1)})
	}
	return a
}

// Lanes is how many target partitions the source partition's rows go to.
func (a *Applier) Lanes() int { return len(a.holders) }

// Run applies until ctx ends.
func (a *Applier) Run(ctx context.Context) error {
	labels := pprof.Labels("part", "applier", "source", a.opts.Source.String())
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		pprof.Do(ctx, labels, func(ctx context.Context) { loop(ctx, a.room, a.StepRead) })
		return nil
	})
	if a.opts.Points {
		g.Go(func() error {
			pprof.Do(ctx, labels, func(ctx context.Context) { loop(ctx, a.ahead, a.StepScout) })
			return nil
		})
	}
	for i, l := range a.lanes {
		g.Go(func() error {
			labels := pprof.Labels("part", "applier", "source", a.opts.Source.String(), "target", strconv.Itoa(int(l.target)))
			pprof.Do(ctx, labels, func(ctx context.Context) {
				loop(ctx, l.wake, func(ctx context.Context) time.Duration { return a.StepSend(ctx, i) })
			})
			return nil
		})
	}
	return g.Wait()
}

// loop steps until ctx ends, and waits in between as long as the step says, or until it is woken.
func loop(ctx context.Context, wake <-chan struct{}, step func(context.Context) time.Duration) {
	for ctx.Err() == nil {
		pause := step(ctx)
		if pause == 0 {
			continue
		}
		var due <-chan time.Time // never, for Idle
		stop := func() bool { return false }
		if pause > 0 {
			t := time.NewTimer(pause)
			due, stop = t.C, t.Stop
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-due:
		}
		stop()
	}
}

// Recheck has an applier that has stopped look again at once: what it waited for is there.
func (a *Applier) Recheck() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.recheck = true
	wake.Signal(a.room)
}

// StepRead reads on in the stream if there is room: one answer of the Source. It returns after what pause it has something to do again: 0 =
// at once, Idle = when a lane has become shorter.
func (a *Applier) StepRead(ctx context.Context) time.Duration {
	a.mu.Lock()
	if a.recheck {
		a.recheck, a.until = false, time.Time{}
	}
	a.mu.Unlock()
	if pause := a.until.Sub(a.opts.Clock()); pause > 0 {
		return pause
	}
	a.mu.Lock()
	if a.halted && a.idle() {
		a.halted, a.placed = false, false
	}
	placed, full := a.placed, a.full()
	a.mu.Unlock()
	switch {
	case a.halted:
		return a.opts.RecheckEvery
	case !placed:
		return a.place(ctx)
	case full && a.opts.Points:
		wake.Signal(a.ahead)
		return a.awaitGoal(ctx)
	case full:
		return Idle
	}
	a.stalled = false
	records, err := a.source.Next(ctx)
	if ctx.Err() != nil {
		return 0
	}
	if err != nil {
		return a.sourceFailed(err)
	}
	t := a.take(ctx, records)
	if ctx.Err() != nil {
		return 0
	}
	if t != (trouble{}) {
		a.blocked = &blockage{t, a.read.at}
		return a.halt(t)
	}
	if a.blocked != nil && a.read.at.Compare(a.blocked.after) <= 0 {
		t = a.blocked.trouble
	} else {
		a.blocked = nil
	}
	a.backoff = retry.Backoff{}
	a.mu.Lock()
	a.status.Unread = hasMore(a.source, records)
	a.history.atEnd, a.awaited = !a.status.Unread, ""
	a.stop = t
	if len(records) > 0 {
		a.heard = a.opts.Clock()
	}
	if !a.ran { // a link begins before its topic does: what it met until now is no error
		a.ran = true
		a.status.LastError = ""
		a.status.LastErrorAt = time.Time{}
	}
	a.refresh()
	a.mu.Unlock()
	a.commitOffset(ctx)
	return 0
}

// place asks the target partitions where they stand, and begins from there (A2).
func (a *Applier) place(ctx context.Context) time.Duration {
	held, err := a.opts.Target.Positions(ctx, a.opts.Source, a.holders)
	if ctx.Err() != nil {
		return 0
	}
	if err != nil {
		return a.tryAgain(trouble{TargetUnreachable, err.Error()})
	}
	shape := a.shapeAt(held)
	holders := shape.Holders(a.opts.Source.Partition)
	if i := slices.IndexFunc(holders, func(q int32) bool { _, ok := held[q]; return !ok }); i >= 0 && a.opts.Child {
		return a.tryAgain(a.awaitParent(holders[i]))
	}
	at := make(map[int32]stream.Position, len(held))
	for _, q := range holders {
		stored, ok := held[q]
		if !ok {
			return a.halt(trouble{Unseeded, fmt.Sprintf("partition %d has no position for source partition %s yet: waiting for the initial sync", q, a.opts.Source)})
		}
		if why := a.needsSeed(&stored); why != "" {
			return a.halt(trouble{Unseeded, fmt.Sprintf("partition %d: %s", q, why)})
		}
		at[q] = stored.Position
	}
	splitter, err := position.NewSplitter(shape, a.opts.Source.Partition, at)
	if err != nil {
		return a.halt(trouble{WrongShape, err.Error()})
	}
	moved := a.moved(held)
	if moved || a.blocked != nil && a.passesFork(a.blocked.after) {
		a.blocked = nil
	}
	if a.blocked != nil && a.blocked.state == Regression { // what follows may not show the fork any more
		return a.halt(a.blocked.trouble)
	}
	if a.source, err = a.opts.Open(splitter.Resume()); err != nil {
		return a.tryAgain(trouble{SourceUnreachable, err.Error()})
	}
	a.splitter = splitter
	a.reader = stream.NewReader(splitter.Resume())
	a.commit = nil
	a.sparse = 0
	a.start(held, moved)
	return 0
}

// moved reports whether a seed, or another applier, has moved a target partition.
func (a *Applier) moved(held map[int32]stream.Stored) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.lanes, func(l *lane) bool { return held[l.target].Position != l.stored })
}

// hasMore reports whether a topic may have records after those that Next has just returned.
func hasMore(s Source, returned []stream.Record) bool {
	if exact, ok := s.(interface{ Behind() int64 }); ok {
		return exact.Behind() != 0
	}
	return len(returned) > 0
}

// needsSeed says why a target partition that has a position cannot go on from there, "" = it can.
func (a *Applier) needsSeed(stored *stream.Stored) string {
	switch {
	case stored.Ended():
		return "the source was fenced off by a failover, and a resync must finish before its stream is applied again"
	case stored.Lacks != 0:
		return fmt.Sprintf("a bulk load of the source, at %s, was aborted here", stored.Lacks.Timestamp())
	case stored.Yield < a.opts.Yield:
		return "the other cluster failed over from this one: the failback must roll back the writes that it never received"
	case stored.MissedSplit:
		return "the source has split, and its writes up to the split were not all applied here"
	case stored.Partitions < a.opts.Shape.Sources && stream.SplitsTo(stored.Partitions, a.opts.Shape.Sources):
		return fmt.Sprintf("its log position dates from a source partition count of %d, and the link now has %d", stored.Partitions, a.opts.Shape.Sources)
	case stored.Seeding:
		return "a resync is unfinished"
	case stored.Seed < a.opts.Seed:
		return "the link was added again, or a resync was requested"
	}
	return ""
}

// start puts the lanes to what is stored. moved is set if that has changed since they last saw it.
func (a *Applier) start(held map[int32]stream.Stored, moved bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.round++
	a.placed, a.bytes = true, 0
	a.quota, _ = a.source.(stream.Throttler)
	a.read, a.heard = mark{at: a.reader.Last()}, a.opts.Clock()
	a.cuts = nil
	a.noted = stream.Position{}
	a.splits = nil
	a.obstacle = blockage{}
	a.status.Unread, a.status.Scanned = true, stream.Position{}
	var holding []stream.Stored
	for _, l := range a.lanes {
		stored := held[l.target]
		l.stored = stored.Position
		l.newest = stored.Newest
		l.items = nil
		l.until = time.Time{}
		l.trouble = trouble{}
		l.paid = false
		l.count = a.countOf(&stored)
		if l.retired = !a.holds(l.target, l.count); l.retired {
			continue
		}
		if holding = append(holding, stored); len(holding) == 1 || stored.Closed < a.read.clock {
			a.read.clock = stored.Closed
		}
	}
	a.history = newHistory(holding)
	switch {
	case a.stop.state == Starting || a.stop.state == Splitting:
		a.stop = trouble{}
	case a.stop.state == Unseeded || moved && a.status.WantsSeed(a.opts.Clock()):
		// The search can take long, and must not count as a request for another sync.
		a.stop = trouble{Starting, "searching the topic for the position of the last sync"}
	}
	a.refresh()
}

// sourceFailed takes in an error of the Source.
func (a *Applier) sourceFailed(err error) time.Duration {
	t := trouble{a.opts.StateOf(err), err.Error()}
	if t.state == SourceUnreachable {
		return a.tryAgain(t)
	}
	return a.halt(t)
}

// tryAgain says what is wrong, and after what pause the step is to be repeated.
func (a *Applier) tryAgain(t trouble) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.wait(t, a.backoff.Next(a.opts.RetryMin, a.opts.RetryMax))
}

// halt stops reading until the next look at what the target partitions hold. What is queued goes on (A3).
func (a *Applier) halt(t trouble) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.halted, a.status.blocked = true, a.blocked != nil
	return a.wait(t, a.recheckIn(t))
}

// recheckIn returns the pause before an applier looks again at what has stopped it. Nothing announces a
// new topic, or a sync by another node, so the pause for those grows with the wait. The caller holds mu.
func (a *Applier) recheckIn(t trouble) time.Duration {
	if t.state != NoTopic && t.state != Unseeded {
		return a.opts.RecheckEvery
	}
	now := a.opts.Clock()
	if a.awaited != t.state {
		a.awaited, a.awaitedAt = t.state, now
	}
	return min(now.Sub(a.awaitedAt)/4+firstRecheck, a.opts.RecheckEvery)
}

const firstRecheck = 100 * time.Millisecond

// wait puts the reading side off; the caller holds mu.
func (a *Applier) wait(t trouble, pause time.Duration) time.Duration {
	a.stop, a.until = t, a.opts.Clock().Add(pause)
	if t.state != Unseeded && t.state != Splitting { // each link begins so, and a seed that fails says it itself
		a.noteError(t.why)
	}
	a.refresh()
	return pause
}

// take puts records into the lanes. What it returns is why it has stopped in front of one.
func (a *Applier) take(ctx context.Context, records []stream.Record) trouble {
	for i := range records {
		if t := a.takeOne(ctx, &records[i]); t != (trouble{}) {
			return t
		}
	}
	return trouble{}
}

// accept applies a reader's rule to a record of this stream.
func (a *Applier) accept(reader *stream.Reader, r *stream.Record) (taken bool, _ trouble) {
	// An earlier generation is never taken, and may be of any table.
	if t := a.foreign(r); t != (trouble{}) && r.Generation >= reader.Last().Generation {
		return false, t
	}
	taken, err := reader.Accept(&r.Header)
	switch {
	case err != nil && r.Generation != reader.Last().Generation:
		return false, trouble{Recreated, err.Error()}
	case err != nil:
		return false, trouble{Gap, err.Error()}
	}
	return taken, trouble{}
}

func (a *Applier) takeOne(ctx context.Context, r *stream.Record) trouble {
	last := a.reader.Last()
	taken, t := a.accept(&a.reader, r)
	if t != (trouble{}) {
		return t
	}
	if t := a.forked(ctx, r, last, taken); !taken || t != (trouble{}) {
		return t
	}
	if t := a.checkCount(r); t != (trouble{}) {
		return t
	}
	switch r.Kind {
	case stream.KindSplit:
		return a.takeSplit(r)
	case stream.KindLoad:
		if t := a.follow(ctx, r); t != (trouble{}) {
			return t
		}
		fallthrough
	case stream.KindHandOver:
		a.enqueue(r, nil, 0, a.splitter.CatchUp(r.Position))
		return trouble{}
	case stream.KindCut:
		return a.takeCut(r)
	}
	if err := a.decode(r); err != nil {
		return trouble{Unreadable, err.Error()}
	}
	advances, err := a.splitter.Split(r, &a.entry)
	if err != nil {
		return trouble{WrongShape, err.Error()}
	}
	a.newRows = a.newRows || slices.ContainsFunc(a.entry.Batches, func(b mutation.Batch) bool { return len(b.Mutations) > 0 })
	closed := a.entry.Closed
	if !r.Last {
		closed = 0 // it holds once all parts are there
	}
	var along []position.Advance
	a.sparse++
	if closed != 0 || a.sparse >= a.opts.CatchUpRecords {
		along, a.sparse = a.splitter.CatchUp(r.Position), 0
	}
	a.enqueue(r, advances, closed, along)
	return trouble{}
}

// foreign says why a record does not belong to this stream.
func (a *Applier) foreign(r *stream.Record) trouble {
	s := &a.opts.Source
	switch {
	case r.Cluster != s.Cluster || r.Partition != s.Partition:
		return trouble{Unreadable, fmt.Sprintf("record %s is from partition %s, want %s: check that the link names the right topic", r.Position, r.Of(), s)}
	case r.Table != s.Table:
		return trouble{Recreated, fmt.Sprintf("record %s is from table %d, want %d: the source table was recreated; run pegasus link apply, then pegasus link resync", r.Position, r.Table, s.Table)}
	case !stream.SplitsTo(a.opts.Shape.Sources, r.Partitions) && !stream.SplitsTo(r.Partitions, a.opts.Shape.Sources):
		return wrongShape(r, a.opts.Shape.Sources)
	}
	return trouble{}
}

// decode reads a record's entry, and refuses what no source publishes: it would write this cluster's own records, or rows without an origin.
func (a *Applier) decode(r *stream.Record) error {
	if err := r.Entry(&a.entry); err != nil {
		return err
	}
	for i := range a.entry.Batches {
		for j := range a.entry.Batches[i].Mutations {
			if err := check(&a.entry.Batches[i].Mutations[j]); err != nil {
				return fmt.Errorf("record %s, batch %d, mutation %d: %w", r.Position, i+1, j+1, err)
			}
		}
	}
	return nil
}

func check(m *mutation.Mutation) error {
	switch {
	case m.Op != mutation.OpPut && m.Op != mutation.OpDelete:
		return fmt.Errorf("operation %d is not valid in a stream", m.Op)
	case m.Timetag.Cluster() == 0:
		return errors.New("the timetag names no cluster")
	case m.Timetag.Deleted() != (m.Op == mutation.OpDelete):
		return errors.New("the timetag and the operation disagree on whether this is a delete")
	case keys.IsOwn(m.Key):
		return errors.New("the key is a metadata key")
	}
	_, _, err := keys.Split(m.Key)
	return err
}

// enqueue puts a record's advances into the lanes, and position-only ones behind them.
func (a *Applier) enqueue(r *stream.Record, advances []position.Advance, closed hlc.Timestamp, along []position.Advance) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.placed { // the lanes were emptied while the record was read, so it does not follow what they hold (A3)
		return
	}
	a.status.Records++
	before := a.read.clock
	a.read.at = r.Position
	if r.Kind == stream.KindEntry {
		a.read.clock = max(a.read.clock, a.entry.HLC)
	}
	for _, list := range [2][]position.Advance{advances, along} {
		for i := range list {
			l := a.laneOf(list[i].Target)
			if list[i].To.Compare(l.stored) <= 0 {
				continue // another applier was faster
			}
			it := newItem(&list[i], closed, before)
			it.timelines = a.history.Timelines()
			if r.Kind == stream.KindSplit {
				it.split = 2 * r.Partitions
			}
			a.bytes += it.bytes
			l.items = append(l.items, it)
			wake.Signal(l.wake)
		}
	}
}

func (a *Applier) laneOf(target int32) *lane {
	// Holders are one step apart.
	step := int32(1)
	if len(a.holders) > 1 {
		step = a.holders[1] - a.holders[0]
	}
	return a.lanes[(target-a.holders[0])/step]
}

// idleCommits is how many commits are left out while only closed timestamps arrive.
const idleCommits = 5

// commitOffset keeps an offset as a hint from time to time, once everything before it is stored.
func (a *Applier) commitOffset(ctx context.Context) {
	now := a.opts.Clock()
	switch {
	case a.commit == nil && !now.Before(a.commitAt) && (a.newRows || now.Sub(a.commitAt) >= idleCommits*a.opts.CommitEvery):
		a.commit, a.newRows = &committing{a.source.Offset(), a.reader.Last()}, false
	case a.commit == nil:
		return
	}
	if !a.storedUpTo(a.commit.at) {
		return
	}
	if err := a.source.Commit(ctx, a.commit.offset); err != nil {
		a.opts.Logger.Debug("cannot commit the Kafka offset, which only monitoring tools read", "error", err)
	}
	a.commit, a.commitAt = nil, now.Add(a.opts.CommitEvery)
}

func (a *Applier) storedUpTo(at stream.Position) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, l := range a.lanes {
		if len(l.items) > 0 && l.items[0].to.Compare(at) <= 0 {
			return false
		}
	}
	return true
}

// noteError remembers the newest failure; the caller holds mu.
func (a *Applier) noteError(text string) {
	a.status.LastError, a.status.LastErrorAt = text, a.opts.Clock()
}

// refresh works out the state; the caller holds mu.
func (a *Applier) refresh() {
	now := trouble{state: Running}
	if a.stop != (trouble{}) {
		now = a.stop
	} else {
		for _, l := range a.lanes {
			if l.trouble != (trouble{}) {
				now = l.trouble
				break
			}
		}
	}
	a.status.Why = now.why
	if now.state == a.status.State {
		return
	}
	from := a.status.State
	a.status.State, a.status.Since = now.state, a.opts.Clock()
	if a.status.WantsSeed(a.status.Since) {
		wake.Signal(a.opts.seedsDue)
	}
	a.opts.Logger.Info("applier changed state", "source", a.opts.Source.String(), "state", string(now.state), "was", string(from), "why", now.why)
}

// Status is how the applier does.
func (a *Applier) Status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.status
	s.QueuedBytes = a.bytes
	if a.round == 0 {
		s.Cuts = slices.Clone(a.cuts) // a child scouts while it waits for its parent
		return s
	}
	s.Reached, s.Partitions = a.read.clock, a.storedCount()
	first := true
	for _, l := range a.lanes {
		if !l.active() {
			continue
		}
		if first || l.stored.Compare(s.Position) < 0 {
			s.Position, first = l.stored, false
		}
		if len(l.items) > 0 {
			s.Reached = min(s.Reached, l.items[0].before)
		}
	}
	now := a.opts.Clock()
	if s.Reached != 0 {
		s.Lag = a.lag(&s, now)
	}
	s.Read = a.read.at
	a.point(&s)
	s.Throttled = a.quota != nil && a.quota.Throttled()
	if quiet := a.silence(now); s.State == Running && !s.Throttled && quiet > silentAfter {
		s.State, s.Since = Silent, now.Add(-quiet)
		s.Why = fmt.Sprintf("no record from the source for %s: check that its cluster is up, and that its side of the link is neither paused nor removed", quiet.Round(time.Second))
	}
	return s
}

// Conflicts are some of the mutations that lost lately, in the order of time.
func (a *Applier) Conflicts() []Conflict {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.list()
}
