package geo

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
)

// RepairOptions configures [Index.Repair].
type RepairOptions struct {
	// DryRun counts the wrong index rows and changes none. Writes in progress may be counted too.
	DryRun bool
}

// Repairs counts index rows by the repair that they needed.
type Repairs struct {
	Sound     int64 // matched their data rows
	Added     int64 // were missing
	Corrected int64 // had a different value or expiry
	Removed   int64 // had no data row in their cell
}

// Wrong returns the number of index rows that needed a repair.
func (r Repairs) Wrong() int64 { return r.Added + r.Corrected + r.Removed }

// Existing returns the number of index rows that existed before the repair.
func (r Repairs) Existing() int64 { return r.Sound + r.Corrected + r.Removed }

// sampleRows is the number of rows that Sample reads from each table.
const sampleRows = 16

// Sample performs a dry run of [Index.Repair] on up to 16 rows of each table. The error matches
// [client.ErrInvalid] if it finds index rows in the data table, or other rows in the index table.
func (x *Index) Sample(ctx context.Context) (Repairs, error) {
	err := eachRow(ctx, x.data, client.ScanOptions{NoValues: true}, sampleRows, func(r client.Row) error {
		if _, _, ok := parseAnyEntry(r); ok {
			return invalid("table %s is a geo index, not a table of data: check whether the two names are swapped",
				x.data.Name())
		}
		return nil
	})
	if err != nil {
		return Repairs{}, err
	}
	return (&repair{Index: x, dryRun: true, limit: sampleRows}).run(ctx)
}

// Repair scans both tables, and adds, corrects or removes index rows until they match the data. It
// can build the index of an existing table, and may run concurrently with writers. Repair fails if
// [Index.Sample] does, and stops at any row of the index table that is not an index row.
//
// With the wrong data table, LatField or LngField, every index row looks stale and is removed. If
// that is possible, check the result of a dry run first.
func (x *Index) Repair(ctx context.Context, opts RepairOptions) (Repairs, error) {
	if _, err := x.Sample(ctx); err != nil {
		return Repairs{}, err
	}
	return (&repair{Index: x, dryRun: opts.DryRun}).run(ctx)
}

// repair is one pass over both tables.
type repair struct {
	*Index
	dryRun bool
	limit  int // rows of each table; 0 for all

	mu     sync.Mutex // guards counts
	counts Repairs
}

func (r *repair) run(ctx context.Context) (Repairs, error) {
	// Check the index table first, so that a table named by mistake is not written to.
	err := eachRow(ctx, r.index, client.ScanOptions{NoValues: true}, r.limit, func(row client.Row) error {
		return r.checkIndexRow(ctx, row)
	})
	if err != nil {
		return r.counts, fmt.Errorf("check the index rows: %w", err)
	}
	err = eachRow(ctx, r.data, client.ScanOptions{}, r.limit, func(row client.Row) error {
		return r.checkDataRow(ctx, row)
	})
	if err != nil {
		return r.counts, fmt.Errorf("check the data rows: %w", err)
	}
	return r.counts, nil
}

func (r *repair) checkIndexRow(ctx context.Context, row client.Row) error {
	e, ok := r.parseEntry(row)
	if !ok {
		return r.foreignRow(row)
	}
	switch want, agrees, err := r.compare(ctx, e); {
	case err != nil:
		return err
	case agrees:
		r.count(&r.counts.Sound)
		return nil
	case want == nil:
		return r.fix(ctx, e, &r.counts.Removed)
	}
	return r.fix(ctx, e, &r.counts.Corrected)
}

// checkDataRow adds a missing index row. One that exists is left to checkIndexRow.
func (r *repair) checkDataRow(ctx context.Context, row client.Row) error {
	e, ok := r.entryFor(client.Key{HashKey: row.HashKey, SortKey: row.SortKey}, row.Value)
	if !ok || len(row.HashKey) == 0 {
		return nil
	}
	key := r.indexKey(e)
	if exists, err := r.index.Exists(ctx, key.HashKey, key.SortKey); exists || err != nil {
		return err
	}
	return r.fix(ctx, e, &r.counts.Added)
}

// fix settles an index row and counts it, unless a writer has settled it meanwhile.
func (r *repair) fix(ctx context.Context, e entry, counter *int64) error {
	if !r.dryRun {
		if changed, err := r.settle(ctx, e); !changed || err != nil {
			return err
		}
	}
	r.count(counter)
	return nil
}

func (r *repair) count(counter *int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*counter++
}

// eachRow calls do concurrently for the rows of a table, until one call fails. A limit of 0 means all.
func eachRow(ctx context.Context, t *client.Table, opts client.ScanOptions, limit int, do func(client.Row) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelRequests)
	opts.BatchRows = limit
	rows := 0
	for row, err := range t.ScanAll(ctx, opts) {
		g.Go(func() error {
			if err != nil {
				return err
			}
			return do(row)
		})
		rows++
		if rows == limit {
			break
		}
	}
	return g.Wait()
}
