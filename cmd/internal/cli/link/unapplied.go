package link

import (
	"context"
	"errors"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/storage/saved"
)

// Replace implements saved.Replacer.
func (t savedTable) Replace(ctx context.Context, row *saved.Row, allowed func(current []byte) bool) (written bool, err error) {
	if len(row.HashKey) == 0 {
		return t.replaceUnchecked(ctx, row, allowed)
	}
	err = t.writer.Table.Update(ctx, row.HashKey, row.SortKey, func(current *client.Current) (bool, error) {
		written = allowed(current.Value)
		current.Value, current.Expires = append([]byte{}, row.Value...), row.Expires
		if row.Deleted || !row.Expires.IsZero() && !row.Expires.After(current.Now) {
			current.Value = nil
		}
		return written, nil
	})
	return written, err
}

// replaceUnchecked reads and then writes, because the protocol has no atomic update without a hash key.
func (t savedTable) replaceUnchecked(ctx context.Context, row *saved.Row, allowed func(current []byte) bool) (bool, error) {
	table := t.writer.Table
	current, err := table.Get(ctx, nil, row.SortKey)
	if err == nil {
		current = append([]byte{}, current...)
	} else if !errors.Is(err, client.ErrNotFound) {
		return false, err
	}
	switch {
	case !allowed(current):
		return false, nil
	case row.Deleted:
		return true, table.Delete(ctx, nil, row.SortKey)
	}
	return true, table.Set(ctx, nil, row.SortKey, row.Value, client.WithExpiry(row.Expires))
}
