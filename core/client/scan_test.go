package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

// drain takes all rows of a scan, as "hash/sort" -> value, and fails on a row that comes twice (I4).
func drain(t testing.TB, rows iter.Seq2[client.Row, error]) (map[string]string, error) {
	t.Helper()
	all := map[string]string{}
	for row, err := range rows {
		if err != nil {
			return all, err
		}
		key := fmt.Sprintf("%s/%s", row.HashKey, row.SortKey)
		if _, twice := all[key]; twice {
			t.Errorf("I4: %s came twice", key)
		}
		all[key] = string(row.Value)
	}
	return all, nil
}

// spread writes n rows in n/10 hash keys and returns them like drain.
func spread(t testing.TB, tab *client.Table, n int) map[string]string {
	t.Helper()
	want := map[string]string{}
	var rows []client.Row
	for i := range n {
		h, s, v := fmt.Sprintf("h%03d", i/10), fmt.Sprintf("s%d", i%10), fmt.Sprintf("v%d", i)
		want[h+"/"+s] = v
		rows = append(rows, client.Row{HashKey: b(h), SortKey: b(s), Value: b(v)})
	}
	must(t, tab.BatchSet(t.Context(), rows))
	return want
}

func same(t testing.TB, what string, got, want map[string]string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s: %d rows, want %d", what, len(got), len(want))
	}
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s: %s = %q, want %q", what, k, got[k], v)
			return
		}
	}
}

func TestHashScan(t *testing.T) {
	tab, ctx := open(t), t.Context()
	fill(t, tab, "h", 2500)
	fill(t, tab, "hh", 10)
	must(t, tab.Set(ctx, b("h"), b("\xff\xff\xff"), b("last")))
	for _, c := range []struct {
		r    client.SortKeyRange
		o    client.ScanOptions
		want int
	}{
		{client.SortKeyRange{}, client.ScanOptions{}, 2501},
		{client.SortKeyRange{}, client.ScanOptions{BatchRows: 7}, 2501},
		{client.SortKeyRange{Start: b("s0100"), Stop: b("s0200")}, client.ScanOptions{BatchRows: 33}, 100},
		{client.SortKeyRange{Start: b("s0100"), Stop: b("s0200"), StartExclusive: true, StopInclusive: true}, client.ScanOptions{}, 100},
		{client.SortKeyRange{Filter: client.Filter{Kind: client.Suffix, Pattern: b("00")}}, client.ScanOptions{}, 25},
		{client.SortKeyRange{Start: b("t")}, client.ScanOptions{SortKeys: client.Filter{Kind: client.Prefix, Pattern: b("s")}}, 0},
	} {
		last := ""
		n := 0
		for row, err := range tab.Scan(ctx, b("h"), c.r, c.o) {
			must(t, err)
			if string(row.HashKey) != "h" || string(row.SortKey) <= last {
				t.Fatalf("%q %q after %q", row.HashKey, row.SortKey, last)
			}
			last = string(row.SortKey)
			n++
		}
		if n != c.want {
			t.Errorf("%+v %+v: %d rows, want %d", c.r, c.o, n, c.want)
		}
	}
}

func TestFullScan(t *testing.T) {
	tab, ctx := open(t), t.Context()
	want := spread(t, tab, 2000)
	must(t, tab.Set(ctx, nil, b("no hash key"), b("v")))
	want["/no hash key"] = "v"
	for _, o := range []client.ScanOptions{{}, {BatchRows: 13}, {Parallel: 3}, {Parallel: 100, BatchRows: 1}} {
		got, err := drain(t, tab.ScanAll(ctx, o))
		must(t, err)
		same(t, fmt.Sprintf("%+v", o), got, want)
	}
	got := map[string]string{}
	for _, split := range tab.ScanSplits(ctx, 3, client.ScanOptions{}) {
		part, err := drain(t, split)
		must(t, err)
		for k, v := range part {
			if _, twice := got[k]; twice {
				t.Errorf("%s is in two splits", k)
			}
			got[k] = v
		}
	}
	same(t, "splits", got, want)
	got, err := drain(t, tab.ScanAll(ctx, client.ScanOptions{HashKeys: client.Filter{Kind: client.Prefix, Pattern: b("h01")}}))
	if len(got) != 100 || err != nil {
		t.Errorf("hash keys with a prefix: %d rows, %v", len(got), err)
	}
}

func TestCount(t *testing.T) {
	tab, ctx := open(t), t.Context()
	spread(t, tab, 2000)
	for _, o := range []client.ScanOptions{{}, {Parallel: 4, BatchRows: 10}} {
		if n, err := tab.Count(ctx, o); n != 2000 || err != nil {
			t.Errorf("%+v: %d, %v", o, n, err)
		}
	}
	n, err := tab.Count(ctx, client.ScanOptions{SortKeys: client.Filter{Kind: client.Suffix, Pattern: b("3")}})
	if n != 200 || err != nil {
		t.Errorf("filtered: %d, %v", n, err)
	}
}

func TestScanFillsExpiry(t *testing.T) {
	tab, ctx := open(t), t.Context()
	must(t, tab.Set(ctx, b("h"), b("a"), b("v"), client.WithTTL(time.Hour)))
	must(t, tab.Set(ctx, b("h"), b("b"), b("v")))
	for row, err := range tab.Scan(ctx, b("h"), client.SortKeyRange{}, client.ScanOptions{WithTTL: true, NoValues: true}) {
		must(t, err)
		left := time.Until(row.Expires)
		if expires := string(row.SortKey) == "a"; row.Expires.IsZero() == expires || expires && (left < 59*time.Minute || left > time.Hour+time.Second) {
			t.Errorf("%s expires %v", row.SortKey, row.Expires)
		}
		if len(row.Value) != 0 {
			t.Errorf("value %q", row.Value)
		}
	}
}

// The context is lost after each batch; a scan that counts begins its partition anew then.
func TestScanGoesOnWithoutItsContext(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{})
	tab, ctx := table(t, c), t.Context()
	want := spread(t, tab, 1000)
	var lost atomic.Int64
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCScan && lost.Add(1)%2 == 0 {
			cluster.ForgetScans("t")
		}
		return clienttest.Action{}
	})
	got, err := drain(t, tab.ScanAll(ctx, client.ScanOptions{BatchRows: 10}))
	must(t, err)
	same(t, "scan", got, want)
	if lost.Load() < 40 {
		t.Errorf("only %d contexts were lost", lost.Load())
	}
	lost.Store(0)
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCScan && lost.Add(1) == 20 {
			cluster.ForgetScans("t")
		}
		return clienttest.Action{}
	})
	if n, err := tab.Count(ctx, client.ScanOptions{BatchRows: 10}); n != 1000 || err != nil {
		t.Errorf("count: %d, %v", n, err)
	}
}

func TestScanFollowsItsLeader(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{})
	tab := table(t, c)
	want := spread(t, tab, 1000)
	var n atomic.Int64
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCScan && n.Add(1)%5 == 0 {
			cluster.MoveLeader("t", int(r.Partition), (r.Server+1)%3)
		}
		return clienttest.Action{}
	})
	got, err := drain(t, tab.ScanAll(t.Context(), client.ScanOptions{BatchRows: 20, Parallel: 4}))
	must(t, err)
	same(t, "scan", got, want)
}

func TestScanSurvivesLostConnections(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{})
	tab := table(t, c)
	want := spread(t, tab, 1000)
	var n atomic.Int64
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if !r.Meta && n.Add(1)%7 == 0 {
			return clienttest.CutAfter
		}
		return clienttest.Action{}
	})
	got, err := drain(t, tab.ScanAll(t.Context(), client.ScanOptions{BatchRows: 20}))
	must(t, err)
	same(t, "scan", got, want)
}

func TestScanOfATableThatSplits(t *testing.T) {
	for _, count := range []bool{false, true} {
		cluster, c := start(t, clienttest.Options{}, client.Options{})
		tab := table(t, c)
		want := spread(t, tab, 1000)
		var n atomic.Int64
		cluster.SetFault(func(r clienttest.Request) clienttest.Action {
			if r.Name == wire.RPCScan && n.Add(1) == 15 {
				cluster.Split("t")
			}
			if !r.Meta && n.Load() >= 15 && tab.Partitions() == 8 {
				return clienttest.Answer(wire.ErrParentPartitionMisused)
			}
			return clienttest.Action{}
		})
		if count {
			if n, err := tab.Count(t.Context(), client.ScanOptions{BatchRows: 20}); n != 1000 || err != nil {
				t.Errorf("count: %d, %v", n, err)
			}
			continue
		}
		got, err := drain(t, tab.ScanAll(t.Context(), client.ScanOptions{BatchRows: 20}))
		must(t, err)
		same(t, "scan", got, want)
	}
}

func TestScanOfATableMadeAnew(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{})
	tab := table(t, c)
	spread(t, tab, 1000)
	n := 0
	var failed error
	for _, err := range tab.ScanAll(t.Context(), client.ScanOptions{BatchRows: 20}) {
		if err != nil {
			failed = err
			continue
		}
		if n++; n == 50 {
			must(t, c.DropTable(t.Context(), "t", client.DropOptions{}))
			must(t, cluster.CreateTable("t", 8))
		}
	}
	if !errors.Is(failed, client.ErrTableChanged) {
		t.Errorf("%v after %d rows", failed, n)
	}
}

func TestScanStops(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{})
	tab := table(t, c)
	spread(t, tab, 1000)
	for _, o := range []client.ScanOptions{{BatchRows: 10}, {BatchRows: 10, Parallel: 4}} {
		n := 0
		for _, err := range tab.ScanAll(t.Context(), o) {
			must(t, err)
			if n++; n == 25 {
				break
			}
		}
		for end := time.Now().Add(time.Minute); cluster.Scans("t") > 0; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%+v: %d contexts are left at the nodes", o, cluster.Scans("t"))
			}
		}
	}
}

func TestScanReportsErrorsOnce(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{})
	tab := table(t, c)
	spread(t, tab, 1000)
	for _, o := range []client.ScanOptions{{BatchRows: 10}, {BatchRows: 10, Parallel: 4}} {
		var n atomic.Int64
		cluster.SetFault(func(r clienttest.Request) clienttest.Action {
			if n.Add(1) >= 10 {
				return clienttest.Action{Skip: true, Status: wire.StatusCorruption}
			}
			return clienttest.Action{}
		})
		failures := 0
		for _, err := range tab.ScanAll(t.Context(), o) {
			if err != nil {
				failures++
				if !errors.Is(err, client.ErrInternal) {
					t.Errorf("%+v: %v", o, err)
				}
			}
		}
		if failures != 1 {
			t.Errorf("%+v: %d errors", o, failures)
		}
		cluster.SetFault(nil)
	}
}

func TestScanEndsWithItsContext(t *testing.T) {
	_, c := start(t, clienttest.Options{}, client.Options{})
	tab := table(t, c)
	spread(t, tab, 1000)
	for _, o := range []client.ScanOptions{{BatchRows: 10}, {BatchRows: 10, Parallel: 4}} {
		ctx, cancel := context.WithCancel(t.Context())
		n := 0
		var failed error
		for _, err := range tab.ScanAll(ctx, o) {
			if err != nil {
				failed = err
				break
			}
			if n++; n == 25 {
				cancel()
			}
		}
		cancel()
		if !errors.Is(failed, context.Canceled) {
			t.Errorf("%+v: %v after %d rows", o, failed, n)
		}
	}
}

// A server whose time limit ends each request: what it returned counts, and a scan that gets nowhere ends.
func TestScanAndTheServersTimeLimit(t *testing.T) {
	cluster, c := start(t, clienttest.Options{}, client.Options{Timeout: time.Minute})
	tab := table(t, c)
	spread(t, tab, 100)
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Meta {
			return clienttest.Action{}
		}
		return clienttest.Action{Skip: true, Status: wire.StatusIncomplete}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := drain(t, tab.ScanAll(ctx, client.ScanOptions{}))
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

func TestScanHashKeys(t *testing.T) {
	tab := open(t)
	want := spread(t, tab, 200)
	maps.DeleteFunc(want, func(key, _ string) bool { return key < "h003/" || key > "h011/z" })
	must(t, tab.BatchSet(t.Context(), []client.Row{{HashKey: b("h01")}, {HashKey: b("h0050")}}))
	for _, parallel := range []int{1, 4} {
		got, err := drain(t, tab.ScanHashKeys(t.Context(), b("h003"), b("h011"), client.ScanOptions{Parallel: parallel, BatchRows: 7}))
		must(t, err)
		same(t, "h003 to h011", got, want)
	}
	for _, bounds := range [][][]byte{bs("", ""), bs("a", "bb"), bs("b", "a")} {
		if _, err := drain(t, tab.ScanHashKeys(t.Context(), bounds[0], bounds[1], client.ScanOptions{})); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%q: %v", bounds, err)
		}
	}
}

func TestScanKeysBelongToTheCaller(t *testing.T) {
	tab, n := open(t), 0
	fill(t, tab, "h", 50)
	for row, err := range tab.Scan(t.Context(), b("h"), client.SortKeyRange{}, client.ScanOptions{BatchRows: 7}) {
		must(t, err)
		row.SortKey[0] = 0xff
		n++
	}
	if n != 50 {
		t.Errorf("%d rows", n)
	}
}
