package archive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Past is the archive that the stream w of a partition goes to, for another stream of it whose part of the log was let go.
func (a *Archive) Past(other string, w stream.Wanted, source stream.Source) stream.Archive {
	read := func(ctx context.Context, history stream.Timelines, after, upTo stream.Position, since hlc.Timestamp, fn func([]stream.Record) error) (err error) {
		t, err := a.table(w, source)
		if err != nil {
			return err
		}
		f, end := a.share(t)
		defer func() { err = errors.Join(err, end()) }()
		if err := f.open(ctx, a, t); err != nil {
			return err
		}
		a.opts.Logger.Info("a stream is catching up from the log archive", "table", source.Table, "partition", source.Partition, "from", after.Index+1, "to", upTo.Index)
		return f.read(ctx, a.room(other), source, history, after, upTo, since, fn)
	}
	return stream.Archive{
		Stream: w.Name, ReadHistory: read,
		Read: func(ctx context.Context, after, upTo stream.Position, since hlc.Timestamp, fn func([]stream.Record) error) error {
			return read(ctx, stream.Timelines{}, after, upTo, since, fn)
		},
	}
}

// pastBytes bounds the runs that the partitions of a stream which catches up have in memory together, on one node.
const pastBytes = 64 << 20

// room is that of a stream. Each has its own: one that is slow holds up no other.
func (a *Archive) room(of string) *semaphore.Weighted {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.rooms[of] == nil {
		a.rooms[of] = semaphore.NewWeighted(pastBytes)
	}
	return a.rooms[of]
}

// folder is what all who read a table's past have in common.
type folder struct {
	indexes Indexes

	mu    sync.Mutex   // held while it is opened; guards store
	store *store.Store // nil: not open
}

// share returns the folder of a table, until end is called.
func (a *Archive) share(t *table) (f *folder, end func() error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t.readers++
	if t.reading == nil {
		t.reading = new(folder)
	}
	f = t.reading
	return f, func() error {
		a.mu.Lock()
		t.readers--
		last := t.readers == 0
		if last {
			t.reading = nil
		}
		a.mu.Unlock()
		if !last || f.store == nil {
			return nil
		}
		return f.store.Files().Close()
	}
}

func (f *folder) open(ctx context.Context, a *Archive, t *table) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.store != nil {
		return nil
	}
	open := a.opts.Reopen
	if open == nil {
		open = a.opts.Open
	}
	files, err := open(ctx, t.config.To)
	if err != nil {
		return err
	}
	var s *store.Store
	if identity := a.identityOf(t); identity != "" {
		s, err = t.reopen(ctx, files, identity)
	} else {
		s, err = store.Open(ctx, files)
	}
	if err != nil {
		return errors.Join(err, files.Close())
	}
	f.store = s.WithKey(a.opts.Key)
	return nil
}

// slackBefore is how much earlier than an entry the segment may seem to end that has it: one that ends in the middle of an entry is named by the moment before.
const slackBefore = hlc.Timestamp(time.Second / time.Microsecond)

// read is stream.Archive.Read. It holds one run in memory.
func (f *folder) read(ctx context.Context, room *semaphore.Weighted, source stream.Source, history stream.Timelines,
	after, upTo stream.Position, since hlc.Timestamp, fn func([]stream.Record) error,
) error {
	if upTo.Index <= after.Index {
		return nil
	}
	base := &manifest.Partition{Index: source.Partition, Epoch: after.Epoch, RaftIndex: after.Index, HLCMicros: uint64(since - slackBefore)}
	to := Moment{At: max(hlc.Of(time.Now()), since), Cut: "confirmed", Places: make([]place, source.Partition+1), alone: true}
	to.Places[source.Partition] = placeOf(upTo)
	h, err := search{
		store: f.store, indexes: &f.indexes, table: source.Table, base: []*manifest.Partition{base}, to: to,
		live: Live{source.Partition: history},
	}.find(ctx)
	if err == nil {
		last := startOf(base).after
		err = h.walk(ctx, startOf(base), func(pieces []piece) (place, error) {
			for i := range pieces {
				if err := f.run(ctx, room, &pieces[i], fn); err != nil {
					return last, err
				}
				last = pieces[i].Last
			}
			return last, nil
		})
	}
	_, gap := errors.AsType[*GapError](err)
	if gap { // an outage is no gap
		if err := new(store.Recognizer).Check(ctx, f.store); err != nil {
			return err
		}
	}
	if _, ambiguous := errors.AsType[*AmbiguousError](err); gap || ambiguous || errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w: %w", stream.ErrMissing, err)
	}
	return err
}

// run calls fn with the records of a piece.
func (f *folder) run(ctx context.Context, room *semaphore.Weighted, p *piece, fn func([]stream.Record) error) error {
	bytes := min(p.Bytes, pastBytes)
	if err := room.Acquire(ctx, bytes); err != nil {
		return err
	}
	defer room.Release(bytes)
	records, err := p.records(ctx, f.store)
	if err != nil {
		return err
	}
	return fn(records)
}
