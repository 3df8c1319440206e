package saved

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// ErrLiveTable is wrapped when Differing fails because of the table, not the replicas.
var ErrLiveTable = errors.New("cannot read the live table")

// Differences counts the rows of a replica that is set aside.
type Differences struct {
	Rows             int64 `json:"rows"`
	Saved            int64 `json:"saved"`
	UnreadableRanges int   `json:"unreadable_ranges"`
	// Partitions is the count of its table as the replica knows it, or 0.
	Partitions int32 `json:"-"`
}

// Differing appends to a file the rows of retired replicas of one partition for which a table has another value or none,
// and its known deletes of rows that the table has. It reads by key, so a split since does not matter.
// A nil table has no rows. saving has the indexes of all partitions that go into the file.
func Differing(ctx context.Context, copies []salvage.Copy, saving []int32, live *client.Table, path string, progress func(rows int64)) (d Differences, _ error) {
	merge, err := salvage.Open(ctx, salvage.Options{Copies: copies, NoTail: true})
	if err != nil {
		return d, err
	}
	var table struct {
		Count int32 `json:"partition_count"`
	}
	owner, err := merge.Owner(keys.Owner{}) // after a split, the files of each half have outdated rows of the other
	if err := errors.Join(err, merge.Decode("table", &table)); err != nil {
		return d, err
	}
	d.Partitions = table.Count
	if owner != nil {
		d.Partitions = max(table.Count, owner.Count)
		if owner.Foreign && !slices.Contains(saving, owner.Index+owner.Count/2) { // the child may have no state of its own
			owner.Count /= 2
		}
	}
	batch := []export.Row(nil)
	size := 0
	now := keys.ExpiryNow(time.Now())
	flush := func(last bool) error {
		rows, err := unlike(ctx, live, batch)
		progress(int64(len(batch)))
		d.Rows += int64(len(batch))
		d.Saved += int64(len(rows))
		batch = nil
		size = 0
		if err != nil || len(rows) == 0 && !last {
			return err
		}
		return Append(path, rows, time.Time{})
	}
	holes, err := merge.Rows(ctx, func(key []byte, v mutation.Value) error {
		if !keys.Expired(v.ExpireTS, now) && (owner == nil || owner.Keeps(key)) {
			batch, size = append(batch, export.Row{Key: key, Value: v}), size+len(key)+len(v.Data)
		}
		if len(batch) < batchRows && size < batchBytes {
			return nil
		}
		return flush(false)
	})
	d.UnreadableRanges = len(holes)
	if err == nil {
		err = flush(true)
	}
	return d, err
}

func unlike(ctx context.Context, live *client.Table, rows []export.Row) (out []export.Row, _ error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(writers)
	differs := make([]bool, len(rows))
	for i := range rows {
		g.Go(func() (err error) {
			differs[i], err = differsFrom(ctx, live, &rows[i])
			return err
		})
	}
	err := g.Wait()
	for i := range rows {
		if differs[i] {
			out = append(out, rows[i])
		}
	}
	return out, err
}

func differsFrom(ctx context.Context, live *client.Table, row *export.Row) (bool, error) {
	if live == nil {
		return !row.Timetag.Deleted(), nil
	}
	hashKey, sortKey, err := keys.Split(row.Key)
	if err != nil {
		return false, err
	}
	value, err := live.Get(ctx, hashKey, sortKey)
	if errors.Is(err, client.ErrNotFound) {
		return !row.Timetag.Deleted(), nil
	}
	if err != nil {
		return false, fmt.Errorf("%w: %w", ErrLiveTable, err)
	}
	return row.Timetag.Deleted() || !bytes.Equal(value, row.Data), nil
}
