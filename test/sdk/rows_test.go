package sdk

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Each update adds a row that is named after the number of rows, beside blind writes of others. One that
// missed a concurrent row would store a wrong number.
func checkUpdateRows(t *testing.T, table *client.Table) {
	const writers, each = 6, 10
	ctx := t.Context()
	var g errgroup.Group
	for w := range writers {
		g.Go(func() (err error) {
			for i := 0; i < each && err == nil; i++ {
				attempts := 0
				err = table.UpdateRows(ctx, b("h"), client.Selection{First: 1000, NoValues: true}, func(found client.Selected) ([]client.Change, error) {
					if attempts++; attempts > 100 || !found.All {
						return nil, fmt.Errorf("attempt %d has all rows: %t", attempts, found.All)
					}
					return []client.Change{{SortKey: fmt.Appendf(nil, "%d.%d", w, i), Value: b(strconv.Itoa(len(found.Rows)))}}, nil
				})
			}
			return err
		})
	}
	testenv.Must(t, g.Wait())
	seen := map[string]bool{}
	testenv.Must(t, table.UpdateRows(ctx, b("h"), client.Selection{First: 1000}, func(found client.Selected) (deletes []client.Change, _ error) {
		for _, row := range found.Rows {
			seen[string(row.Value)], deletes = true, append(deletes, client.Change{SortKey: row.SortKey})
		}
		return append(deletes, client.Change{Value: b(""), Expires: found.Now.Add(time.Hour)}), nil
	}))
	if left, _ := table.SortKeyCount(ctx, b("h")); len(seen) != writers*each || left != 1 || expiryOf(t, table, "h").IsZero() {
		t.Errorf("%d different counts, and %d rows left", len(seen), left)
	}
	testenv.Must(t, table.MultiSet(ctx, b("renewed"), []client.KeyValue{{Value: b("kept")}}))
	testenv.Must(t, table.UpdateRows(ctx, b("renewed"), client.Selection{}, func(found client.Selected) ([]client.Change, error) {
		later := found.Now.Add(time.Hour)
		return []client.Change{{Expires: later, OnlyExpiry: true}, {SortKey: b("missing"), Expires: later, OnlyExpiry: true}}, nil
	}))
	value, _ := table.Get(ctx, b("renewed"), nil)
	if n, _ := table.SortKeyCount(ctx, b("renewed")); n != 1 || string(value) != "kept" || expiryOf(t, table, "renewed").IsZero() {
		t.Errorf("%d rows and the value %q after a renewal", n, value)
	}
	if err := table.UpdateRows(ctx, nil, client.Selection{}, nil); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("without a hash key: %v", err)
	}
}

func checkRowsOfHashKeys(t *testing.T, table *client.Table) {
	ctx := t.Context()
	for i := range 30 {
		testenv.Must(t, table.MultiSet(ctx, b(strconv.Itoa(i)), numbered(0, 1+i)))
	}
	firsts, first := 0, numbered(0, 1)[0].SortKey
	for row, err := range table.ScanAll(ctx, client.ScanOptions{FirstRows: true, BatchRows: 3}) {
		if firsts++; err != nil || !slices.Equal(row.SortKey, first) {
			t.Fatalf("%q, %v", row, err)
		}
	}
	if n, err := table.Count(ctx, client.ScanOptions{FirstRows: true}); n != 30 || firsts != 30 {
		t.Errorf("%d rows, and a count of %d: %v", firsts, n, err)
	}
	_, foreign, err := table.HashKeyPage(ctx, b("29"), 0, client.ScanOptions{BatchRows: 1})
	testenv.Must(t, err)
	for i := range 29 { // another key's cursor starts over
		n := 0
		for cursor, more := foreign, true; more; more = cursor != 0 {
			var rows []client.Row
			rows, cursor, err = table.HashKeyPage(ctx, b(strconv.Itoa(i)), cursor, client.ScanOptions{BatchRows: 7})
			testenv.Must(t, err)
			n += len(rows)
		}
		if n != 1+i {
			t.Errorf("%d rows of hash key %d", n, i)
		}
	}
}

// The request is small, but each of its rows repeats the hash key in the log.
func checkLongHashKey(t *testing.T, table *client.Table) {
	ctx, long := t.Context(), make([]byte, 60_000)
	if err := table.MultiSet(ctx, long, numbered(0, 20)); !errors.Is(err, client.ErrTooLarge) {
		t.Errorf("MultiSet: %v", err)
	}
	var batch []client.Row
	for _, row := range numbered(0, 20) {
		batch = append(batch, client.Row{HashKey: long, SortKey: row.SortKey, Value: row.Value})
	}
	testenv.Must(t, table.BatchSet(ctx, batch))
	for rows, want := range map[int]error{20: nil, 550: client.ErrTooLarge, 1500: client.ErrTooLarge} {
		var deletes []client.Mutation
		for _, row := range numbered(0, rows) {
			deletes = append(deletes, client.DeleteRow(row.SortKey))
		}
		if _, err := table.CheckAndMutate(ctx, long, client.Check{}, deletes); !errors.Is(err, want) || errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("%d rows: %v", rows, err)
		}
	}
}
