package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// Log is what a publisher needs of a partition: a replica.Group. All methods may be called from several goroutines.
type Log interface {
	// Serving says whether this member may publish, and in which term.
	Serving() (term uint64, ok bool)
	// Streams are the outgoing streams of the partition, as applied.
	Streams() []State
	// Entries returns applied entries from an index on, none when nothing more is applied; ErrTruncated when the log starts behind from.
	Entries(from uint64, maxBytes int) ([]LogEntry, error)
	// ConfirmStream says up to where the sink has what it was sent.
	ConfirmStream(name string, generation uint32, p Progress)
	// GiveUpStream says that an entry that is to be published is nowhere to be had: the stream goes on behind a gap.
	GiveUpStream(name string, generation uint32, index uint64, reason string)
	// OnApplied has fn called after entries were applied, for as long as the log is there. It must not block.
	OnApplied(fn func())
}

// Sink takes the records of one stream of one partition. All methods may be called from several goroutines, and none of them waits for
// somebody else.
type Sink interface {
	// Publish takes records, in order, and calls done once: with nil when all of them are where they belong, for good. After an error nothing
	// that was published later is delivered, until Reset. A sink tries again by itself what may succeed later.
	Publish(records []Record, done func(error))
	// Reset gives up what was not confirmed, and makes the sink take records again.
	Reset()
	// Err is what keeps the sink from confirming, and since when; nil if nothing does.
	Err() (since time.Time, err error)
}

// Flusher is a Sink that gathers records before it confirms any. Flush is called when the publisher hands over nothing more until something is
// confirmed: the sink should not wait for more. It must not block.
type Flusher interface{ Flush() }

// Converter is a Sink that sends something other than the records that it gets. Status then counts
// what Sent returns.
type Converter interface {
	Sent() (records, bytes uint64)
}

// Throttler is a Sink, or a reader of one, that a quota at the other end can delay. Throttled may be
// called from any goroutine.
type Throttler interface{ Throttled() bool }

// PublisherOptions say what is published. Limit may be shared by several publishers; nil = unbounded. Zero values take the defaults.
type PublisherOptions struct {
	Source     Source
	Name       string
	Generation uint32
	Options    Options
	Log        Log
	Sink       Sink
	// Archives are asked for when the log lacks what is to be published. nil = there are none.
	Archives func() []Archive
	Limit    *rate.Limiter // bytes of records; its burst bounds nothing here but must be above 0

	InFlightBytes int // of records that the sink has not confirmed. Default 4 MiB; one entry may go beyond it
	ChunkBytes    int // of entries that are read, and of records that are handed over, at once. Default 256 KiB
	// Gather is the time between two looks at the log while it grows: what is written meanwhile goes as one. The first entry after a
	// while of silence goes at once, and so does what fills a chunk. Default 2 ms.
	Gather time.Duration
	// Beat says when these looks are; publishers that share one look together. nil = one of its own.
	Beat *Beat
	// Feed is nil unless the stream is a change feed.
	Feed *FeedOptions
}

// The states of a publisher.
const (
	StateRunning = "running"
	StatePaused  = "paused"  // by an operator
	StateWaiting = "waiting" // this replica does not lead, or has not begun the stream
	StateFailing = "failing" // it tries again, Why says what is in the way
	StateGap     = "gap"     // it runs, but a part of the log was given up: readers stop there and have to be seeded
	// StateCatchingUp: it runs, and gets what the log was not kept for out of a log archive.
	StateCatchingUp = "catching-up"
)

// Status is what a publisher says about itself.
type Status struct {
	Source     Source
	Name       string
	Generation uint32
	State      string
	Why        string    // what a state other than running means here
	Since      time.Time // of State
	Confirmed  Progress
	Read       uint64 // index of the newest entry that was read
	// Reached is the stamp of the newest entry up to which everything is confirmed, 0 = none was since the publisher began. An idle partition
	// writes entries too, so it goes on.
	Reached hlc.Timestamp
	// Lag is the age of what is not confirmed, by the clock of this node; 0 when everything applied is confirmed.
	Lag            time.Duration
	Records, Bytes uint64 // confirmed since the publisher began
	InFlightBytes  int
	Gap            *Gap
	Archived       *Archived
	// Settled is, for a change feed, the partition count at its replicated progress: the partition will
	// never again publish keys that belong to others under that count. 0 = it has not begun, or stopped.
	Settled int32
	// Throttled: a quota delays the sink. That is no failure, and does not change State.
	Throttled bool
}

// Publisher tails the log of one partition after the progress of one stream, and brings it to a sink. Step is for one goroutine; Status,
// Pause and Wake are for any.
//
//	(B1) Confirmed only grows within a term, and covers nothing that the sink has not confirmed, or that became no record.
//	(B2) Records are handed over in order. When one fails, everything after the last confirmed one is handed over again, after a while.
//	(B3) At most InFlightBytes and one entry are held, whatever the sink does; the log, not memory, is what waits.
type Publisher struct {
	opts PublisherOptions
	wake chan struct{} // capacity 1

	mu       sync.Mutex // guards what follows
	acks     []ack
	pause    string
	maxBytes int // see PublisherOptions.InFlightBytes
	status   Status

	// What follows belongs to Step.
	active    bool
	session   uint64
	term      uint64
	cutter    *Cutter
	window    []*span // handed over and not confirmed, in order
	inFlight  int     // bytes of all sessions that the sink has not answered
	confirmed Progress
	reached   hlc.Timestamp
	caughtUp  bool
	full      bool      // the sink has to confirm something before more is handed over
	notBefore time.Time // for the rate, or until the next try
	backoff   retry.Backoff
	failed    error // of the sink, until something is confirmed
	logFailed error // of reading the log, until it succeeds
	broken    error // the next entry can't be read
	oldest    hlc.Timestamp
	records   uint64
	bytes     uint64
	gap       *Gap
	archived  *Archived
	past      *past     // nil: nothing is being read out of an archive
	pastSince time.Time // when reading it began to fail, zero while it does not
	readers   sync.WaitGroup
	feed      *ChangeFeed // as applied
	settled   int32
	backfill  backfiller
	unchecked bool // a CheckedSink has not answered in this session
}

// span is what one call of Publish held, and up to where the log is done once it is confirmed.
type span struct {
	progress Progress
	first    hlc.Timestamp // of its first entry
	hlc      hlc.Timestamp // of its last one
	records  uint64
	bytes    int
	acked    bool
}

type ack struct {
	span    *span
	session uint64
	err     error
}

const (
	minRetry, maxRetry = 100 * time.Millisecond, 10 * time.Second
	logRetry           = time.Second
	// leastGather is the least time between two steps that somebody asks for.
	leastGather = 2 * time.Millisecond
	// idleWait is how long a publisher sleeps when nobody wakes it; it then sees that it does not lead any more.
	idleWait = 500 * time.Millisecond
)

// NewPublisher returns a publisher that has done nothing yet.
func NewPublisher(opts PublisherOptions) *Publisher {
	opts.InFlightBytes = cmp.Or(opts.InFlightBytes, 4<<20)
	opts.ChunkBytes = cmp.Or(opts.ChunkBytes, 256<<10)
	opts.Gather = max(opts.Gather, leastGather)
	if opts.Beat == nil {
		opts.Beat = new(Beat)
	}
	return &Publisher{opts: opts, wake: make(chan struct{}, 1), maxBytes: opts.InFlightBytes}
}

// Run steps until ctx ends, and gives up what is not confirmed. Who has read an archive may still wait for remote files then: see Wait.
func (p *Publisher) Run(ctx context.Context) error {
	defer func() {
		p.endPast()
		p.opts.Sink.Reset()
	}()
	for {
		began := time.Now()
		wait := p.Step(began)
		if wait <= 0 && ctx.Err() == nil {
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-timer.C:
		case <-p.wake:
			// Not for each of many small batches of entries.
			timer.Reset(p.gather(began))
			select {
			case <-ctx.Done():
			case <-timer.C:
			}
		}
		timer.Stop()
	}
}

// Wait returns when nothing of the publisher runs any more. It is for after Run.
func (p *Publisher) Wait() { p.readers.Wait() }

// gather is how long to let come together what somebody wakes the publisher for, which has stepped at began.
func (p *Publisher) gather(began time.Time) time.Duration {
	now := time.Now()
	if p.full {
		return leastGather - now.Sub(began)
	}
	return p.opts.Beat.Wait(now, p.opts.Gather)
}

// Wake makes Run step: something was applied. It does not block.
func (p *Publisher) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Pause stops reading the log, with a reason; "" goes on. What the sink has is still confirmed.
func (p *Publisher) Pause(reason string) {
	p.mu.Lock()
	p.pause = reason
	p.mu.Unlock()
	p.Wake()
}

// Limit sets how many bytes may be unconfirmed from now on, in place of InFlightBytes.
func (p *Publisher) Limit(bytes int) {
	p.mu.Lock()
	p.maxBytes = bytes
	p.mu.Unlock()
}

// Status is the state after the last Step.
func (p *Publisher) Status() Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status
}

// Step does what can be done now, and returns how long nothing needs to be done unless Wake is called. Its work is bounded: one chunk.
func (p *Publisher) Step(now time.Time) time.Duration {
	p.confirm(now)
	state, why, wait := p.step(now)
	p.report(now, state, why)
	return wait
}

func (p *Publisher) step(now time.Time) (state, why string, wait time.Duration) {
	if why := p.follow(); why != "" {
		return StateWaiting, why, idleWait
	}
	p.mu.Lock()
	pause, maxBytes := p.pause, p.maxBytes
	p.mu.Unlock()
	if state, why := p.feedBlocked(pause != ""); state != "" {
		p.end()
		return state, why, idleWait
	}
	if pause != "" {
		p.endPast()
		p.caughtUp, p.pastSince = false, time.Time{}
		return StatePaused, pause, idleWait
	}
	if wait := p.notBefore.Sub(now); wait > 0 {
		return p.running(wait)
	}
	if !p.active {
		p.begin()
	}
	if p.full = p.inFlight >= maxBytes; p.full || p.broken != nil {
		if _, err := p.opts.Sink.Err(); err != nil || p.broken != nil {
			p.endPast() // it would hold what it has read for as long as that lasts
		}
		if f, ok := p.opts.Sink.(Flusher); ok {
			f.Flush()
		}
		return p.running(idleWait) // the sink's answer wakes
	}
	more, err := p.send(now)
	p.logFailed = err
	switch {
	case err != nil:
		p.notBefore = now.Add(logRetry)
		return p.running(logRetry)
	case more:
		return p.running(max(p.notBefore.Sub(now), 0))
	case p.backfillPending():
		return p.running(min(max(p.notBefore.Sub(now), p.backfill.notBefore.Sub(now), 0), idleWait))
	case !p.caughtUp:
		return p.running(max(p.notBefore.Sub(now), p.opts.Beat.Wait(now, p.opts.Gather)))
	}
	return p.running(idleWait)
}

// running tells apart how a publisher runs that neither waits nor is paused.
func (p *Publisher) running(wait time.Duration) (state, why string, _ time.Duration) {
	if _, err := p.opts.Sink.Err(); err != nil {
		return StateFailing, err.Error(), wait
	}
	if err := cmp.Or(p.failed, p.broken); err != nil {
		return StateFailing, err.Error(), wait
	}
	if a := p.archived; a != nil {
		why := fmt.Sprintf("reading entries up to %d from the log archive: %s", a.UpTo, a.Reason)
		if p.logFailed != nil {
			why += "; " + p.logFailed.Error()
		}
		return StateCatchingUp, why, wait
	}
	if p.logFailed != nil {
		return StateFailing, p.logFailed.Error(), wait
	}
	if g := p.gap; g != nil {
		return StateGap, fmt.Sprintf("log discarded after %s, resuming after %s: %s; readers need a resync", g.From, g.To, g.Reason), wait
	}
	if p.unchecked {
		return StateWaiting, "checking that the topic has the records that were confirmed", wait
	}
	if p.feed != nil && len(p.feed.Backfills) > 0 {
		if p.feed.Backfills[0].Snapshot {
			return StateBackfilling, "publishing the snapshot of the existing rows", wait
		}
		return StateBackfilling, "publishing the rows of a bulk load", wait
	}
	if sink, ok := p.opts.Sink.(CheckedSink); ok {
		why = sink.Caveat()
	}
	return StateRunning, why, wait
}

// confirm takes what the sink has answered.
func (p *Publisher) confirm(now time.Time) {
	p.mu.Lock()
	acks := p.acks
	p.acks = nil
	p.mu.Unlock()
	var failed error
	for _, a := range acks {
		p.inFlight -= a.span.bytes
		switch {
		case a.session != p.session:
		case a.err == nil:
			a.span.acked = true
		case failed == nil:
			failed = a.err
		}
	}
	before := p.confirmed
	for len(p.window) > 0 && p.window[0].acked {
		s := p.window[0]
		p.window[0] = nil
		p.window = p.window[1:]
		p.confirmed, p.reached = s.progress, max(p.reached, s.hlc)
		p.records += s.records
		p.bytes += uint64(s.bytes)
		p.failed, p.backoff, p.oldest, p.unchecked = nil, retry.Backoff{}, 0, false
	}
	if p.confirmed != before {
		p.confirmLog()
	}
	if failed != nil {
		p.fail(now, failed)
	}
}

// fail ends the session: B2. The next one begins after a while, which grows.
func (p *Publisher) fail(now time.Time, err error) {
	p.end()
	p.failed = err
	p.notBefore = now.Add(p.backoff.Next(minRetry, maxRetry))
}

// end gives up what is not confirmed.
func (p *Publisher) end() {
	p.endPast()
	if p.active {
		p.opts.Sink.Reset()
	}
	if len(p.window) > 0 {
		p.oldest = p.window[0].first
	}
	p.active, p.cutter, p.window, p.caughtUp, p.broken, p.logFailed = false, nil, nil, false, nil, nil
	p.session++
}

// follow holds the session to what the log says: it ends when this replica does not lead, or the stream was moved. It returns why there can
// be none.
func (p *Publisher) follow() (why string) {
	term, ok := p.opts.Log.Serving()
	if !ok {
		p.end()
		return "another replica leads"
	}
	st, ok := p.state()
	if !ok {
		p.end()
		return "the partition has not started this stream yet"
	}
	p.gap, p.archived, p.settled = st.Gap, st.Archived, p.settledCount(&st)
	if p.opts.Feed != nil {
		p.feed = st.ChangeFeed
	}
	// Beyond what we have confirmed the state is only when it was moved: the log was given up, or broken off.
	moved := st.Progress.Scanned > p.confirmed.Scanned || st.Progress.Sent.Compare(p.confirmed.Sent) > 0
	if term == p.term && !moved {
		return ""
	}
	p.end()
	p.term, p.confirmed, p.reached, p.oldest, p.notBefore, p.failed = term, st.Progress, 0, 0, time.Time{}, nil
	if p.opts.Feed != nil {
		p.confirmed = p.opts.Log.(RowLog).FeedProgress(term, st)
	}
	p.backoff.Reset()
	p.pastSince = time.Time{}
	return ""
}

func (p *Publisher) state() (State, bool) {
	streams := p.opts.Log.Streams()
	i := slices.IndexFunc(streams, func(s State) bool { return s.Name == p.opts.Name && s.Generation == p.opts.Generation })
	if i < 0 {
		return State{}, false
	}
	return streams[i], true
}

// begin starts a session after what is confirmed.
func (p *Publisher) begin() {
	p.opts.Sink.Reset()
	p.active = true
	p.cutter = NewCutter(p.opts.Source, p.opts.Options, p.confirmed)
	if log, ok := p.opts.Log.(SplitLog); ok {
		p.cutter.SetCounts(log.CountAt)
	}
	p.cutter.feed, p.backfill = p.opts.Feed != nil, backfiller{cursor: p.confirmed.Backfill}
	p.continueFeed()
	if sink, ok := p.opts.Sink.(FencedSink); ok {
		began := p.term
		sink.Begin(func() bool {
			term, ok := p.opts.Log.Serving()
			return ok && term == began
		})
	}
}

// send reads a chunk of the log and hands its records over. It returns whether there is likely more: less than half a chunk is all that there was.
func (p *Publisher) send(now time.Time) (more bool, err error) {
	if err := p.readBackfill(now); err != nil {
		return false, err
	}
	entries, err := p.opts.Log.Entries(p.cutter.Next(), p.opts.ChunkBytes)
	p.caughtUp = err == nil && len(entries) == 0
	if errors.Is(err, ErrTruncated) {
		entries, err = p.fromArchive(now, err)
	} else {
		p.endPast()
	}
	if err != nil {
		return false, err
	}
	p.cutter.unresolved = p.cutter.feed && p.unresolved()
	var records []Record
	chunk, timelines := &span{}, p.timelines()
	add := func(made []Record) {
		for j := range made {
			made[j].Timelines = timelines.Between(made[j].Prev.Index, made[j].Index)
			chunk.bytes += HeaderBytes + len(made[j].Body)
		}
		records = append(records, made...)
		chunk.progress, chunk.hlc = p.cutter.Progress(), p.cutter.HLC()
		chunk.progress.Backfill, chunk.first = p.backfill.cursor, cmp.Or(chunk.first, chunk.hlc)
		if chunk.first == 0 && p.feed != nil { // a backfill before any entry: its lag counts from now
			chunk.first = hlc.Of(now)
		}
		if chunk.bytes >= p.opts.ChunkBytes {
			p.hand(now, records, chunk)
			records, chunk = nil, &span{}
		}
	}
	read := 0
	for i := 0; ; i++ {
		if rows, ok := p.takeBackfill(); ok {
			add(rows)
		}
		if i == len(entries) {
			break
		}
		e := &entries[i]
		read += len(e.Data)
		made, err := p.cutter.Cut(e.Index, e.Term, e.Data)
		if err != nil {
			p.broken = err // what comes before it is published
			break
		}
		add(made)
	}
	if chunk.progress.Scanned > 0 {
		p.hand(now, records, chunk)
	}
	return read >= p.opts.ChunkBytes/2 && p.broken == nil, nil
}

// hand gives records to the sink. Without records the progress is that of what was handed over before.
func (p *Publisher) hand(now time.Time, records []Record, s *span) {
	s.records = uint64(len(records))
	switch n := len(p.window); {
	case len(records) > 0 || n == 0 && p.feed != nil && (!p.feed.Begun || p.unchecked): // a feed needs an answer of its sink
		p.window = append(p.window, s)
		p.inFlight += s.bytes
		p.spend(now, s.bytes)
		session := p.session
		p.opts.Sink.Publish(records, func(err error) {
			p.mu.Lock()
			p.acks = append(p.acks, ack{s, session, err})
			p.mu.Unlock()
			p.Wake()
		})
	case n > 0:
		p.window[n-1].progress, p.window[n-1].hlc = s.progress, s.hlc
	default:
		p.confirmed, p.reached = s.progress, max(p.reached, s.hlc)
		p.confirmLog()
	}
}

// spend takes bytes from the rate. They have gone already: the next ones wait.
func (p *Publisher) spend(now time.Time, bytes int) {
	if next := reserve(p.opts.Limit, now, bytes); !next.IsZero() {
		p.notBefore = next
	}
}

// reserve charges bytes to a limiter, and returns when more may follow; zero without a limit.
func reserve(l *rate.Limiter, now time.Time, bytes int) (next time.Time) {
	for l != nil && l.Burst() > 0 && bytes > 0 {
		n := min(bytes, l.Burst())
		next = now.Add(l.ReserveN(now, n).DelayFrom(now))
		bytes -= n
	}
	return next
}

func (p *Publisher) report(now time.Time, state, why string) {
	s := Status{
		Source: p.opts.Source, Name: p.opts.Name, Generation: p.opts.Generation, State: state, Why: why, Since: now,
		Confirmed: p.confirmed, Reached: p.reached, Records: p.records, Bytes: p.bytes, InFlightBytes: p.inFlight, Gap: p.gap, Archived: p.archived, Read: p.confirmed.Scanned,
	}
	s.Settled = p.settled
	if sink, ok := p.opts.Sink.(Throttler); ok {
		s.Throttled = sink.Throttled()
	}
	if sink, ok := p.opts.Sink.(Converter); ok {
		s.Records, s.Bytes = sink.Sent()
	}
	if p.cutter != nil {
		s.Read = p.cutter.Next() - 1
	}
	oldest := cmp.Or(p.oldest, p.reached)
	if len(p.window) > 0 {
		oldest = p.window[0].first
	} else if p.archived != nil && oldest == 0 { // this leader has published nothing yet
		oldest = p.archived.Since
	}
	if oldest != 0 && (!p.caughtUp || len(p.window) > 0) {
		s.Lag = max(now.Sub(oldest.Time()), 0)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.status.State == state {
		s.Since = p.status.Since
	}
	p.status = s
}
