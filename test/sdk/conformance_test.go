package sdk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

func b(s string) []byte { return []byte(s) }

func connect(t *testing.T, metas ...string) (c *client.Client) {
	testenv.Eventually(t, "connect", func(ctx context.Context) (err error) {
		c, err = client.Open(ctx, client.Options{Metas: metas, Timeout: testenv.Patience})
		return err
	})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func server(t *testing.T) *client.Client {
	cfg := inprocess.Configure(t, "sdk", "127.0.0.1")[0]
	inprocess.Start(t, cfg)
	return connect(t, cfg.Listen.Meta)
}

func fake(t *testing.T) *client.Client {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	return connect(t, cluster.Metas()...)
}

// create works with one node and with three.
func create(t *testing.T, c *client.Client, name string) (table *client.Table) {
	testenv.Eventually(t, "create "+name, func(ctx context.Context) (err error) {
		table, err = c.CreateTable(ctx, name, client.TableSpec{Partitions: 4, Replicas: client.ClusterDefault, IfNotExists: true})
		return err
	})
	return table
}

func TestConformance(t *testing.T) {
	t.Parallel()
	both := map[string]*client.Client{"server": server(t), "clienttest": fake(t)}
	for name, check := range map[string]func(*testing.T, *client.Table){
		"counters": checkCounters, "ttl": checkTTL, "expired": checkRangeBehindExpired, "range": checkRange,
		"update": checkUpdate, "pages": checkPages, "update_rows": checkUpdateRows, "hash_keys": checkRowsOfHashKeys,
		"long_hash_key": checkLongHashKey,
	} {
		for kind, c := range both {
			t.Run(kind+"/"+name, func(t *testing.T) { check(t, create(t, c, name)) })
		}
	}
	t.Run("random", func(t *testing.T) {
		seed := rand.Uint64()
		want := transcript(t.Context(), create(t, both["server"], "random"), seed)
		for i, got := range transcript(t.Context(), create(t, both["clienttest"], "random"), seed) {
			if got != want[i] {
				t.Fatalf("seed %d, call %d: clienttest: %s\nserver: %s", seed, i, got, want[i])
			}
		}
		other := create(t, both["clienttest"], "planted")
		testenv.Must(t, other.Set(t.Context(), b("h"), b("planted"), nil))
		if slices.Equal(transcript(t.Context(), other, seed), want) {
			t.Error("a planted row is not noticed")
		}
	})
	t.Run("busy key", func(t *testing.T) { checkUpdateOfABusyKey(t, create(t, both["server"], "busy")) })
}

// transcript makes random calls, and describes their results.
func transcript(ctx context.Context, table *client.Table, seed uint64) (lines []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(all ...string) []byte { return b(all[r.IntN(len(all))]) }
	for range 600 {
		h, s, other := pick("h", "h", "i", ""), pick("", "a", "ab", "b", "\xff"), pick("", "a", "b", "c")
		v := pick("", "0", "7", "010", "08", " 5", "0x1f", "+3", "-9223372036854775808", "text")
		span := client.SortKeyRange{
			Start: s, Stop: other, StartExclusive: r.IntN(2) == 0, StopInclusive: r.IntN(2) == 0,
			Filter: client.Filter{Kind: client.FilterKind(r.IntN(4)), Pattern: pick("a", "")},
		}
		opts := client.ReadOptions{MaxRows: r.IntN(3), MaxBytes: r.IntN(4), Reverse: r.IntN(2) == 0}
		check := client.Check{SortKey: other, Type: client.CheckType(r.IntN(19)), Operand: pick("8", "010", "t", "", ""), ReturnValue: true}
		note := func(results ...any) {
			for i, result := range results {
				if failed, ok := result.(*client.Error); ok {
					results[i] = failed.Outcome
				}
			}
			lines = append(lines, fmt.Sprintf("%q %q: %v", h, s, results))
		}
		[]func(){
			func() { note(table.Set(ctx, h, s, v)) },
			func() { note(table.Delete(ctx, h, s)) },
			func() { note(table.Get(ctx, h, s)) },
			func() { note(table.TTL(ctx, h, s)) },
			func() { note(table.Incr(ctx, h, s, int64(r.IntN(3)-1))) },
			func() { note(table.MultiSet(ctx, h, []client.KeyValue{{SortKey: s, Value: v}, {SortKey: other}})) },
			func() { note(table.MultiGet(ctx, h, [][]byte{s, other}, opts)) },
			func() { note(table.MultiGetRange(ctx, h, span, client.ReadOptions{MaxRows: opts.MaxRows})) },
			func() { note(collect(table.ReadRange(ctx, h, span, opts))) },
			func() { note(table.CheckAndSet(ctx, h, check, s, v)) },
			func() { note(table.CheckAndMutate(ctx, h, check, []client.Mutation{client.DeleteRow(s)})) },
			func() { note(table.SortKeyCount(ctx, h)) },
			func() { note(table.Count(ctx, client.ScanOptions{})) },
		}[r.IntN(13)]()
	}
	return lines
}

func collect(rows func(func(client.KeyValue, error) bool)) (sortKeys []string, _ error) {
	for row, err := range rows {
		if err != nil {
			return nil, err
		}
		sortKeys = append(sortKeys, string(row.SortKey))
	}
	return sortKeys, nil
}

func checkCounters(t *testing.T, table *client.Table) {
	for text, want := range map[string]int64{"010": 9, "0x10": 17, " 5": 6, "+1": 2, "": 1, "08": 0, "5 ": 0} {
		testenv.Must(t, table.Set(t.Context(), b("n"), nil, b(text)))
		if got, err := table.Incr(t.Context(), b("n"), nil, 1); got != want || errors.Is(err, client.ErrInvalid) != (want == 0) {
			t.Errorf("%q + 1 = %d, %v; want %d", text, got, err, want)
		}
	}
}

func expiryOf(t *testing.T, table *client.Table, hashKey string) (at time.Time) {
	testenv.Must(t, table.Update(t.Context(), b(hashKey), nil, func(row *client.Current) (bool, error) {
		at = row.Expires
		return false, nil
	}))
	return at
}

func checkTTL(t *testing.T, table *client.Table) {
	for _, ttl := range []time.Duration{time.Hour, time.Hour + time.Millisecond, time.Hour - time.Millisecond} {
		before := time.Now()
		testenv.Must(t, table.Set(t.Context(), b("k"), nil, nil, client.WithTTL(ttl)))
		if at := expiryOf(t, table, "k"); at.Before(before.Add(ttl)) || at.After(time.Now().Add(ttl+time.Second)) {
			t.Errorf("a TTL of %v at %v ends at %v", ttl, before, at)
		}
	}
	if left, err := table.TTL(t.Context(), b("k"), nil); err != nil || left > time.Hour || left < time.Hour-testenv.Patience {
		t.Errorf("TTL %v, %v", left, err)
	}
}

func numbered(from, to int) (rows []client.KeyValue) {
	for i := from; i < to; i++ {
		rows = append(rows, client.KeyValue{SortKey: fmt.Appendf(nil, "%05d", i)})
	}
	return rows
}

func checkRangeBehindExpired(t *testing.T, table *client.Table) {
	expired := client.WithExpiry(time.Now().Add(-time.Hour))
	testenv.Must(t, table.MultiSet(t.Context(), b("h"), numbered(0, 10_000), expired))
	testenv.Must(t, table.MultiSet(t.Context(), b("h"), numbered(5000, 5010)))
	for _, reverse := range []bool{false, true} {
		opts := client.ReadOptions{MaxRows: 4, Reverse: reverse}
		if page, complete, err := table.MultiGetRange(t.Context(), b("h"), client.SortKeyRange{}, opts); len(page) != 4 || complete || err != nil {
			t.Errorf("reverse %t: %d rows, complete %t, %v", reverse, len(page), complete, err)
		}
		if all, err := collect(table.ReadRange(t.Context(), b("h"), client.SortKeyRange{}, client.ReadOptions{Reverse: reverse})); len(all) != 10 {
			t.Errorf("reverse %t: %v, %v", reverse, all, err)
		}
	}
}

func checkRange(t *testing.T, table *client.Table) {
	want := []string{"", "\x00", "a", "a\x00", "b"}
	for _, hashKey := range []string{"g", "h", "i"} {
		for _, sortKey := range want {
			testenv.Must(t, table.Set(t.Context(), b(hashKey), b(sortKey), nil))
		}
	}
	for _, reverse := range []bool{false, true} {
		for rows := range 7 {
			//lint:ignore SA1019 released programs rely on its page size
			got, err := collect(table.Range(t.Context(), b("h"), client.SortKeyRange{}, client.ReadOptions{MaxRows: rows, Reverse: reverse}))
			if !slices.Equal(got, want) {
				t.Errorf("reverse %t, pages of %d: %q, %v", reverse, rows, got, err)
			}
		}
		slices.Reverse(want)
	}
}

func checkUpdate(t *testing.T, table *client.Table) {
	ctx, refused := t.Context(), errors.New("refused")
	var seen []client.Current
	testenv.Must(t, table.Set(ctx, b("k"), nil, b("v"), client.WithTTL(time.Hour)))
	expires := expiryOf(t, table, "k")
	testenv.Must(t, table.Update(ctx, b("k"), nil, func(row *client.Current) (bool, error) {
		if seen = append(seen, *row); len(seen) == 1 { // the same row again
			return true, table.Set(ctx, b("k"), nil, b("v"), client.WithExpiry(expires))
		}
		row.Value = append(row.Value, '!')
		return true, nil
	}))
	if got, _ := table.Get(ctx, b("k"), nil); len(seen) != 2 || seen[0].Version == seen[1].Version || string(got) != "v!" ||
		!expiryOf(t, table, "k").Equal(expires) || time.Since(seen[1].Now).Abs() > testenv.Patience {
		t.Errorf("%q after %+v", got, seen)
	}
	for _, fail := range []error{refused, nil} {
		err := table.Update(ctx, b("k"), nil, func(row *client.Current) (bool, error) {
			row.Value = nil
			return true, fail
		})
		if exists, _ := table.Exists(ctx, b("k"), nil); err != fail || exists != (fail != nil) {
			t.Errorf("a delete with the error %v: %v, exists %t", fail, err, exists)
		}
	}
}

// Writes that cannot lose a race follow each other without a pause, and each update is slow.
func checkUpdateOfABusyKey(t *testing.T, table *client.Table) {
	var busy errgroup.Group
	var mu sync.Mutex
	var added int64
	add := func(n int64) { mu.Lock(); added += n; mu.Unlock() }
	running, stop := context.WithCancel(t.Context())
	for range 8 {
		busy.Go(func() (err error) {
			for ; running.Err() == nil && err == nil; add(1) {
				_, err = table.Incr(t.Context(), b("n"), nil, 1)
			}
			return err
		})
	}
	var updates errgroup.Group
	for range 10 {
		updates.Go(func() error {
			defer add(1000)
			attempts := 0
			return table.Update(t.Context(), b("n"), nil, func(row *client.Current) (bool, error) {
				if attempts++; attempts > 20 {
					return false, errors.New("an update starves")
				}
				time.Sleep(10 * time.Millisecond)
				n, _ := strconv.Atoi(string(row.Value))
				row.Value = b(strconv.Itoa(n + 1000))
				return true, nil
			})
		})
	}
	err := updates.Wait()
	stop()
	testenv.Must(t, errors.Join(err, busy.Wait()))
	if got, err := table.Incr(t.Context(), b("n"), nil, 0); got != added {
		t.Errorf("the counter is %d after %d were added: %v", got, added, err)
	}
}

func checkPages(t *testing.T, table *client.Table) {
	for i := range 100 {
		testenv.Must(t, table.Set(t.Context(), b(strconv.Itoa(i)), nil, b("v")))
	}
	seen := map[string]int{}
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		opts := client.ScanOptions{BatchRows: 7}
		first, _, err := table.ScanPage(t.Context(), cursor, opts) // as if its answer were lost
		testenv.Must(t, err)
		rows, next, err := table.ScanPage(t.Context(), cursor, opts)
		if cursor = next; err != nil || len(rows) > 7 || len(rows) != len(first) {
			t.Fatalf("%d rows and then %d: %v", len(first), len(rows), err)
		}
		for _, row := range rows {
			seen[string(row.HashKey)]++
		}
	}
	for i := range 100 {
		if n := seen[strconv.Itoa(i)]; n != 1 {
			t.Errorf("row %d was returned %d times", i, n)
		}
	}
	if _, _, err := table.ScanPage(t.Context(), 1<<53, client.ScanOptions{}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a cursor that is too large: %v", err)
	}
}
