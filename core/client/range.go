package client

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// rangeBytes limits each request of a ReadRange that has no MaxBytes.
const rangeBytes = 8 << 20

// ReadRange returns an iterator over the rows of hashKey whose sort keys are in r, in ascending
// order, or descending with opts.Reverse. It ends with the range, at a limit in opts, or with an
// error, which is yielded once.
//
// Each request asks for what is left of the limits, or else for 500 rows and 8 MiB. Each request is
// atomic, and the whole is not (client.I4). If ctx has no deadline, [Options.Timeout] applies to
// each request.
func (t *Table) ReadRange(ctx context.Context, hashKey []byte, r SortKeyRange, opts ReadOptions) iter.Seq2[KeyValue, error] {
	return t.readPages(ctx, hashKey, r, func(rows, size int) (ReadOptions, bool) {
		page := opts
		page.MaxRows = remaining(opts.MaxRows, rows, defaultBatchRows)
		page.MaxBytes = remaining(opts.MaxBytes, size, rangeBytes)
		return page, page.MaxRows > 0 && page.MaxBytes > 0
	})
}

func remaining(limit, used, withoutLimit int) int {
	if limit <= 0 {
		return withoutLimit
	}
	return limit - used
}

// Range is like [Table.ReadRange], but opts.MaxRows and opts.MaxBytes limit only each request: the
// iterator always returns the whole range.
//
// Deprecated: Use [Table.ReadRange], where these options limit the result. To read the whole range,
// omit them.
func (t *Table) Range(ctx context.Context, hashKey []byte, r SortKeyRange, opts ReadOptions) iter.Seq2[KeyValue, error] {
	if opts.MaxRows <= 0 {
		opts.MaxRows = defaultBatchRows
	}
	return t.readPages(ctx, hashKey, r, func(int, int) (ReadOptions, bool) { return opts, true })
}

// readPages yields the rows of a range. next receives the number and size of the rows so far, and
// returns the options of the next request, or false to stop.
func (t *Table) readPages(ctx context.Context, hashKey []byte, r SortKeyRange, next func(rows, size int) (ReadOptions, bool)) iter.Seq2[KeyValue, error] {
	return observed(ctx, t, "range", func(ctx context.Context, yield func(KeyValue, error) bool) {
		var rows, size int
		for r, more := r, true; more; {
			opts, ok := next(rows, size)
			if !ok {
				return
			}
			resp, err := t.multiGetPage(ctx, r.request(hashKey, opts.Reverse), opts, fromLeader, true)
			if err != nil {
				yield(KeyValue{}, err)
				return
			}
			if opts.Reverse {
				slices.Reverse(resp.KVs)
			}
			more = resp.Error != wire.StatusOK && r.skip(resp, opts.Reverse)
			for _, row := range ownRows(resp.KVs) {
				rows++
				size += len(row.SortKey) + len(row.Value)
				if !yield(row, nil) {
					return
				}
			}
		}
	})
}

// skip narrows r to what follows an incomplete response, and returns false if nothing does.
func (r *SortKeyRange) skip(resp *wire.MultiGetResponse, reverse bool) bool {
	_, at, _ := keys.Split([]byte(resp.Resume)) // there is none beside rows
	read := len(resp.KVs) > 0
	if read {
		at = bytes.Clone(resp.KVs[len(resp.KVs)-1].Key)
	}
	switch {
	case !reverse:
		r.Start, r.StartExclusive = at, read
	case read:
		r.Stop, r.StopInclusive = at, false
		return len(at) > 0 // an empty Stop would be no bound
	default:
		r.Stop, r.StopInclusive = append(at, 0), false
	}
	return true
}

// deleteChunk is the maximum number of rows that DeleteRange deletes in one request.
const deleteChunk = 200

// DeleteRange deletes the rows of hashKey whose sort keys are in r, and returns their number.
//
// DeleteRange is not atomic: it scans the sort keys and deletes up to 200 rows per request. Rows
// written concurrently may or may not be deleted. After an error, the count covers the requests
// that succeeded. If ctx has no deadline, [Options.Timeout] applies to each request.
func (t *Table) DeleteRange(ctx context.Context, hashKey []byte, r SortKeyRange) (_ int64, err error) {
	ctx, end := t.begin(ctx, "delete_range")
	defer end.with(&err)
	deleted := int64(0)
	var chunk [][]byte
	flush := func() error {
		if len(chunk) == 0 {
			return nil
		}
		if err := t.MultiDelete(ctx, hashKey, chunk); err != nil {
			return err
		}
		deleted += int64(len(chunk))
		chunk = chunk[:0]
		return nil
	}
	size := 0
	for row, err := range t.Scan(ctx, hashKey, r, ScanOptions{NoValues: true}) {
		if err != nil {
			return deleted, err
		}
		chunk = append(chunk, row.SortKey)
		size += len(row.SortKey)
		if len(chunk) == deleteChunk || size > batchBytes {
			size = 0
			if err := flush(); err != nil {
				return deleted, err
			}
		}
	}
	err = flush() // before deleted is read
	return deleted, err
}

// DeleteHashKey deletes all rows of hashKey. Like [Table.DeleteRange], it is not atomic.
func (t *Table) DeleteHashKey(ctx context.Context, hashKey []byte) (int64, error) {
	return t.DeleteRange(ctx, hashKey, SortKeyRange{})
}
