package geo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
)

// SetOptions configures [Index.Set]. The zero value writes unconditionally, and sets no TTL.
type SetOptions struct {
	// If is [client.CheckAbsent] to only add a row, or [client.CheckPresent] to only replace one.
	If client.CheckType
	// TTL is the row's time to live, as in [client.WithTTL].
	TTL time.Duration
}

// maxTTL is the limit of [client.WithTTL], which Set must apply before it writes the index row.
const maxTTL = 40 * 365 * 24 * time.Hour

// Set writes a row whose value contains a position, and indexes it. It returns the row's previous
// value, or nil if the row did not exist.
//
// The error matches [ErrNoPosition] if value has no position, and [client.ErrConditionFailed] if
// opts.If does not hold. After [client.ErrOutcomeUnknown], the row may have been written; after any
// other error, it was not.
func (x *Index) Set(ctx context.Context, key client.Key, value []byte, opts SetOptions) (previous []byte, err error) {
	if _, err := x.Decode(value); err != nil {
		return nil, err
	}
	if err := checkKey(key); err != nil {
		return nil, err
	}
	if !slices.Contains([]client.CheckType{client.CheckAlways, client.CheckAbsent, client.CheckPresent}, opts.If) {
		return nil, invalid("option If: want CheckAlways, CheckAbsent or CheckPresent")
	}
	if opts.TTL < 0 || opts.TTL > maxTTL {
		return nil, invalid("option TTL %s: want 0 to %s", opts.TTL, maxTTL)
	}
	// The index row gets its expiry only afterwards: it may also index the current value, which
	// must remain indexed if the next write fails.
	added, _ := x.entryFor(key, value)
	if err := x.putEntry(ctx, added, &version{value: value}); err != nil {
		return nil, err
	}
	check := client.Check{SortKey: key.SortKey, Type: opts.If, ReturnValue: true}
	old, err := x.data.CheckAndSet(ctx, key.HashKey, check, key.SortKey, value, client.WithTTL(opts.TTL))
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return nil, err // the write may still happen, and then needs its index row
	}
	if err != nil {
		_, _ = x.settle(ctx, added) // at worst a stale index row remains
		return old.Value, err
	}
	_, err = x.settle(ctx, added)
	if left, ok := x.entryFor(key, old.Value); ok && left.leaf != added.leaf && err == nil {
		_, err = x.settle(ctx, left)
	}
	return old.Value, unsettled(err)
}

// Delete deletes a row and its index row, and reports whether the row existed. After
// [client.ErrOutcomeUnknown], the row may have been deleted; after any other error, it was not.
func (x *Index) Delete(ctx context.Context, key client.Key) (existed bool, err error) {
	check := client.Check{SortKey: key.SortKey, Type: client.CheckPresent, ReturnValue: true}
	old, err := x.data.CheckAndMutate(ctx, key.HashKey, check, []client.Mutation{client.DeleteRow(key.SortKey)})
	if errors.Is(err, client.ErrConditionFailed) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if left, ok := x.entryFor(key, old.Value); ok {
		_, err = x.settle(ctx, left)
	}
	return true, unsettled(err)
}

// unsettled marks an error that occurred after the data row changed as ErrOutcomeUnknown, because
// any other error promises that nothing was written.
func unsettled(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: the row was changed, but its index was not updated: %w", client.ErrOutcomeUnknown, err)
}

// maxSettleWrites limits the writes of settle, which needs more than one only after losing a race.
const maxSettleWrites = 64

// settle makes an index row agree with its data row: it is a copy if the row is in its cell, and
// absent otherwise. After each write it compares again, because the data may have changed and been
// settled by another writer meanwhile (G3).
func (x *Index) settle(ctx context.Context, e entry) (changed bool, err error) {
	for writes := range maxSettleWrites {
		want, agrees, err := x.compare(ctx, e)
		if err != nil || agrees {
			return writes > 0, err
		}
		if err := x.putEntry(ctx, e, want); err != nil {
			return true, err
		}
	}
	return true, fmt.Errorf("an index row differs from its data after %d writes: "+
		"if table %s has the env default_ttl, remove it",
		maxSettleWrites, x.index.Name())
}

// version is the content of a row.
type version struct {
	value   []byte
	expires time.Time
}

// compare returns the correct content of an index row, or nil if it should be absent, and whether
// the stored row agrees.
func (x *Index) compare(ctx context.Context, e entry) (want *version, agrees bool, err error) {
	if want, err = readVersion(ctx, x.data, e.row); err != nil {
		return nil, false, err
	}
	if want != nil {
		if current, ok := x.entryFor(e.row, want.value); !ok || current.leaf != e.leaf {
			want = nil
		}
	}
	have, err := readVersion(ctx, x.index, x.indexKey(e))
	if have == nil || want == nil {
		return want, have == want, err
	}
	return want, bytes.Equal(have.value, want.value) && have.expires.Equal(want.expires), err
}

// readVersion returns nil if there is no such row. Only a scan reads a value with its expiry.
func readVersion(ctx context.Context, t *client.Table, key client.Key) (v *version, _ error) {
	only := client.SortKeyRange{Start: key.SortKey, Stop: slices.Concat(key.SortKey, []byte{0})}
	for row, err := range t.Scan(ctx, key.HashKey, only, client.ScanOptions{WithTTL: true}) {
		if err != nil {
			return nil, err
		}
		v = &version{row.Value, row.Expires}
	}
	return v, nil
}

// putEntry writes an index row, or deletes it if v is nil.
func (x *Index) putEntry(ctx context.Context, e entry, v *version) error {
	key := x.indexKey(e)
	if v == nil {
		return x.index.Delete(ctx, key.HashKey, key.SortKey)
	}
	return x.index.Set(ctx, key.HashKey, key.SortKey, v.value, client.WithExpiry(v.expires))
}

// checkKey refuses a key before its index row is written.
func checkKey(key client.Key) error {
	if len(key.HashKey) == 0 {
		return invalid("the hash key of an indexed row must not be empty")
	}
	if err := keys.CheckHashKey(key.HashKey); err != nil {
		return invalid("%v", err)
	}
	return nil
}
