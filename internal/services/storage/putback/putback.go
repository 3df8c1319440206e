// Package putback writes rows from a backup, or rows that a resync has saved, into a live table. Most
// rows are independent, but those of the SDK's counters and locks are not:
//
// (putback.B1) No reset of a counter is left above a share that was written, and no reset is written
// above its share. Such a share would ignore increments until it had caught up.
//
// (putback.B2) The row of an existing lock is never replaced, because that could free a held lock.
package putback

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
)

// countersAtOnce is how many counters are written at the same time.
const countersAtOnce = 64

// Writer writes rows back. The caller calls Put for each row, then Finish, and in any case Close.
type Writer struct {
	Table *client.Table
	// Overwrite replaces current values. Otherwise only absent rows are written.
	Overwrite bool
	// Whole says that Put gets all rows that a hash key had, as from a backup.
	Whole bool
	// DryRun only reads.
	DryRun bool

	counters         spool
	skipped          sync.Map    // the counterRowIDs of Skip
	locks, positions atomic.Bool // whether a lock was kept, and a row with a position written
}

// Put writes a row, and reports whether it did or, in a dry run, would. It leaves the rows of counters to
// Finish, and reports false for them. Put is safe for concurrent use.
func (w *Writer) Put(ctx context.Context, row client.Row, ttl time.Duration) (bool, error) {
	if part, ok := parseCounterRow(row); ok {
		return false, w.counters.add(part)
	}
	overwrite := w.Overwrite
	if overwrite && IsLock(row) {
		current, err := w.Table.Get(ctx, row.HashKey, row.SortKey)
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return false, err
		}
		if IsLock(client.Row{HashKey: row.HashKey, SortKey: row.SortKey, Value: current}) {
			w.locks.Store(true)
			return false, nil
		}
		overwrite = err == nil // an absent lock may be acquired at any moment
	}
	written, err := w.put(ctx, row, ttl, overwrite)
	if written && !w.positions.Load() && hasPosition(row.Value) {
		w.positions.Store(true)
	}
	return written, err
}

// put reads first where a conditional write is impossible, because the row has no hash key or leaves no
// room for the condition.
func (w *Writer) put(ctx context.Context, row client.Row, ttl time.Duration, overwrite bool) (bool, error) {
	if !overwrite && !w.DryRun && len(row.HashKey) > 0 {
		absent := client.Check{SortKey: row.SortKey, Type: client.CheckAbsent}
		_, err := w.Table.CheckAndSet(ctx, row.HashKey, absent, row.SortKey, row.Value, client.WithTTL(ttl))
		if errors.Is(err, client.ErrConditionFailed) {
			return false, nil
		} else if !errors.Is(err, client.ErrTooLarge) {
			return err == nil, err
		}
	}
	if !overwrite {
		if exists, err := w.Table.Exists(ctx, row.HashKey, row.SortKey); exists || err != nil {
			return false, err
		}
	}
	if w.DryRun {
		return true, nil
	}
	err := w.Table.Set(ctx, row.HashKey, row.SortKey, row.Value, client.WithTTL(ttl))
	return err == nil, err
}

// Finish writes the counters, and returns how many of their rows it wrote. Of two rows with one key,
// the first counts, or with Overwrite the last, as for other rows.
func (w *Writer) Finish(ctx context.Context) (int64, error) {
	var written atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(countersAtOnce)
	err := w.counters.each(func(parts []counterRow) error {
		g.Go(func() error {
			n, err := w.putCounter(ctx, parts)
			written.Add(int64(n))
			return err
		})
		return ctx.Err()
	})
	err = cmp.Or(g.Wait(), err)
	return written.Load(), err
}

// Notes returns what the operator must know about the rows so far.
func (w *Writer) Notes() (notes []string) {
	if w.locks.Load() {
		notes = append(notes, "existing locks are kept, because an older row could free a lock that is held")
	}
	if w.positions.Load() {
		notes = append(notes, "some rows have a position: if the table has a geo index, searches miss them until you run "+
			"pegasus redis reindex --table "+w.Table.Name()+" --geo-table INDEX")
	}
	return notes
}

// Close releases the temporary files.
func (w *Writer) Close() { w.counters.close() }
