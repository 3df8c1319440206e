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
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Log is a publisher's view of a partition, implemented by replica.Group. Its methods must be safe
// for concurrent use.
type Log interface {
	// Serving reports whether this replica may publish, and in which term.
	Serving() (term uint64, ok bool)
	// Streams returns the applied state of the partition's outgoing streams.
	Streams() []State
	// Entries returns the applied entries starting at from, or none if there are no more yet. It
	// returns ErrTruncated if the log starts after from.
	Entries(from uint64, maxBytes int) ([]LogEntry, error)
	// ConfirmStream records the progress that the sink has confirmed.
	ConfirmStream(name string, generation uint32, p Progress)
	// GiveUpStream declares a gap, because the entry at index can no longer be obtained.
	GiveUpStream(name string, generation uint32, index uint64, reason string)
	// OnApplied registers fn to run after entries are applied, for the log's lifetime. fn must not
	// block.
	OnApplied(fn func())
}

// Sink receives the records of one stream of one partition. Its methods must be safe for concurrent
// use, and must not block.
type Sink interface {
	// Publish sends records in order, and calls done once: with nil when all are durably stored.
	// After an error, no later record is delivered until Reset. The sink retries transient failures
	// itself.
	Publish(records []Record, done func(error))
	// Reset discards unconfirmed records, and makes the sink accept records again. Their done
	// functions must still be called.
	Reset()
	// Err returns the error that keeps the sink from confirming, or nil, and when it began.
	Err() (since time.Time, err error)
}

// Flusher is a Sink that batches records before it confirms them. The publisher calls Flush when it
// will send nothing more until a confirmation, so the sink should stop waiting. Flush must not
// block.
type Flusher interface{ Flush() }

// Converter is a Sink that sends the records in another form. [Status] then reports the counts from
// Sent.
type Converter interface {
	Sent() (records, bytes uint64)
}

// Throttler is a Sink, or a reader of one, that a quota at the other end can delay. Throttled may be
// called from any goroutine.
type Throttler interface{ Throttled() bool }

// PublisherOptions configures a [Publisher]. Zero values select the defaults.
type PublisherOptions struct {
	Source     Source
	Name       string
	Generation uint32
	Options    Options
	Log        Log
	Sink       Sink
	// Archives, if not nil, is called when the log lacks an entry that must be published.
	Archives func() []Archive
	Limit    *rate.Limiter // record bytes per second, nil for no limit; may be shared; burst must be above 0

	InFlightBytes int // limit on unconfirmed records, which one entry may exceed; default 4 MiB
	ChunkBytes    int // size of one log read and of one Publish; default 256 KiB
	// Gather is the interval between polls of a growing log; entries written meanwhile are sent
	// together. The first entry after an idle period, and a full chunk, are sent immediately. The
	// default and minimum is 2 ms.
	Gather time.Duration
	// Beat aligns the polls of the publishers that share it. If it is nil, the publisher has its own.
	Beat *Beat
	// Feed is nil unless the stream is a change feed.
	Feed *FeedOptions
}

// The states of a publisher.
const (
	StateRunning = "running"
	StatePaused  = "paused" // by an operator
	// Link state: A replica of the source is not the leader, or has not started the stream yet.
	StateWaiting = "waiting"
	// Link state: The source cannot publish its records, and retries.
	StateFailing = "failing" // retrying; Status.Why has the error
	StateGap     = "gap"     // running, but log was discarded: readers stop there and need a resync
	// Link state: The source publishes writes from its log archive, because its log has released them.
	StateCatchingUp = "catching-up"
)

// Status describes a publisher.
type Status struct {
	Source     Source
	Name       string
	Generation uint32
	State      string
	Why        string       // explanation of State
	Code       errcode.Code // of the error in Why, if there is one
	Since      time.Time    // when State was entered
	Confirmed  Progress
	Read       uint64 // index of the newest entry that was read
	// Reached is the timestamp of the newest entry up to which all records are confirmed, or 0 if
	// there is none yet. It advances on an idle partition too, which still logs entries.
	Reached hlc.Timestamp
	// Lag is the age of the oldest unconfirmed entry by this node's clock, or 0 if there is none.
	Lag            time.Duration
	Records, Bytes uint64 // confirmed since the publisher began
	InFlightBytes  int
	Gap            *Gap
	Archived       *Archived
	// Settled is the partition count at a change feed's replicated progress. The partition will
	// never again publish keys that belong to other partitions under that count. Settled is 0 if
	// the feed has not begun, or has stopped.
	Settled int32
	// Throttled is set while a quota delays the sink. That is not a failure, and does not change
	// State.
	Throttled bool
}

// Discarded reports whether the sink has confirmed nothing since its log was discarded.
func (s *Status) Discarded() bool { return s.Gap != nil && s.Gap.To == s.Confirmed.Sent }

// countDiscarded extends Lag to the discarded entries, which the sink still lacks. seen is the
// timestamp of the first one, or 0 if the caller has not seen it. A stopped feed has no lag.
func (s *Status) countDiscarded(now time.Time, seen hlc.Timestamp) {
	if !s.Discarded() || s.State == StateStopped {
		return
	}
	for _, since := range [...]hlc.Timestamp{s.Gap.Since, seen} {
		if since != 0 {
			s.Lag = max(s.Lag, now.Sub(since.Time()))
		}
	}
}

// Publisher tails one partition's log from a stream's progress, and sends the records to a sink.
// Only one goroutine may call Run or Step; Status, Pause and Wake are safe for concurrent use.
//
// (B1) Status.Confirmed only grows within a term, and covers only entries that the sink has
// confirmed or that produced no record.
//
// (B2) Records are sent in order. After a failure and a backoff, all records after the last
// confirmed one are sent again.
//
// (B3) At most InFlightBytes plus one entry are in memory, whatever the sink does. The backlog
// stays in the log.
type Publisher struct {
	opts PublisherOptions
	wake chan struct{} // capacity 1

	mu       sync.Mutex // guards what follows
	acks     []ack
	pause    string
	maxBytes int // see PublisherOptions.InFlightBytes
	status   Status

	// Only Step uses the remaining fields.
	active    bool
	session   uint64
	term      uint64
	cutter    *Cutter
	window    []*span // sent and not confirmed, in order
	inFlight  int     // bytes of all sessions that the sink has not answered
	confirmed Progress
	reached   hlc.Timestamp
	caughtUp  bool
	full      bool      // the in-flight limit is reached
	notBefore time.Time // end of the rate limit's delay, or of the backoff
	backoff   retry.Backoff
	failed    error        // of the sink, until something is confirmed
	logFailed error        // of reading the log, until it succeeds
	code      errcode.Code // Status.Code of the current step
	broken    error        // the next entry can't be read
	oldest    hlc.Timestamp
	inherited hlc.Timestamp // of the first entry that was unconfirmed when this term began; see dateBacklog
	skipped   hlc.Timestamp // of the first entry that a gap has taken from this term, until one is confirmed
	records   uint64
	bytes     uint64
	gap       *Gap
	archived  *Archived
	past      *past     // the archive read in progress, or nil
	pastSince time.Time // when archive reads began to fail, or zero
	readers   sync.WaitGroup
	feed      *ChangeFeed // as applied
	settled   int32
	backfill  backfiller
	unchecked bool // a CheckedSink has not answered in this session
}

// span describes one call of Publish, and the progress that its confirmation establishes.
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
	// leastGather is the minimum interval between two steps that Wake triggers.
	leastGather = 2 * time.Millisecond
	// idleWait is how long an idle publisher sleeps before it checks that its replica still leads.
	idleWait = 500 * time.Millisecond
	// doneWait replaces it once the sink has confirmed the whole log. Only a new entry then changes the Status.
	doneWait = 5 * time.Second
)

// NewPublisher returns a publisher. Drive it with Run or Step.
func NewPublisher(opts PublisherOptions) *Publisher {
	opts.InFlightBytes = cmp.Or(opts.InFlightBytes, 4<<20)
	opts.ChunkBytes = cmp.Or(opts.ChunkBytes, 256<<10)
	opts.Gather = max(opts.Gather, leastGather)
	if opts.Beat == nil {
		opts.Beat = new(Beat)
	}
	return &Publisher{opts: opts, wake: make(chan struct{}, 1), maxBytes: opts.InFlightBytes}
}

// Run calls Step until ctx ends, and then discards unconfirmed records. Archive readers may still
// be blocked on remote files when Run returns; see [Publisher.Wait].
func (p *Publisher) Run(ctx context.Context) error {
	defer func() {
		p.endPast()
		p.endPrune()
		p.opts.Sink.Reset()
	}()
	timer := time.NewTimer(idleWait)
	defer timer.Stop()
	for {
		began := time.Now()
		wait := p.Step(began)
		if wait <= 0 && ctx.Err() == nil {
			continue
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		case <-p.wake:
			// Wait briefly, so that many small batches of entries share one step.
			if wait := p.gather(began); wait > 0 {
				timer.Reset(wait)
				select {
				case <-ctx.Done():
				case <-timer.C:
				}
			}
		}
	}
}

// Wait blocks until the publisher's background goroutines have exited. Call it after Run.
func (p *Publisher) Wait() { p.readers.Wait() }

// gather returns how long to let entries accumulate after a Wake. The last step started at began.
func (p *Publisher) gather(began time.Time) time.Duration {
	now := time.Now()
	if p.full || p.sinkGathers() {
		return leastGather - now.Sub(began)
	}
	return p.opts.Beat.Wait(now, p.opts.Gather)
}

// sinkGathers reports whether the sink makes its own batches, and so confirms only every few seconds.
func (p *Publisher) sinkGathers() bool {
	_, gathers := p.opts.Sink.(Flusher)
	return gathers
}

// Wake tells Run that there may be new work. It does not block.
func (p *Publisher) Wake() { wake.Signal(p.wake) }

// Pause stops reading the log for the given reason, or resumes if reason is "". Records that were
// already sent are still confirmed.
func (p *Publisher) Pause(reason string) {
	p.mu.Lock()
	changed := p.pause != reason
	p.pause = reason
	p.mu.Unlock()
	if changed {
		p.Wake()
	}
}

// Limit changes PublisherOptions.InFlightBytes.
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

// Step publishes at most one chunk, and returns how long the caller may sleep unless Wake is called.
func (p *Publisher) Step(now time.Time) time.Duration {
	p.confirm(now)
	p.code = ""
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
		if state != StateStopped { // which retains no log
			p.dateBacklog()
		}
		return state, why, idleWait
	}
	if pause != "" {
		p.endPast()
		p.caughtUp, p.pastSince = false, time.Time{}
		p.dateBacklog()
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
			p.endPast() // or the archive reader would pin its buffers for the whole outage
		}
		if f, ok := p.opts.Sink.(Flusher); ok {
			f.Flush()
		}
		return p.running(idleWait) // the sink's confirmation calls Wake
	}
	wasIdle := p.caughtUp
	more, err := p.send(now)
	p.logFailed = err
	switch {
	case err != nil:
		p.notBefore = now.Add(logRetry)
		return p.running(logRetry)
	case more, wasIdle && !p.caughtUp && p.sinkGathers(): // a lone entry then costs one wake-up, and not two
		return p.running(max(p.notBefore.Sub(now), 0))
	case p.backfillPending():
		return p.running(min(max(p.notBefore.Sub(now), p.backfill.notBefore.Sub(now), 0), idleWait))
	case !p.caughtUp:
		return p.running(max(p.notBefore.Sub(now), p.opts.Beat.Wait(now, p.opts.Gather)))
	case len(p.window) == 0 && p.feed == nil:
		return p.running(doneWait)
	case p.sinkGathers():
		return p.running(2 * idleWait)
	}
	return p.running(idleWait)
}

// dateBacklog gives a lag to a leader that may not publish, and has read nothing in its term.
func (p *Publisher) dateBacklog() {
	if cmp.Or(p.oldest, p.reached, p.inherited) == 0 {
		p.inherited = TimeAfter(p.opts.Log.Entries, p.confirmed.Scanned)
	}
}

// TimeAfter returns the timestamp of the first entry after an index, or 0 if the log has none. read
// is like Log.Entries.
func TimeAfter(read func(from uint64, maxBytes int) ([]LogEntry, error), index uint64) hlc.Timestamp {
	for ; ; index++ {
		entries, err := read(index+1, 1)
		if err != nil || len(entries) == 0 {
			return 0
		}
		if header, err := mutation.ParseHeader(entries[0].Data); err == nil { // raft's own entries have none
			return header.HLC
		}
	}
}

// failing returns the state of a publisher that retries after err.
func (p *Publisher) failing(err error, wait time.Duration) (state, why string, _ time.Duration) {
	p.code = errcode.Of(err)
	return StateFailing, err.Error(), wait
}

// running returns the state of a publisher that leads its stream and is not paused.
func (p *Publisher) running(wait time.Duration) (state, why string, _ time.Duration) {
	if _, err := p.opts.Sink.Err(); err != nil {
		return p.failing(err, wait)
	}
	if err := cmp.Or(p.failed, p.broken, p.backfill.failed); err != nil {
		return p.failing(err, wait)
	}
	if a := p.archived; a != nil {
		why := fmt.Sprintf("reading entries up to %d from the log archive: %s", a.UpTo, a.Reason)
		if p.logFailed != nil {
			why, p.code = why+"; "+p.logFailed.Error(), errcode.Of(p.logFailed)
		}
		return StateCatchingUp, why, wait
	}
	if p.logFailed != nil {
		return p.failing(p.logFailed, wait)
	}
	if g := p.gap; g != nil {
		return StateGap, fmt.Sprintf("log discarded after %s, resuming after %s: %s; readers need a resync", g.From, g.To, g.Reason), wait
	}
	if p.unchecked {
		return StateWaiting, "checking that the topic has the records that were confirmed", wait
	}
	if p.feed != nil && len(p.feed.Backfills) > 0 {
		switch b := p.feed.Backfills[0]; {
		case b.Prune:
			return StateBackfilling, "publishing deletes for the rows that the topic has and the table lacks", wait
		case b.Snapshot:
			return StateBackfilling, "publishing the snapshot of the existing rows", wait
		}
		return StateBackfilling, "publishing the rows of a bulk load", wait
	}
	if sink, ok := p.opts.Sink.(CheckedSink); ok {
		why = sink.Caveat()
	}
	return StateRunning, why, wait
}

// confirm processes the sink's acknowledgements.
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
		p.failed = nil
		p.backoff = retry.Backoff{}
		p.oldest = 0
		p.skipped = 0
		p.unchecked = false
	}
	if p.confirmed != before {
		p.confirmLog()
	}
	if failed != nil {
		p.fail(now, failed)
	}
}

// fail ends the session (B2). The next one begins after an exponential backoff.
func (p *Publisher) fail(now time.Time, err error) {
	p.end()
	p.failed = err
	p.notBefore = now.Add(p.backoff.Next(minRetry, maxRetry))
}

// end ends the session, and discards its unconfirmed records.
func (p *Publisher) end() {
	p.endPast()
	p.endPrune()
	if p.active {
		p.opts.Sink.Reset()
	}
	if len(p.window) > 0 {
		p.oldest = p.window[0].first
	}
	p.active = false
	p.cutter = nil
	p.window = nil
	p.caughtUp = false
	p.broken = nil
	p.logFailed = nil
	p.session++
}

// follow ends the session if this replica lost its leadership, or the stream's progress jumped. It
// returns the reason that no session can run, or "".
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
	p.gap = st.Gap
	p.archived = st.Archived
	p.settled = p.settledCount(&st)
	if p.opts.Feed != nil {
		p.feed = st.ChangeFeed
	}
	// The replicated progress is ahead of ours only after a jump: the log was discarded or broken off.
	moved := st.Progress.Scanned > p.confirmed.Scanned || st.Progress.Sent.Compare(p.confirmed.Sent) > 0
	if term == p.term && !moved {
		return ""
	}
	p.end()
	p.skipped = cmp.Or(p.skipped, p.oldest, p.reached, p.inherited)
	if term != p.term {
		p.skipped = 0
	}
	p.term = term
	p.confirmed = st.Progress
	p.reached = 0
	p.oldest = 0
	p.notBefore = time.Time{}
	p.failed = nil
	p.inherited = 0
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

// begin starts a session after the confirmed progress.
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

// send reads a chunk of the log and passes its records to the sink. It reports whether more entries
// are likely: a read of less than half a chunk has reached the end.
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
			p.broken = err // the entries before it are still published
			break
		}
		add(made)
	}
	if chunk.progress.Scanned > 0 {
		p.hand(now, records, chunk)
	}
	return read >= p.opts.ChunkBytes/2 && p.broken == nil, nil
}

// hand passes records to the sink. A span without records normally adds its progress to the
// previous span, or is confirmed immediately if none is pending.
func (p *Publisher) hand(now time.Time, records []Record, s *span) {
	s.records = uint64(len(records))
	switch n := len(p.window); {
	case len(records) > 0 || n == 0 && p.feed != nil && (!p.feed.Begun || p.unchecked): // a feed needs a reply from its sink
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

// spend charges bytes that were already sent to the rate limit, which delays the next send.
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
		Source: p.opts.Source, Name: p.opts.Name, Generation: p.opts.Generation, State: state, Why: why, Code: p.code, Since: now,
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
	oldest := cmp.Or(p.oldest, p.reached, p.inherited)
	if len(p.window) > 0 {
		oldest = p.window[0].first
	} else if p.archived != nil && oldest == 0 { // this leader has published nothing yet
		oldest = p.archived.Since
	}
	if oldest != 0 && (!p.caughtUp || len(p.window) > 0) {
		s.Lag = max(now.Sub(oldest.Time()), 0)
	}
	s.countDiscarded(now, p.skipped)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.status.State == state {
		s.Since = p.status.Since
	}
	p.status = s
}
