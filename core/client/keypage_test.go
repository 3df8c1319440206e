package client_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// pagesFrom returns the rows from a cursor to the end of the table.
func pagesFrom(ctx context.Context, table *client.Table, cursor string, opts client.ScanOptions) (all []client.Row, _ error) {
	for {
		rows, next, err := table.ScanFrom(ctx, cursor, opts)
		all = append(all, rows...)
		if err != nil || next == "" {
			return all, err
		}
		cursor = next
	}
}

// filledTable has 40 hash keys of several lengths, one of them with many rows, and rows without a hash key.
func filledTable(t *testing.T, value []byte) (*clienttest.Cluster, *client.Table) {
	cluster, c := start(t, clienttest.Options{}, client.Options{Timeout: testenv.Patience})
	table, err := c.Table(t.Context(), "t")
	testenv.Must(t, err)
	for i := range 40 {
		for _, key := range [][2]string{{fmt.Sprint(i * i), ""}, {"wide", fmt.Sprint(i)}, {"", fmt.Sprint(i)}} {
			testenv.Must(t, table.Set(t.Context(), []byte(key[0]), []byte(key[1]), value))
		}
	}
	return cluster, table
}

func TestACursorAlwaysGivesItsPage(t *testing.T) {
	for name, c := range map[string]struct {
		opts       client.ScanOptions
		valueBytes int
		rows       int
	}{
		"single rows": {client.ScanOptions{BatchRows: 1}, 1, 120},
		"pages":       {client.ScanOptions{BatchRows: 7}, 1, 120},
		"large rows":  {client.ScanOptions{}, 128 << 10, 120},
		"filter":      {client.ScanOptions{BatchRows: 2, SortKeys: client.Filter{Kind: client.Prefix, Pattern: []byte("3")}}, 1, 22},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, table := filledTable(t, make([]byte, c.valueBytes))
			type page struct {
				rows []client.Row
				next string
			}
			read := func(cursor string) page {
				rows, next, err := table.ScanFrom(t.Context(), cursor, c.opts)
				testenv.Must(t, err)
				return page{append([]client.Row{}, rows...), next}
			}
			pages, seen := map[string]page{}, map[string]bool{}
			for cursor, more := "", true; more; more = cursor != "" {
				pages[cursor] = read(cursor)
				if n := len(pages[cursor].rows); n*c.valueBytes > 4<<20 {
					t.Errorf("a page has %d large rows", n)
				}
				for _, row := range pages[cursor].rows {
					key := fmt.Sprintf("%s/%s", row.HashKey, row.SortKey)
					if seen[key] {
						t.Errorf("%s came twice", key)
					}
					seen[key] = true
				}
				cursor = pages[cursor].next
			}
			if len(seen) != c.rows {
				t.Errorf("the scan has %d rows, want %d", len(seen), c.rows)
			}
			delete(pages, "") // a new scan follows the new partitions
			for i, disturb := range []func(string){cluster.ForgetScans, cluster.Split, cluster.Split} {
				disturb("t")
				for cursor, want := range pages {
					if got := read(cursor); !reflect.DeepEqual(got, want) {
						t.Fatalf("after step %d, %s gives %d rows and %q, want %d and %q", i, cursor, len(got.rows), got.next, len(want.rows), want.next)
					}
				}
			}
		})
	}
}

// A standby may have fewer partitions than the table that gave the cursor.
func TestACursorOfMorePartitions(t *testing.T) {
	cluster, split := filledTable(t, nil)
	cluster.Split("t")
	_, whole := filledTable(t, nil)
	opts := client.ScanOptions{BatchRows: 3}
	_, cursor, err := split.ScanFrom(t.Context(), "", opts)
	testenv.Must(t, err)
	want, err := pagesFrom(t.Context(), split, cursor, opts)
	testenv.Must(t, err)
	if got, err := pagesFrom(t.Context(), whole, cursor, opts); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%d rows, want %d: %v", len(got), len(want), err)
	}
}

func TestDamagedCursorsAreRefused(t *testing.T) {
	_, table := filledTable(t, nil)
	_, cursor, err := table.ScanFrom(t.Context(), "", client.ScanOptions{BatchRows: 1})
	testenv.Must(t, err)

	cluster, c := start(t, clienttest.Options{}, client.Options{Timeout: testenv.Patience})
	testenv.Must(t, cluster.CreateTable("other", 4))
	other, err := c.Table(t.Context(), "other")
	testenv.Must(t, err)
	if _, _, err := other.ScanFrom(t.Context(), cursor, client.ScanOptions{}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("the cursor of another table: %v", err)
	}

	damaged := []string{"0", "8193", cursor + "A", cursor + "\n", strings.ToLower(cursor)}
	for i := 1; i < len(cursor); i++ {
		damaged = append(damaged, cursor[:i], cursor[i:])
	}
	for _, bad := range damaged {
		if _, _, err := table.ScanFrom(t.Context(), bad, client.ScanOptions{}); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
