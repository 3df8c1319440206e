package stream

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// The part of a Publisher that only change feeds use.

// Kinds of records that a change feed's sink gets in place of KindLoad. They are never encoded. The
// body is a mutation entry with the timestamp of the state that its rows were read from.
const (
	KindSnapshot Kind = 128 // rows that existed before the feed
	KindLoaded   Kind = 129 // rows of a bulk load, or the deletes of a Backfill.Prune
)

// The states that only the publisher of a change feed has.
const (
	// Link state: A change feed runs, and also publishes a snapshot or a bulk load.
	StateBackfilling = "backfilling"
	// Link state: A change feed has stopped, because a part of its log or of its topic is lost.
	StateStopped = "stopped"
)

// RowLog is a Log whose stored rows can be read. A replica.Group is one.
type RowLog interface {
	SplitLog
	// Rows reads about maxBytes of one applied state, starting at from, and returns the rows that b
	// selects.
	Rows(b Backfill, from []byte, maxBytes int) (Rows, error)
	// ConfirmFeed is like ConfirmStream, but the progress is valid only in the given term (F6).
	ConfirmFeed(term uint64, name string, generation uint32, p Progress)
	// FeedProgress returns the newest progress of a feed: that of s, or one confirmed in term.
	FeedProgress(term uint64, s State) Progress
}

// Rows is a key range of a partition, as it was after one log entry.
type Rows struct {
	Index     uint64
	HLC       hlc.Timestamp
	Mutations []mutation.Mutation // puts, and deletes for tombstones
	Next      []byte              // where the range ends; nil at the end of the partition
	ReadBytes int                 // including the rows that were not selected
}

// FeedOptions configures the publisher of a change feed, whose Log must be a RowLog.
type FeedOptions struct {
	// AwaitParent returns why the partition may not begin yet (F2), or "". It must not block.
	AwaitParent func() string
	// ReadLimit bounds the bytes that backfills read, and may be shared. nil = unbounded.
	ReadLimit *rate.Limiter
	// PublishedKeys reads about maxBytes of keys from the topic, at a cursor that is nil for the first
	// page. It may block. A Backfill.Prune needs it, and a Log that is a KeyLog.
	PublishedKeys func(ctx context.Context, from []byte, maxBytes int) (KeyPage, error)
}

// FencedSink is a Sink that can keep late requests of earlier sessions from landing (F3).
type FencedSink interface {
	Sink
	// Begin is called after Reset. leading reports whether this replica still holds the lease of the
	// term in which the session's records are read.
	Begin(leading func() bool)
}

// backfiller is the state of a session's backfill.
type backfiller struct {
	cursor    Cursor // after the ranges passed to the sink
	held      *Rows  // read, and waiting for the log to reach its index
	of        Backfill
	notBefore time.Time // for FeedOptions.ReadLimit
	keys      *keyRead  // of a Backfill.Prune, or nil
	failed    error     // of the last keyRead
}

// feedBlocked returns the state of a change feed that must not publish, and the reason.
func (p *Publisher) feedBlocked(paused bool) (state, why string) {
	switch f := p.opts.Feed; {
	case f == nil:
	case p.feed == nil:
		return StateFailing, "the partition started this stream under a release without change feeds: resync the feed with pegasus link resync"
	case p.gap != nil && p.gap.diverged():
		return StateStopped, p.gap.Reason
	case p.gap != nil:
		return StateStopped, fmt.Sprintf("changes after log entry %d were lost before they were published: %s", p.gap.From.Index, p.gap.Reason)
	case !p.feed.Begun && !p.active && !paused && f.AwaitParent() != "":
		return StateWaiting, f.AwaitParent()
	default:
		if err := p.stopIfDiverged(); err != nil {
			return StateStopped, err.Error()
		}
	}
	return "", ""
}

// confirmLog reports the publisher's progress to its log.
func (p *Publisher) confirmLog() {
	if p.opts.Feed != nil {
		p.confirmed.Receipt = p.receipt()
		p.opts.Log.(RowLog).ConfirmFeed(p.term, p.opts.Name, p.opts.Generation, p.confirmed)
	} else {
		p.opts.Log.ConfirmStream(p.opts.Name, p.opts.Generation, p.confirmed)
	}
}

// settledCount returns Status.Settled.
func (p *Publisher) settledCount(st *State) int32 {
	if p.opts.Feed == nil || st.ChangeFeed == nil || !st.ChangeFeed.Begun || st.Gap != nil {
		return 0
	}
	return p.opts.Log.(RowLog).CountAt(st.Progress.Scanned + 1)
}

// backfillPending reports whether a range is ready to be read.
func (p *Publisher) backfillPending() bool {
	if p.feed == nil || p.backfill.held != nil {
		return false
	}
	pending := p.feed.pending(p.backfill.cursor)
	return len(pending) > 0 && !(pending[0].Prune && p.pruneWaits())
}

// readBackfill reads the next range, if one is due. Its index is at or after the cutter's position,
// because the cutter has only seen entries that were applied before.
func (p *Publisher) readBackfill(now time.Time) error {
	b := &p.backfill
	if !p.backfillPending() || now.Before(b.notBefore) {
		return nil
	}
	b.of = p.feed.pending(b.cursor)[0]
	var from []byte
	if b.of.Number == b.cursor.Number && b.cursor.Next != "" {
		from = []byte(b.cursor.Next)
	}
	if b.of.Prune {
		p.readPrune(now, from)
		return nil
	}
	rows, err := p.opts.Log.(RowLog).Rows(b.of, from, p.opts.ChunkBytes)
	if err != nil {
		return fmt.Errorf("read rows for a backfill: %w", err)
	}
	b.held, b.notBefore = &rows, reserve(p.opts.Feed.ReadLimit, now, rows.ReadBytes)
	return nil
}

// takeBackfill returns the record of the held range once the cutter has passed its index (F1). ok
// is also true for a range without rows, which only moves the cursor.
func (p *Publisher) takeBackfill() (records []Record, ok bool) {
	b := &p.backfill
	if b.held == nil || b.held.Index >= p.cutter.Next() {
		return nil, false
	}
	rows := b.held
	b.held, b.cursor = nil, Cursor{Number: b.of.Number, Next: string(rows.Next)}
	if rows.Next == nil {
		b.cursor.Number++
	}
	kind := KindLoaded
	if b.of.Snapshot {
		kind = KindSnapshot
	}
	return p.cutter.rowsRecord(kind, rows), true
}

// rowsRecord returns the record of the rows that pass the stream's filter, if there are any.
func (c *Cutter) rowsRecord(kind Kind, rows *Rows) []Record {
	batch := mutation.Batch{TS: rows.HLC}
	for _, m := range rows.Mutations {
		if c.takes(&batch, &m) {
			batch.Mutations = append(batch.Mutations, m)
		}
	}
	if len(batch.Mutations) == 0 {
		return nil
	}
	var body mutation.Builder
	body.Add(&batch)
	at := Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: rows.Index}
	h := Header{Version: Version, Kind: kind, Last: true, Source: c.source, Position: at, Prev: c.prev}
	return []Record{{Header: h, Body: body.Seal(mutation.KindData, 0, rows.HLC, 0)}}
}

// unresolved reports whether consumers may lack rows that the entries just read imply (F4). It must
// read the state after those entries: one of them may be an ingest.
func (p *Publisher) unresolved() bool {
	st, ok := p.state()
	return !ok || st.ChangeFeed == nil || len(st.ChangeFeed.Backfills) > 0
}

// closed returns the timestamp that the last record of the current entry carries. For a change feed
// it is a resolved timestamp: events carry the timestamps of their entries, which increase.
func (c *Cutter) closed() hlc.Timestamp {
	switch {
	case !c.feed || c.entry.Closed == 0:
		return c.entry.Closed
	case c.unresolved:
		return 0
	}
	return c.entry.HLC
}
