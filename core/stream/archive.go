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

// Archive gives back what another stream of the partition has brought to a sink that leaves nothing out: whose Options have no filter, removals and
// cuts. Streams whose part of the log was let go catch up from it.
type Archive struct {
	Stream string // its name
	// Read calls fn with the records behind the entry of after, in order, up to upTo. What fn was given before may come again. None of them is stamped
	// before since. The generation of positions is of no matter. It fails with ErrMissing where a record is nowhere to be had; after any other error it
	// may be called again.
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

// ErrMissing: an archive does not have what it was asked for, and never will.
var ErrMissing = errors.New("the log archive does not have the entry")

// archivePatience is how long a stream waits for an archive that cannot be read before it goes on behind a gap: a seed is dear, and remote files may be away
// for some minutes.
const archivePatience = 10 * time.Minute

// past reads entries out of archives, beside the publisher that takes them.
type past struct {
	entries chan []LogEntry // closed at the end
	err     error           // once entries is closed
	cancel  context.CancelFunc
}

// fromArchive returns entries that the log does not hold any more, none while they are on their way.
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
	if err == nil { // the log may go on from here, or the archive has got further meanwhile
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

// giveUp has the partition declare a gap, and returns why.
func (p *Publisher) giveUp(index uint64, why error) error {
	p.opts.Log.GiveUpStream(p.opts.Name, p.opts.Generation, index, why.Error())
	return why
}

// reachedArchive is an archive, and how far it has come.
type reachedArchive struct {
	Archive
	upTo Progress
}

// archivesOf are those that have an entry, as far as the partition knows.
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
		// What lies behind UpTo is in the log: a hole there is of no matter.
		upTo, sent := p.archived.UpTo, s.Progress.Sent
		if index <= upTo && sent.Epoch == epoch && upTo < sent.Index && (s.Gap == nil || s.Gap.From.Index >= upTo) {
			list = append(list, reachedArchive{a, Progress{Scanned: upTo, Sent: Position{Epoch: epoch, Index: upTo}}})
		}
	}
	return list
}

// LeadsOn says whether the sink of a stream has an entry or will get it, as far as the stream's state tells: it does not say where the stream began.
func (s *State) LeadsOn(epoch uint32, index uint64) bool {
	return s.Progress.Sent.Epoch == epoch && (s.Gap == nil || s.Gap.To.Index < index)
}

// read begins to read archives, from an entry on: the first one up to where it has come, and the next one where that fails.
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
			if r.err == nil || errors.Is(r.err, ErrMissing) { // what may be read later counts for more
				r.err = err
			}
		}
	})
	return r
}

// endPast ends the reading of an archive, if there is any.
func (p *Publisher) endPast() {
	if p.past != nil {
		p.past.cancel()
		p.past = nil
	}
}

// joiner makes the entries of a log again out of the records of an Archive. It is the inverse of a Cutter, but for what no stream takes: such entries are
// empty. A hole is an error (S1).
type joiner struct {
	history Trail // of the partition's log; a record of another history is as good as missing
	reader  Reader
	next    uint64   // index of the entry that comes next
	parts   []Record // of it
	hand    func([]LogEntry) error

	entries      []LogEntry // not handed over yet
	bytes, chunk int        // of them, and at which they are
}

// newJoiner goes on behind the entry of after. It hands entries over, about chunk bytes at a time.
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
		if j.parts = append(j.parts, *r); !r.Last {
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
	clear(j.parts[:cap(j.parts)]) // all of this aliases one large buffer, which the caller counts as free from here on
	return j.flush()
}

// skip adds the entries before an index: no stream takes anything of them, else the archive had a record.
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

// end hands over what is left, of an archive that has come so far.
func (j *joiner) end(upTo Progress) error {
	at := upTo.Sent
	if at.Generation = 0; j.reader.Last().Compare(at) < 0 {
		return fmt.Errorf("%w: it ends at %s, want %s", ErrMissing, j.reader.Last(), at)
	}
	next := upTo.Scanned + 1
	if len(j.parts) > 0 { // more than was asked for, and not all of it
		next = min(next, j.parts[0].Index)
	}
	j.skip(next)
	return j.flush()
}

// join makes an entry of all of its records.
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
			if n := len(batches); n > 0 && batches[n-1].TS == b.TS { // it was cut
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

// joinLoad makes the entry of a load, of term 0, as far as a Cutter reads it.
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
