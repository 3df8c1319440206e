package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start returns a cluster with the table "t" of eight partitions, and a client of it.
func start(t testing.TB, shape clienttest.Options, opts client.Options) (*clienttest.Cluster, *client.Client) {
	t.Helper()
	cluster, err := clienttest.Start(shape)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	if err := cluster.CreateTable("t", 8); err != nil {
		t.Fatal(err)
	}
	opts.Metas = cluster.Metas()
	c, err := client.Open(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return cluster, c
}

// open is start for tests of operations that nothing disturbs. Where PEGASUS_METAS names the meta servers of a real cluster
// ("host:port,host:port") they run there, in a table of their own.
func open(t testing.TB) *client.Table {
	t.Helper()
	metas := realMetas()
	if len(metas) == 0 {
		_, c := start(t, clienttest.Options{}, client.Options{})
		return table(t, c)
	}
	c, err := client.Open(t.Context(), client.Options{Metas: metas, Timeout: 30 * time.Second})
	must(t, err)
	name := "sdk." + t.Name()
	tab, err := c.CreateTable(t.Context(), name, client.TableSpec{Partitions: 8, Replicas: min(3, nodes(c))})
	must(t, err)
	t.Cleanup(func() {
		must(t, errors.Join(c.DropTable(context.Background(), name, client.DropOptions{KeepData: time.Second}), c.Close()))
	})
	return tab
}

func realMetas() []string {
	return strings.FieldsFunc(os.Getenv("PEGASUS_METAS"), func(r rune) bool { return r == ',' })
}

func table(t testing.TB, c *client.Client) *client.Table {
	t.Helper()
	tab, err := c.Table(context.Background(), "t")
	if err != nil {
		t.Fatal(err)
	}
	return tab
}

var must = testenv.Must

func b(s string) []byte { return []byte(s) }

func bs(all ...string) (list [][]byte) {
	for _, s := range all {
		list = append(list, []byte(s))
	}
	return list
}

// show prints rows as "s1=v1 s2=v2".
func show(rows []client.KeyValue) string {
	var all []string
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s=%s", r.SortKey, r.Value))
	}
	return strings.Join(all, " ")
}

func fill(t testing.TB, tab *client.Table, hashKey string, n int) {
	t.Helper()
	var rows []client.KeyValue
	for i := range n {
		rows = append(rows, client.KeyValue{SortKey: fmt.Appendf(nil, "s%04d", i), Value: fmt.Appendf(nil, "v%d", i)})
	}
	for chunk := range slices.Chunk(rows, 1000) {
		must(t, tab.MultiSet(t.Context(), b(hashKey), chunk))
	}
}

func TestOneRow(t *testing.T) {
	tab, ctx := open(t), t.Context()
	for _, hashKey := range []string{"h", ""} {
		if _, err := tab.Get(ctx, b(hashKey), b("s")); err != client.ErrNotFound { //nolint:errorlint // it is promised bare
			t.Errorf("get of nothing: %v", err)
		}
		must(t, tab.Set(ctx, b(hashKey), b("s"), b("v")))
		if v, err := tab.Get(ctx, b(hashKey), b("s")); err != nil || string(v) != "v" {
			t.Errorf("get: %q, %v", v, err)
		}
		must(t, tab.Delete(ctx, b(hashKey), b("s")))
		if ok, err := tab.Exists(ctx, b(hashKey), b("s")); ok || err != nil {
			t.Errorf("exists after delete: %v, %v", ok, err)
		}
		must(t, tab.Delete(ctx, b(hashKey), b("s")))
	}
}

func TestEmptyValueIsNotNil(t *testing.T) {
	tab, ctx := open(t), t.Context()
	must(t, tab.Set(ctx, b("h"), nil, nil))
	if v, err := tab.Get(ctx, b("h"), nil); v == nil || len(v) != 0 || err != nil {
		t.Errorf("%v, %v", v, err)
	}
}

func TestTTL(t *testing.T) {
	tab, ctx := open(t), t.Context()
	must(t, tab.Set(ctx, b("h"), b("never"), b("v")))
	began := time.Now()
	must(t, tab.Set(ctx, b("h"), b("soon"), b("v"), client.WithTTL(time.Minute+500*time.Millisecond)))
	must(t, tab.MultiSet(ctx, b("h"), []client.KeyValue{{SortKey: b("late"), Value: b("v")}}, client.WithTTL(time.Hour)))
	if d, err := tab.TTL(ctx, b("h"), b("never")); d != client.NoTTL || err != nil {
		t.Errorf("never: %v, %v", d, err)
	}
	if d, err := tab.TTL(ctx, b("h"), b("soon")); d+time.Since(began) < time.Minute || d > time.Minute+time.Second || err != nil {
		t.Errorf("60.5 s is rounded up to 61 s: %v, %v", d, err)
	}
	if d, err := tab.TTL(ctx, b("h"), b("late")); d < 59*time.Minute || d > time.Hour || err != nil {
		t.Errorf("an hour: %v, %v", d, err)
	}
	if _, err := tab.TTL(ctx, b("h"), b("nothing")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("nothing: %v", err)
	}
	for _, d := range []time.Duration{-time.Second, 100 * 365 * 24 * time.Hour} {
		if err := tab.Set(ctx, b("h"), b("s"), b("v"), client.WithTTL(d)); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("TTL of %v: %v", d, err)
		}
	}
}

func TestMultiGetAndSet(t *testing.T) {
	tab, ctx := open(t), t.Context()
	fill(t, tab, "h", 6)
	rows, all, err := tab.MultiGet(ctx, b("h"), bs("s0003", "nothing", "s0001"), client.ReadOptions{})
	if show(rows) != "s0003=v3 s0001=v1" || !all || err != nil {
		t.Errorf("%s, %v, %v", show(rows), all, err)
	}
	must(t, tab.MultiDelete(ctx, b("h"), bs("s0001", "s0002", "nothing")))
	rows, all, err = tab.MultiGetRange(ctx, b("h"), client.SortKeyRange{}, client.ReadOptions{NoValues: true})
	if show(rows) != "s0000= s0003= s0004= s0005=" || !all || err != nil {
		t.Errorf("%s, %v, %v", show(rows), all, err)
	}
	if n, err := tab.SortKeyCount(ctx, b("h")); n != 4 || err != nil {
		t.Errorf("count: %d, %v", n, err)
	}
}

func TestMultiGetRange(t *testing.T) {
	tab := open(t)
	fill(t, tab, "h", 6)
	fill(t, tab, "hh", 6)
	for _, c := range []struct {
		name string
		r    client.SortKeyRange
		o    client.ReadOptions
		want string
		all  bool
	}{
		{"half open", client.SortKeyRange{Start: b("s0001"), Stop: b("s0003")}, client.ReadOptions{}, "s0001=v1 s0002=v2", true},
		{"both ends the other way", client.SortKeyRange{Start: b("s0001"), Stop: b("s0003"), StartExclusive: true, StopInclusive: true},
			client.ReadOptions{}, "s0002=v2 s0003=v3", true},
		{"first two", client.SortKeyRange{}, client.ReadOptions{MaxRows: 2}, "s0000=v0 s0001=v1", false},
		{"last two", client.SortKeyRange{}, client.ReadOptions{MaxRows: 2, Reverse: true}, "s0004=v4 s0005=v5", false},
		{"a few bytes", client.SortKeyRange{}, client.ReadOptions{MaxBytes: 8}, "s0000=v0 s0001=v1", false},
		{"suffix", client.SortKeyRange{Filter: client.Filter{Kind: client.Suffix, Pattern: b("4")}}, client.ReadOptions{}, "s0004=v4", true},
		{"prefix", client.SortKeyRange{Filter: client.Filter{Kind: client.Prefix, Pattern: b("x")}}, client.ReadOptions{}, "", true},
		{"contains", client.SortKeyRange{Start: b("s0002"), Filter: client.Filter{Kind: client.Contains, Pattern: b("00")}},
			client.ReadOptions{MaxRows: 10}, "s0002=v2 s0003=v3 s0004=v4 s0005=v5", true},
	} {
		rows, all, err := tab.MultiGetRange(t.Context(), b("h"), c.r, c.o)
		if show(rows) != c.want || all != c.all || err != nil {
			t.Errorf("%s: %q, %v, %v; want %q, %v", c.name, show(rows), all, err, c.want, c.all)
		}
	}
}

func TestIncr(t *testing.T) {
	tab, ctx := open(t), t.Context()
	for _, step := range []struct{ delta, want int64 }{{5, 5}, {-7, -2}, {0, -2}} {
		if n, err := tab.Incr(ctx, b("h"), b("c"), step.delta); n != step.want || err != nil {
			t.Errorf("%+d: %d, %v; want %d", step.delta, n, err, step.want)
		}
	}
	expires := func(want bool) {
		t.Helper()
		d, err := tab.TTL(ctx, b("h"), b("c"))
		must(t, err)
		if (d != client.NoTTL) != want {
			t.Errorf("TTL %v, want one: %v", d, want)
		}
	}
	incr := func(opts ...client.WriteOption) {
		t.Helper()
		_, err := tab.Incr(ctx, b("h"), b("c"), 1, opts...)
		must(t, err)
	}
	incr(client.WithTTL(time.Hour))
	expires(true)
	incr()
	expires(true)
	incr(client.ClearTTL())
	expires(false)
	must(t, tab.Set(ctx, b("h"), b("text"), b("abc")))
	if _, err := tab.Incr(ctx, b("h"), b("text"), 1); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a value that is no number: %v", err)
	}
}

func TestCheckAndSet(t *testing.T) {
	tab, ctx := open(t), t.Context()
	check := client.Check{SortKey: b("s"), Type: client.CheckAbsent, ReturnValue: true}
	got, err := tab.CheckAndSet(ctx, b("h"), check, b("s"), b("first"))
	if err != nil || got.Exists {
		t.Errorf("first: %+v, %v", got, err)
	}
	got, err = tab.CheckAndSet(ctx, b("h"), check, b("s"), b("second"))
	if !errors.Is(err, client.ErrConditionFailed) || !got.Exists || string(got.Value) != "first" {
		t.Errorf("second: %+v, %v", got, err)
	}
	check = client.Check{SortKey: b("s"), Type: client.CheckBytesEqual, Operand: b("first")}
	got, err = tab.CheckAndSet(ctx, b("h"), check, b("other"), b("third"))
	if err != nil || got.Exists {
		t.Errorf("third: %+v, %v; the value was not asked for", got, err)
	}
	rows, _, err := tab.MultiGetRange(ctx, b("h"), client.SortKeyRange{}, client.ReadOptions{})
	if show(rows) != "other=third s=first" || err != nil {
		t.Errorf("%s, %v", show(rows), err)
	}
}

func TestEveryCheckType(t *testing.T) {
	tab, ctx := open(t), t.Context()
	must(t, tab.Set(ctx, b("h"), b("word"), b("mmm")))
	must(t, tab.Set(ctx, b("h"), b("ten"), b("10")))
	must(t, tab.Set(ctx, b("h"), b("empty"), nil))
	for _, c := range []struct {
		check   client.CheckType
		row     string
		operand string
		holds   bool
	}{
		{client.CheckAlways, "none", "", true},
		{client.CheckAbsent, "none", "", true}, {client.CheckAbsent, "empty", "", false},
		{client.CheckAbsentOrEmpty, "none", "", true}, {client.CheckAbsentOrEmpty, "empty", "", true}, {client.CheckAbsentOrEmpty, "ten", "", false},
		{client.CheckPresent, "empty", "", true}, {client.CheckPresent, "none", "", false},
		{client.CheckNotEmpty, "ten", "", true}, {client.CheckNotEmpty, "empty", "", false},
		{client.CheckContains, "ten", "0", true}, {client.CheckContains, "ten", "2", false},
		{client.CheckPrefix, "ten", "1", true}, {client.CheckPrefix, "ten", "0", false},
		{client.CheckSuffix, "ten", "0", true}, {client.CheckSuffix, "ten", "1", false},
		{client.CheckBytesLess, "word", "n", true}, {client.CheckBytesLess, "word", "mmm", false},
		{client.CheckBytesLessOrEqual, "word", "mmm", true}, {client.CheckBytesLessOrEqual, "word", "mm", false},
		{client.CheckBytesEqual, "word", "mmm", true}, {client.CheckBytesEqual, "word", "mm", false},
		{client.CheckBytesGreaterOrEqual, "word", "mmm", true}, {client.CheckBytesGreaterOrEqual, "word", "n", false},
		{client.CheckBytesGreater, "word", "mm", true}, {client.CheckBytesGreater, "word", "mmm", false},
		{client.CheckIntLess, "ten", "11", true}, {client.CheckIntLess, "ten", "9", false},
		{client.CheckIntLessOrEqual, "ten", "10", true}, {client.CheckIntLessOrEqual, "ten", "9", false},
		{client.CheckIntEqual, "ten", "10", true}, {client.CheckIntEqual, "ten", "9", false},
		{client.CheckIntGreaterOrEqual, "ten", "10", true}, {client.CheckIntGreaterOrEqual, "ten", "11", false},
		{client.CheckIntGreater, "ten", "9", true}, {client.CheckIntGreater, "ten", "10", false},
	} {
		_, err := tab.CheckAndSet(ctx, b("h"), client.Check{SortKey: b(c.row), Type: c.check, Operand: b(c.operand)}, b("result"), b("x"))
		if (err == nil) != c.holds || err != nil && !errors.Is(err, client.ErrConditionFailed) {
			t.Errorf("check %d of %q against %q: %v, want it to hold: %v", c.check, c.row, c.operand, err, c.holds)
		}
	}
	_, err := tab.CheckAndSet(ctx, b("h"), client.Check{SortKey: b("word"), Type: client.CheckIntLess, Operand: b("1")}, b("r"), b("x"))
	if !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a word compared with a number: %v", err)
	}
}

func TestCheckAndMutate(t *testing.T) {
	tab, ctx := open(t), t.Context()
	fill(t, tab, "h", 3)
	mutations := []client.Mutation{
		client.PutRow(b("s0001"), b("new")), client.DeleteRow(b("s0000")), client.PutRow(b("ttl"), b("x"), client.WithTTL(time.Hour)),
	}
	check := client.Check{SortKey: b("s0002"), Type: client.CheckBytesEqual, Operand: b("other")}
	if _, err := tab.CheckAndMutate(ctx, b("h"), check, mutations); !errors.Is(err, client.ErrConditionFailed) {
		t.Errorf("%v", err)
	}
	check.Operand, check.ReturnValue = b("v2"), true
	got, err := tab.CheckAndMutate(ctx, b("h"), check, mutations)
	if err != nil || !got.Exists || string(got.Value) != "v2" {
		t.Errorf("%+v, %v", got, err)
	}
	rows, _, err := tab.MultiGetRange(ctx, b("h"), client.SortKeyRange{}, client.ReadOptions{})
	if show(rows) != "s0001=new s0002=v2 ttl=x" || err != nil {
		t.Errorf("%s, %v", show(rows), err)
	}
	if d, err := tab.TTL(ctx, b("h"), b("ttl")); d == client.NoTTL || err != nil {
		t.Errorf("%v, %v", d, err)
	}
	if _, err := tab.CheckAndMutate(ctx, b("h"), check, []client.Mutation{client.PutRow(b("s"), nil, client.WithTTL(-1))}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("negative TTL: %v", err)
	}
}

func TestBatches(t *testing.T) {
	tab, ctx := open(t), t.Context()
	var rows []client.Row
	var ks []client.Key
	for i := range 1500 {
		row := client.Row{HashKey: fmt.Appendf(nil, "h%d", i/3), SortKey: fmt.Appendf(nil, "s%d", i%3), Value: fmt.Appendf(nil, "v%d", i)}
		if i%500 == 7 {
			row.HashKey = nil
		}
		rows = append(rows, row)
		ks = append(ks, client.Key{HashKey: row.HashKey, SortKey: row.SortKey})
	}
	must(t, tab.BatchSet(ctx, rows))
	ks = append(ks, client.Key{HashKey: b("none")}, ks[5], ks[5])
	values, err := tab.BatchGet(ctx, ks)
	must(t, err)
	for i, row := range rows {
		if i%500 != 7 && !bytes.Equal(values[i], row.Value) {
			t.Fatalf("row %d: %q, want %q", i, values[i], row.Value)
		}
	}
	if values[1500] != nil || string(values[1501]) != "v5" || string(values[1502]) != "v5" {
		t.Errorf("a missing row and one asked for twice: %q", values[1500:])
	}
	must(t, tab.BatchDelete(ctx, ks[:1499]))
	values, err = tab.BatchGet(ctx, ks[1490:1500])
	must(t, err)
	for i, v := range values {
		if (v != nil) != (i == 9) {
			t.Errorf("after the deletes, row %d: %q", 1490+i, v)
		}
	}
	if _, err := tab.BatchGet(ctx, nil); err != nil {
		t.Errorf("an empty batch: %v", err)
	}
}

// One request brings less than all, at whatever row the server's limit ends it.
func TestBatchGetOfManyBytes(t *testing.T) {
	tab, ctx := open(t), t.Context()
	var ks []client.Key
	var rows []client.Row
	for i := range 100 {
		k := client.Key{HashKey: b("h"), SortKey: fmt.Appendf(nil, "s%d", i)}
		ks = append(ks, k, client.Key{HashKey: b("h"), SortKey: fmt.Appendf(nil, "none%d", i)})
		rows = append(rows, client.Row{HashKey: k.HashKey, SortKey: k.SortKey, Value: bytes.Repeat([]byte{byte(i)}, 100_000)})
	}
	must(t, tab.BatchSet(ctx, rows))
	values, err := tab.BatchGet(ctx, ks)
	must(t, err)
	for i, row := range rows {
		if !bytes.Equal(values[2*i], row.Value) || values[2*i+1] != nil {
			t.Fatalf("row %d: %d bytes; the missing one: %d bytes", i, len(values[2*i]), len(values[2*i+1]))
		}
	}
}

func TestBatchErrorsArePerItem(t *testing.T) {
	tab, ctx := open(t), t.Context()
	long := bytes.Repeat(b("x"), 65535)
	must(t, tab.Set(ctx, b("h"), b("s"), b("v")))
	values, err := tab.BatchGet(ctx, []client.Key{{HashKey: long}, {HashKey: b("h"), SortKey: b("s")}})
	var batch *client.BatchError
	if !errors.As(err, &batch) || !errors.Is(err, client.ErrInvalid) || batch.Items[0] == nil || batch.Items[1] != nil || string(values[1]) != "v" {
		t.Errorf("%q, %v", values, err)
	}
	err = tab.BatchSet(ctx, []client.Row{{HashKey: b("a"), Value: b("1")}, {HashKey: long}, {HashKey: b("b"), Value: make([]byte, 2<<20)}})
	if !errors.As(err, &batch) || batch.Items[0] != nil || !errors.Is(batch.Items[1], client.ErrInvalid) || !errors.Is(batch.Items[2], client.ErrTooLarge) {
		t.Errorf("%v", err)
	}
	if v, err := tab.Get(ctx, b("a"), nil); string(v) != "1" || err != nil {
		t.Errorf("the good item: %q, %v", v, err)
	}
}

func TestDeleteRange(t *testing.T) {
	tab, ctx := open(t), t.Context()
	fill(t, tab, "h", 1000)
	fill(t, tab, "i", 10)
	n, err := tab.DeleteRange(ctx, b("h"), client.SortKeyRange{Start: b("s0100"), Stop: b("s0750"), StartExclusive: true, StopInclusive: true})
	if n != 650 || err != nil {
		t.Errorf("%d, %v", n, err)
	}
	if n, err := tab.DeleteHashKey(ctx, b("h")); n != 350 || err != nil {
		t.Errorf("%d, %v", n, err)
	}
	if n, err := tab.SortKeyCount(ctx, b("i")); n != 10 || err != nil {
		t.Errorf("the other hash key: %d, %v", n, err)
	}
}

func TestRefusedArguments(t *testing.T) {
	tab, ctx := open(t), t.Context()
	long := bytes.Repeat(b("x"), 65535)
	_, _, multiGet := tab.MultiGet(ctx, b("h"), nil, client.ReadOptions{})
	_, _, multiGetEmpty := tab.MultiGet(ctx, nil, bs("s"), client.ReadOptions{})
	_, cas := tab.CheckAndSet(ctx, nil, client.Check{}, nil, nil)
	_, cam := tab.CheckAndMutate(ctx, b("h"), client.Check{}, nil)
	_, count := tab.SortKeyCount(ctx, nil)
	_, incr := tab.Incr(ctx, long, nil, 1)
	_, get := tab.Get(ctx, long, nil)
	_, ttl := tab.TTL(ctx, long, nil)
	_, deleted := tab.DeleteHashKey(ctx, nil)
	for name, err := range map[string]error{
		"multi_get without sort keys": multiGet, "multi_get without hash key": multiGetEmpty, "check_and_set without hash key": cas,
		"check_and_mutate of nothing": cam, "count without hash key": count, "incr of a long hash key": incr, "get of a long hash key": get,
		"ttl of a long hash key": ttl, "delete all without hash key": deleted, "set of a long hash key": tab.Set(ctx, long, nil, nil),
		"delete of a long hash key": tab.Delete(ctx, long, nil), "multi_set of nothing": tab.MultiSet(ctx, b("h"), nil),
		"multi_set of a long hash key": tab.MultiSet(ctx, long, []client.KeyValue{{}}), "multi_delete of nothing": tab.MultiDelete(ctx, b("h"), nil),
		"multi_delete without hash key": tab.MultiDelete(ctx, nil, bs("s")),
	} {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, err := range tab.Scan(ctx, b("h"), client.SortKeyRange{Filter: client.Filter{Kind: client.Prefix}},
		client.ScanOptions{SortKeys: client.Filter{Kind: client.Suffix}}) {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("two filters: %v", err)
		}
	}
}

func TestOpenRefusesBadOptions(t *testing.T) {
	for _, o := range []client.Options{
		{}, {Metas: []string{"nohost"}}, {Metas: []string{"h:1"}, Timeout: -1}, {Metas: []string{"h:1"}, BatchParallel: -1},
	} {
		if _, err := client.Open(t.Context(), o); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestReturnedBytesAreTheCallers(t *testing.T) {
	tab, ctx := open(t), t.Context()
	fill(t, tab, "h", 3)
	rows, _, err := tab.MultiGetRange(ctx, b("h"), client.SortKeyRange{}, client.ReadOptions{})
	must(t, err)
	_ = append(rows[0].SortKey, "overwritten"...)
	_ = append(rows[0].Value, "overwritten"...)
	if show(rows) != "s0000=v0 s0001=v1 s0002=v2" {
		t.Errorf("appending to one row changed another: %s", show(rows))
	}
}

func TestErrorText(t *testing.T) {
	err := &client.Error{
		Op: "incr", Table: "t", Partition: 3, Addr: "10.0.0.1:34801", Attempt: 2, Code: client.CodeLost,
		Hint: "the connection broke", Outcome: client.ErrUnavailable, Unknown: true, Cause: errors.New("EOF"),
	}
	want := `incr on table "t" partition 3 at 10.0.0.1:34801 (attempt 2): outcome unknown: unavailable: CONNECTION_LOST: EOF (the connection broke)`
	if err.Error() != want {
		t.Errorf("%s", err)
	}
	for _, is := range []error{client.ErrOutcomeUnknown, client.ErrUnavailable} {
		if !errors.Is(err, is) {
			t.Errorf("errors.Is(err, %v) is false", is)
		}
	}
}

func TestWithExpiry(t *testing.T) {
	tab := open(t)
	whole := time.Now().Add(time.Hour).Truncate(time.Second)
	for at, want := range map[time.Time]time.Time{whole: whole, whole.Add(1): whole.Add(time.Second), {}: {}} {
		must(t, tab.Set(t.Context(), b("h"), nil, b("v"), client.WithTTL(time.Minute), client.WithExpiry(at)))
		var got []time.Time
		for row, err := range tab.Scan(t.Context(), b("h"), client.SortKeyRange{}, client.ScanOptions{WithTTL: true}) {
			must(t, err)
			got = append(got, row.Expires)
		}
		if len(got) != 1 || !got[0].Equal(want) {
			t.Errorf("WithExpiry(%s): expires at %s, want %s", at, got, want)
		}
	}
	must(t, tab.Set(t.Context(), b("h"), nil, b("v"), client.WithExpiry(time.Now())))
	if _, err := tab.Get(t.Context(), b("h"), nil); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("get of a row whose expiry has passed: %v", err)
	}
	err := tab.Set(t.Context(), b("h"), nil, b("v"), client.WithExpiry(whole.AddDate(500, 0, 0)))
	if !errors.Is(err, client.ErrInvalid) {
		t.Errorf("set with an expiry in 500 years: %v", err)
	}
}
