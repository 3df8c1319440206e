package putback

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// Replay repeats a write that the table has missed, or a delete if row.Value is nil, provided that allowed
// accepts the current value, which is nil if there is none. It reports whether it did. The caller passes
// the rows of IsReset after all others. Replay is safe for concurrent use.
func (w *Writer) Replay(ctx context.Context, row client.Row, expires time.Time, allowed func(current []byte) bool) (bool, error) {
	if fits, err := w.fitCounter(ctx, &row); !fits || err != nil {
		return false, err
	}
	var written, positioned bool
	err := w.update(ctx, row, expires, func(current []byte) bool {
		written, positioned = allowed(current), hasPosition(current) || hasPosition(row.Value)
		return written
	})
	if !written {
		w.Skip(row.HashKey, row.SortKey)
	} else if positioned {
		w.positions.Store(true)
	}
	return written, err
}

// Skip stands in for Replay if the key has been written since.
func (w *Writer) Skip(hashKey, sortKey []byte) {
	if part, _ := parseCounterRow(client.Row{HashKey: hashKey, SortKey: sortKey}); part.Name != "" {
		w.skipped.Store(counterRowID{part.ID, part.Name}, true)
	}
}

type counterRowID struct {
	counter counterID
	name    string
}

// fitCounter adapts a row of a counter to the current ones (B1), and reports whether any of it is left to write.
func (w *Writer) fitCounter(ctx context.Context, row *client.Row) (bool, error) {
	part, valid := parseCounterRow(*row)
	if !valid && (part.Name == "" || row.Value != nil) {
		return true, nil
	}
	current, err := w.readCounter(ctx, part.ID)
	switch {
	case err != nil:
		return false, err
	case row.Value == nil: // the reset that replaces a deleted one may not fit
		for share := range current[part.Name].Copies {
			if current.has(share) {
				return false, nil
			}
		}
		return true, nil
	case !part.isReset():
		row.Value = strconv.AppendInt(nil, max(part.Sum, current.seen(part.Name)), 10)
		return true, nil
	}
	copies := map[string]int64{}
	maps.Copy(copies, current[part.Name].Copies)
	for share, n := range validCopies(part, nil, current) {
		if _, changed := w.skipped.Load(counterRowID{part.ID, share}); !changed {
			copies[share] = max(copies[share], n)
		}
	}
	row.Value, _ = json.Marshal(copies) // strings and integers
	return !maps.Equal(copies, current[part.Name].Copies), nil
}

func (w *Writer) update(ctx context.Context, row client.Row, expires time.Time, allowed func(current []byte) bool) error {
	if len(row.HashKey) == 0 {
		return w.updateUnchecked(ctx, row, expires, allowed)
	}
	return w.Table.Update(ctx, row.HashKey, row.SortKey, func(current *client.Current) (bool, error) {
		write := allowed(current.Value)
		current.Value, current.Expires = row.Value, expires
		if !expires.IsZero() && !expires.After(current.Now) {
			current.Value = nil
		}
		return write, nil
	})
}

// updateUnchecked reads and then writes, because the protocol has no atomic update without a hash key.
func (w *Writer) updateUnchecked(ctx context.Context, row client.Row, expires time.Time, allowed func(current []byte) bool) error {
	current, err := w.Table.Get(ctx, nil, row.SortKey)
	if err == nil {
		current = append([]byte{}, current...)
	} else if !errors.Is(err, client.ErrNotFound) {
		return err
	}
	switch {
	case !allowed(current):
		return nil
	case row.Value == nil:
		return w.Table.Delete(ctx, nil, row.SortKey)
	}
	return w.Table.Set(ctx, nil, row.SortKey, row.Value, client.WithExpiry(expires))
}
