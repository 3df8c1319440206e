package archive

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

const (
	// tableBytes of changes are sorted in memory, and taken in as one table.
	tableBytes = 32 << 20
	// unmergedBytes of log are not compacted: the rows are read once, in order, out of no more than 128 tables.
	unmergedBytes = 128 * tableBytes
	// cachedBytes of log are left in the page cache. More would delay other syncs when the kernel writes it.
	cachedBytes = 8 * tableBytes
	// readAhead runs are read while one is applied, as far as they have aheadBytes together: most are small, and reading them is mostly waiting.
	readAhead  = 16
	aheadBytes = 32 << 20
)

// ReplayOptions may be left zero.
type ReplayOptions struct {
	// Keep says which keys are wanted: changes of others may be left out. nil = all.
	Keep func(key []byte) bool
	// Progress is told of bytes of the log that were replayed.
	Progress func(bytes int64)
}

// Replay makes the folder to, which holds the partition as it was at the moment, out of from, which has its files of the backup and stays as it is.
// It includes the rows of partitions that have split off since. What an earlier attempt has left there is removed.
// Rows are stored as a replica would: those that had expired are still there. Both folders are on
// one file system.
func (h *History) Replay(ctx context.Context, fs engine.FS, from, to string, partition int32, o ReplayOptions) error {
	base := h.baseOf(partition)
	if base == nil {
		return fmt.Errorf("replay partition %d: it was not located in the archive", partition)
	}
	fs = engine.Unsynced(fs)
	if err := errors.Join(fs.RemoveAll(to), fs.MkdirAll(to, 0o755)); err != nil {
		return err
	}
	if err := cloneFiles(fs, base.Files, from, to); err != nil {
		return err
	}
	if err := h.replay(ctx, fs, to, partition, &o); err != nil {
		return fmt.Errorf("replay partition %d up to %s: %w", partition, h.to.At, err)
	}
	return nil
}

func (h *History) baseOf(partition int32) *manifest.Partition {
	if i := slices.IndexFunc(h.base, func(p *manifest.Partition) bool { return p.Index == partition }); i >= 0 {
		return h.base[i]
	}
	return nil
}

func (h *History) replay(ctx context.Context, fs engine.FS, dir string, partition int32, o *ReplayOptions) (err error) {
	bytes, loads := int64(0), 0
	for _, s := range h.family[partition] {
		for _, p := range h.parts[s.partition] {
			bytes, loads = bytes+p.Bytes, loads+p.Loads
		}
	}
	e, err := engine.Open(dir, engine.Options{
		FS: fs, MustExist: true, DisableAutomaticCompactions: bytes <= unmergedBytes,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	r := &replayer{eng: e, fs: fs, table: fs.PathJoin(dir, "changes"), to: &h.to, keep: o.Keep, applied: e.Applied()}
	r.changes.smooth = bytes > cachedBytes
	if loads > 0 {
		if err := r.underWay(); err != nil {
			return err
		}
	}
	for _, s := range h.family[partition] {
		applied := r.applied
		if err := h.replayLog(ctx, r, s, o); err != nil {
			return err
		}
		if s.partition != partition { // its positions are those of another log
			r.applied = applied
		}
	}
	return r.end()
}

// replayLog applies the log of one partition.
func (h *History) replayLog(ctx context.Context, r *replayer, s start, o *ReplayOptions) error {
	r.partition = s.partition
	r.last = s.after
	r.order = order{}
	if s.partition == s.root {
		r.order = order{epoch: s.after.Epoch, term: h.baseOf(s.root).RaftTerm}
	}
	return h.walk(ctx, s, func(pieces []piece) (place, error) {
		err := each(ctx, h.store, pieces, func(p *piece, records []stream.Record) error {
			if o.Progress != nil {
				o.Progress(p.Bytes + p.LoadBytes)
			}
			return r.run(ctx, h, p, records)
		})
		return r.last, err
	})
}

// walk has read go through the pieces of a partition. If it meets one that was merged away or is
// damaged, the rest is looked for again, and damage is recorded in the folder. read returns the place
// that it has come to.
func (h *History) walk(ctx context.Context, s start, read func([]piece) (place, error)) error {
	q := h.search
	pieces := h.parts[s.partition]
	before := s.after
	q.base = []*manifest.Partition{h.baseOf(s.root)}
	for misses := 1; ; misses++ {
		last, err := read(pieces)
		if last != before {
			before, misses = last, 1 // a long replay may meet any number of merges
		}
		bad, damaged := errors.AsType[*runError](err)
		if damaged {
			q.avoid = append(slices.Clip(q.avoid), bad.finding)
			if noteErr := q.store.NoteFinding(ctx, bad.finding, err.Error()); noteErr != nil {
				err = fmt.Errorf("%w (this could not be recorded in the folder: %v)", err, noteErr)
			}
		}
		if errors.Is(err, ErrForked) || !damaged && (!errors.Is(err, iofs.ErrNotExist) || misses >= looks) {
			return err
		}
		again, findErr := q.find(ctx)
		if _, gap := errors.AsType[*GapError](findErr); gap && damaged {
			return err
		} else if findErr != nil {
			return findErr
		}
		pieces = only(again.parts[s.partition], func(p piece) bool { return p.Last.compare(last) > 0 })
	}
}

// records reads a piece. It may end before its run does, where another history branches off.
func (p *piece) records(ctx context.Context, s *store.Store) ([]stream.Record, error) {
	records, err := readRun(ctx, s, p.segment, p.keyID, &p.run)
	return slices.DeleteFunc(records, func(r stream.Record) bool { return placeOf(r.Position).compare(p.Last) > 0 }), p.blame(err)
}

// each calls fn with the records of each piece, in order, and reads some pieces ahead.
func each(ctx context.Context, s *store.Store, pieces []piece, fn func(*piece, []stream.Record) error) error {
	type read struct {
		records []stream.Record
		err     error
	}
	g, ctx := errgroup.WithContext(ctx)
	ahead, room := make(chan chan read, readAhead), semaphore.NewWeighted(aheadBytes)
	g.Go(func() error {
		defer close(ahead)
		for i := range pieces {
			if err := room.Acquire(ctx, min(pieces[i].Bytes, aheadBytes)); err != nil {
				return err
			}
			c := make(chan read, 1)
			select {
			case ahead <- c:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			g.Go(func() error {
				records, err := pieces[i].records(ctx, s)
				c <- read{records, err}
				return nil
			})
		}
		return nil
	})
	g.Go(func() error {
		i := 0
		for c := range ahead {
			r := <-c
			if r.err != nil {
				return r.err
			}
			if err := fn(&pieces[i], r.records); err != nil {
				return err
			}
			room.Release(min(pieces[i].Bytes, aheadBytes))
			i++
		}
		return nil
	})
	return g.Wait()
}

// replayer brings an engine to the state that a replica had.
type replayer struct {
	eng   *engine.Engine
	fs    engine.FS
	table string // where tables are made

	partition int32
	to        *Moment
	keep      func(key []byte) bool

	last    place // of the newest record that was seen
	order   order
	applied engine.Applied // of the newest one of the moment
	changes changes        // that the engine has not got yet
	entry   mutation.Entry
}

func (r *replayer) run(ctx context.Context, h *History, p *piece, records []stream.Record) error {
	for i := range records {
		record := &records[i]
		seen := placeOf(record.Position).compare(r.last)
		if err := r.order.check(record, seen); err != nil {
			return p.blame(fmt.Errorf("%s: %w: record %s %w", p.segment, ErrForked, record.Position, err))
		}
		if seen <= 0 {
			continue // (A3)
		}
		r.last = placeOf(record.Position)
		if record.Kind == stream.KindLoad {
			l, err := loadOf(record)
			if err != nil {
				return fmt.Errorf("%s: %w: %w", p.segment, ErrDamaged, err)
			}
			if !r.to.holds(r.partition, r.last, l.At) {
				return nil
			}
			r.applied.Index, r.applied.HLC = record.Index, l.At
			if err := r.load(ctx, h.store, h.table, &l); err != nil {
				return err
			}
			continue
		}
		if record.Kind != stream.KindEntry {
			continue // it changes no row
		}
		if err := record.Entry(&r.entry); err != nil {
			return fmt.Errorf("%s: %w: %w", p.segment, ErrDamaged, err)
		}
		if !r.to.holds(r.partition, r.last, r.entry.HLC) {
			return nil
		}
		if r.entry.HLC > r.to.At { // the cut is of another log with the same indexes
			return fmt.Errorf("%s: %w: record %s is later than cut %s", p.segment, ErrForked, record.Position, r.to.Cut)
		}
		r.applied.Index = record.Index
		r.applied.Term = r.entry.Term
		r.applied.HLC = r.entry.HLC
		if err := r.apply(); err != nil {
			return fmt.Errorf("%s: record %s: %w", p.segment, record.Position, err)
		}
	}
	return nil
}

func (r *replayer) apply() error {
	for bi := range r.entry.Batches {
		muts := r.entry.Batches[bi].Mutations
		for i := range muts {
			m := &muts[i]
			switch {
			case keys.IsOwn(m.Key):
				return fmt.Errorf("%w: it changes a metadata key", ErrDamaged)
			case m.Op != mutation.OpPut && m.Op != mutation.OpDelete && m.Op != mutation.OpSweep:
				return fmt.Errorf("%w: operation %d", ErrDamaged, m.Op)
			case r.keep != nil && !r.keep(m.Key):
			case m.Op == mutation.OpSweep:
				r.changes.sweep(m, keys.ExpiryNow(r.entry.HLC.Time()))
			default:
				r.changes.add(m)
			}
		}
	}
	if r.changes.bytes >= tableBytes {
		return r.changes.ingest(r.eng, r.fs, r.table)
	}
	return nil
}

// end has the engine say how far it has come.
func (r *replayer) end() error {
	if err := r.changes.ingest(r.eng, r.fs, r.table); err != nil {
		return err
	}
	b := r.eng.NewBatch()
	defer b.Close()
	b.SetApplied(r.applied)
	if err := r.eng.Commit(b); err != nil {
		return err
	}
	return r.eng.Flush()
}

func copyFile(fs engine.FS, from, to string) error {
	in, err := fs.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	return engine.WriteFile(fs, to, in)
}

// cloneFiles gives to the same files as from has. Tables, which never change, are links.
func cloneFiles(fs engine.FS, files []manifest.File, from, to string) error {
	for i := range files {
		name := files[i].Name
		old, clone := fs.PathJoin(from, name), fs.PathJoin(to, name)
		if path.Ext(name) == ".sst" {
			if err := fs.Link(old, clone); err != nil {
				return err
			}
			continue
		}
		if err := copyFile(fs, old, clone); err != nil {
			return err
		}
	}
	return nil
}
