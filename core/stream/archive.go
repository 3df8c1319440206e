package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Archive reads back the records of another stream of the partition. That stream must be complete:
// no filter, and with Options.Removals and Options.Cuts. Streams whose log was released catch up
// from it.
type Archive struct {
	Stream string // name of the archived stream
	// Read calls fn with the records that follow the entry at after, in order, through upTo.
	// Records may repeat. None of the wanted records has a timestamp before since, and the
	// generation of positions is ignored. Read fails with ErrMissing if a record is permanently
	// unavailable; any other error may be retried.
	Read func(ctx context.Context, after, upTo Position, since hlc.Timestamp, fn func([]Record) error) error
	// ReadHistory, if set, is used in place of Read. It returns only records of the history that has
	// these timelines, although the archive may also hold others.
	ReadHistory func(ctx context.Context, history Timelines, after, upTo Position, since hlc.Timestamp, fn func([]Record) error) error
}

func (a *Archive) read(ctx context.Context, history Timelines, after, upTo Position, since hlc.Timestamp, fn func([]Record) error) error {
	if a.ReadHistory != nil {
		return a.ReadHistory(ctx, history, after, upTo, since, fn)
	}
	return a.Read(ctx, after, upTo, since, fn)
}

// ErrMissing means that an archive lacks a requested record, and will never have it.
var ErrMissing = errors.New("the log archive does not have the entry")

// archivePatience is how long a stream retries an unreadable archive before it declares a gap. A
// resync is expensive, and remote storage may be down for some minutes.
const archivePatience = 10 * time.Minute

// past is a background read of entries from archives, for a publisher.
type past struct {
	entries chan []LogEntry // closed at the end
	err     error           // valid once entries is closed
	cancel  context.CancelFunc
}

// fromArchive returns entries that are no longer in the log, or none while they are being fetched.
func (p *Publisher) fromArchive(now time.Time, truncated error) ([]LogEntry, error) {
	next := p.cutter.Next()
	if p.archived == nil {
		return nil, fmt.Errorf("entry %d: %w; the stream resumes once the gap is recorded or a log archive supplies it", next, truncated)
	}
	if p.past == nil {
		from := p.archivesOf(next)
		if len(from) == 0 {
			return nil, p.giveUp(next, fmt.Errorf("the table no longer has a log archive with entry %d", next))
		}
		p.past = p.read(from, next)
	}
	select {
	case entries, ok := <-p.past.entries:
		if ok {
			p.pastSince = time.Time{}
			return entries, nil
		}
	default:
		return nil, nil
	}
	err := p.past.err
	p.endPast()
	if err == nil { // the log may continue from here, or the archive may have advanced
		return nil, nil
	}
	if p.pastSince.IsZero() {
		p.pastSince = now
	}
	err = fmt.Errorf("entry %d, which is no longer in the log: %w", next, err)
	if errors.Is(err, ErrMissing) || now.Sub(p.pastSince) >= archivePatience {
		return nil, p.giveUp(next, err)
	}
	return nil, err
}

// giveUp makes the partition declare a gap, and returns why.
func (p *Publisher) giveUp(index uint64, why error) error {
	p.opts.Log.GiveUpStream(p.opts.Name, p.opts.Generation, index, why.Error())
	return why
}

// reachedArchive is an archive with the progress up to which it can be read.
type reachedArchive struct {
	Archive
	upTo Progress
}

// archivesOf returns the archives that have an entry, according to the partition's stream states.
func (p *Publisher) archivesOf(index uint64) (list []reachedArchive) {
	if p.opts.Archives == nil {
		return nil
	}
	states, epoch := p.opts.Log.Streams(), p.confirmed.Sent.Epoch
	for _, a := range p.opts.Archives() {
		i := slices.IndexFunc(states, func(s State) bool { return s.Name == a.Stream })
		if i < 0 || states[i].Progress.Scanned < index {
			continue
		}
		s := &states[i]
		if s.LeadsOn(epoch, index) {
			list = append(list, reachedArchive{a, s.Progress})
		}
		// Entries after UpTo are still in the log, so an archive's gap there does not matter.
		upTo, sent := p.archived.UpTo, s.Progress.Sent
		if index <= upTo && sent.Epoch == epoch && upTo < sent.Index && (s.Gap == nil || s.Gap.From.Index >= upTo) {
			list = append(list, reachedArchive{a, Progress{Scanned: upTo, Sent: Position{Epoch: epoch, Index: upTo}}})
		}
	}
	return list
}

// LeadsOn reports whether the stream's sink has or will get an entry, as far as s shows. A State
// does not record where the stream began.
func (s *State) LeadsOn(epoch uint32, index uint64) bool {
	return s.Progress.Sent.Epoch == epoch && (s.Gap == nil || s.Gap.To.Index < index)
}

// read starts reading entries from index next. It reads the first archive up to its progress, and
// falls back to the following one on failure.
func (p *Publisher) read(from []reachedArchive, next uint64) *past {
	ctx, cancel := context.WithCancel(context.Background())
	r := &past{entries: make(chan []LogEntry, 1), cancel: cancel}
	after, since := Position{Epoch: p.confirmed.Sent.Epoch, Index: next - 1}, p.archived.Since
	history := p.timelines()
	p.readers.Go(func() {
		defer p.Wake()
		defer close(r.entries)
		j := newJoiner(after, p.opts.ChunkBytes, func(entries []LogEntry) error {
			select {
			case r.entries <- entries:
				p.Wake()
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		j.history = Trail{history, math.MaxUint64}
		for _, a := range from {
			after.Index = j.next - 1
			err := a.read(ctx, history, after, a.upTo.Sent, since, j.add)
			if err == nil {
				err = j.end(a.upTo)
			}
			if err == nil || ctx.Err() != nil {
				r.err = err
				return
			}
			if r.err == nil || errors.Is(r.err, ErrMissing) { // prefer an error that can be retried
				r.err = err
			}
		}
	})
	return r
}

// endPast cancels the archive read in progress, if any.
func (p *Publisher) endPast() {
	if p.past != nil {
		p.past.cancel()
		p.past = nil
	}
}

// joiner rebuilds log entries from the records of an Archive. It is the inverse of a Cutter, except
// that entries which no stream includes come back empty. A gap is an error (S1).
type joiner struct {
	history Trail // of the partition's log; a record of another history counts as missing
	reader  Reader
	next    uint64   // index of the entry that comes next
	parts   []Record // received parts of that entry
	hand    func([]LogEntry) error

	entries      []LogEntry // not yet passed to hand
	bytes, chunk int        // size of entries, and the size at which they are flushed
}

// newJoiner returns a joiner that starts after the entry at after, and passes about chunk bytes of
// entries at a time to hand.
func newJoiner(after Position, chunk int, hand func([]LogEntry) error) *joiner {
	after.Generation, after.Part = 0, math.MaxUint32
	return &joiner{reader: NewReader(after), next: after.Index + 1, chunk: chunk, hand: hand}
}

func (j *joiner) add(records []Record) error {
	for i := range records {
		r := &records[i]
		h := r.Header
		h.Generation, h.Prev.Generation = 0, 0
		ok, err := j.reader.Accept(&h)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMissing, err)
		}
		if !ok {
			continue
		}
		if !j.history.Admits(r.Prev.Index, r.Trail()) {
			return fmt.Errorf("%w: its record %s is from another history of the partition", ErrMissing, r.Position)
		}
		j.parts = append(j.parts, *r)
		if !r.Last {
			continue
		}
		e, err := join(j.parts)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMissing, err)
		}
		j.skip(e.Index)
		j.parts, j.next = j.parts[:0], e.Index+1
		j.entries, j.bytes = append(j.entries, e), j.bytes+len(e.Data)
		if j.bytes >= j.chunk {
			if err := j.flush(); err != nil {
				return err
			}
		}
	}
	if len(j.parts) > 0 {
		return nil
	}
	clear(j.parts[:cap(j.parts)]) // the parts alias one large buffer, which the caller now counts as free
	return j.flush()
}

// skip adds empty entries up to, but excluding, index to. No stream includes these entries, or the
// archive would have records for them.
func (j *joiner) skip(to uint64) {
	for ; j.next < to; j.next++ {
		j.entries = append(j.entries, LogEntry{Index: j.next})
	}
}

func (j *joiner) flush() error {
	entries := j.entries
	j.entries, j.bytes = nil, 0
	if len(entries) == 0 {
		return nil
	}
	return j.hand(entries)
}

// end checks that the records reached the archive's progress, and flushes the remaining entries.
func (j *joiner) end(upTo Progress) error {
	at := upTo.Sent
	at.Generation = 0
	if j.reader.Last().Compare(at) < 0 {
		return fmt.Errorf("%w: it ends at %s, want %s", ErrMissing, j.reader.Last(), at)
	}
	next := upTo.Scanned + 1
	if len(j.parts) > 0 { // an incomplete entry beyond the requested range
		next = min(next, j.parts[0].Index)
	}
	j.skip(next)
	return j.flush()
}

// join rebuilds an entry from all its records.
func join(parts []Record) (LogEntry, error) {
	first := &parts[0]
	out := LogEntry{Index: first.Index, Data: first.Body}
	switch {
	case first.Kind == KindLoad:
		var err error
		out.Data, err = joinLoad(first)
		return out, err
	case first.Kind == KindSplit:
		var err error
		out.Data, err = joinSplit(first)
		return out, err
	case first.Kind == KindHandOver:
		return out, fmt.Errorf("record %s is not a log entry", first.Position)
	case len(parts) == 1:
		h, err := mutation.ParseHeader(first.Body)
		out.Term = h.Term
		return out, err
	}
	var batches []mutation.Batch
	var head mutation.Header
	for i := range parts {
		var e mutation.Entry
		if err := parts[i].Entry(&e); err != nil {
			return out, err
		}
		head = e.Header
		for _, b := range e.Batches {
			if n := len(batches); n > 0 && batches[n-1].TS == b.TS { // the batch was split across parts
				batches[n-1].Mutations = append(batches[n-1].Mutations, b.Mutations...)
			} else {
				batches = append(batches, b)
			}
		}
	}
	var b mutation.Builder
	for i := range batches {
		b.Add(&batches[i])
	}
	out.Term, out.Data = head.Term, b.Seal(head.Kind, head.Term, head.HLC, head.Closed)
	return out, nil
}

// joinLoad rebuilds a load's entry, with term 0 and only the fields that a Cutter reads.
func joinLoad(r *Record) ([]byte, error) {
	l, err := r.Load()
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(&l)
	if err != nil {
		return nil, err
	}
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: l.At, Mutations: []mutation.Mutation{{Op: mutation.OpOwnPut, Value: value}}})
	return b.Seal(mutation.KindIngest, 0, l.At, 0), nil
}
