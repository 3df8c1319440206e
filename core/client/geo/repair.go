package geo

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
)

// RepairOptions of Repair.
type RepairOptions struct {
	// DryRun counts the wrong index rows and changes none. Writes in progress may be counted too.
	DryRun bool
}

// Repair reads both tables, and adds, corrects or removes index rows until they agree with the data. It
// returns how many were wrong. It builds the index of an existing table, and may run beside writers.
// It stops at a row of the index table that is not an index row, and never removes one.
func (x *Index) Repair(ctx context.Context, opts RepairOptions) (wrong int64, err error) {
	var count atomic.Int64
	visit := func(e entry) (err error) {
		var differs bool
		if opts.DryRun {
			var agrees bool
			_, agrees, err = x.compare(ctx, e)
			differs = !agrees
		} else {
			differs, err = x.settle(ctx, e)
		}
		if differs && err == nil {
			count.Add(1)
		}
		return err
	}
	// The index table is first, so that a table that is named by mistake is not written to.
	err = eachRow(ctx, x.index, client.ScanOptions{NoValues: true}, func(r client.Row) error {
		e, ok := x.parseEntry(r)
		if !ok {
			return x.foreignRow(r)
		}
		return visit(e)
	})
	if err != nil {
		return count.Load(), fmt.Errorf("check the index rows: %w", err)
	}
	err = eachRow(ctx, x.data, client.ScanOptions{}, func(r client.Row) error {
		e, ok := x.entryFor(client.Key{HashKey: r.HashKey, SortKey: r.SortKey}, r.Value)
		if !ok || len(r.HashKey) == 0 {
			return nil
		}
		if opts.DryRun { // one that exists was counted above
			key := x.indexKey(e)
			if exists, err := x.index.Exists(ctx, key.HashKey, key.SortKey); exists || err != nil {
				return err
			}
		}
		return visit(e)
	})
	if err != nil {
		return count.Load(), fmt.Errorf("check the data rows: %w", err)
	}
	return count.Load(), nil
}

// eachRow calls do concurrently for the rows of a table, until one call fails.
func eachRow(ctx context.Context, t *client.Table, opts client.ScanOptions, do func(client.Row) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelRequests)
	for row, err := range t.ScanAll(ctx, opts) {
		g.Go(func() error {
			if err != nil {
				return err
			}
			return do(row)
		})
	}
	return g.Wait()
}
