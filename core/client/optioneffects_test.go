package client_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/counter"
	"github.com/pegasuskv/pegasus/core/client/geo"
)

// TestEveryOptionHasAnEffect shows that options have an effect, and this file that it is the right one.

func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t)) })
}

// stored prints the rows of a hash key as "s0=v@1h0m0s s1=v", with their expiries from the start of the world.
func (w *world) stored(hashKey string) string {
	var all []string
	for row, err := range w.table.Scan(w.ctx, b(hashKey), client.SortKeyRange{}, client.ScanOptions{WithTTL: true}) {
		must(w.t, err)
		text := fmt.Sprintf("%s=%s", row.SortKey, row.Value)
		if !row.Expires.IsZero() {
			text += "@" + row.Expires.Sub(tomorrow.AddDate(0, 0, -1)).Round(time.Minute).String()
		}
		all = append(all, text)
	}
	return strings.Join(all, " ")
}

func TestBatchSetStoresExpiries(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		rows := []client.Row{
			{HashKey: b("k"), SortKey: b("a"), Expires: tomorrow},
			{HashKey: b("k"), SortKey: b("b"), Expires: tomorrow},
			{HashKey: b("k"), SortKey: b("c")},
			{HashKey: b("k"), SortKey: b("d"), Expires: tomorrow.Add(time.Hour)},
		}
		for want, opts := range map[string][]client.WriteOption{
			"a=@24h0m0s b=@24h0m0s c= d=@25h0m0s":     nil,
			"a=@1h0m0s b=@1h0m0s c=@1h0m0s d=@1h0m0s": {client.WithTTL(time.Hour)},
			"a= b= c= d=": {client.ClearTTL()},
		} {
			must(t, w.table.BatchSet(w.ctx, rows, opts...))
			if got := w.stored("k"); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestChanges(t *testing.T) {
	type changes = []client.Change
	const unchanged = "s0=010@1h0m0s s1=010"
	v, s1, missing := b("v"), b("s1"), b("a")
	named := client.Selection{SortKeys: bs("s0", "s1", "a")}
	for name, c := range map[string]struct {
		selection client.Selection
		changes   changes
		want      string // the rows, or a word of the refusal
	}{
		"a value":             {named, changes{{SortKey: s0, Value: v}}, "s0=v s1=010"},
		"a deletion":          {named, changes{{SortKey: s0}}, "s1=010"},
		"a past expiry":       {named, changes{{SortKey: s0, Expires: time.Unix(1, 0)}}, "s1=010"},
		"an expiry alone":     {named, changes{{SortKey: s1, Value: v}, {SortKey: s0, Expires: tomorrow}}, "set OnlyExpiry"},
		"only the expiry":     {named, changes{{SortKey: s0, Expires: tomorrow, OnlyExpiry: true}}, "s0=010@24h0m0s s1=010"},
		"with the read value": {named, changes{{SortKey: s0, Value: b("010"), OnlyExpiry: true}}, "s0=010 s1=010"},
		"with a placeholder":  {client.Selection{}, changes{{SortKey: s0, Value: b(""), OnlyExpiry: true}}, "s0=010 s1=010"},
		"with an empty value": {named, changes{{SortKey: s0, Value: b(""), OnlyExpiry: true}}, "omit one"},
		"with a new value":    {client.Selection{}, changes{{SortKey: s0, Value: v, OnlyExpiry: true}}, "omit one"},
		"after a value":       {named, changes{{SortKey: s0, Value: v}, {SortKey: s0, Expires: tomorrow, OnlyExpiry: true}}, "combine"},
		"before a value":      {named, changes{{SortKey: s0, Expires: tomorrow, OnlyExpiry: true}, {SortKey: s0, Value: v}}, "s0=v s1=010"},
		"after a deletion":    {named, changes{{SortKey: s0}, {SortKey: s0, Expires: tomorrow, OnlyExpiry: true}}, "s1=010"},
		"kept expiries": {named, changes{
			{SortKey: s0, Value: v, Expires: tomorrow, KeepExpiry: true},
			{SortKey: s1, Value: v, Expires: tomorrow, KeepExpiry: true},
			{SortKey: missing, Value: v, Expires: tomorrow, KeepExpiry: true},
		}, "a=v@24h0m0s s0=v@1h0m0s s1=v"},
		"kept among all rows": {client.Selection{First: 9, NoValues: true}, changes{
			{SortKey: s0, Value: v, KeepExpiry: true},
			{SortKey: missing, Value: v, KeepExpiry: true},
		}, "a=v s0=v@1h0m0s s1=010"},
		"kept but not read":    {client.Selection{First: 1}, changes{{SortKey: s1, Value: v, KeepExpiry: true}}, "Selection.SortKeys"},
		"kept without a value": {named, changes{{SortKey: s0, KeepExpiry: true}}, "needs a Value"},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			must(t, w.table.MultiDelete(w.ctx, h0, bs("s2", "s3")))
			err := w.table.UpdateRows(w.ctx, h0, c.selection, func(client.Selected) (changes, error) { return c.changes, nil })
			got := w.stored("h0")
			refused := errors.Is(err, client.ErrInvalid) && strings.Contains(err.Error(), c.want) && got == unchanged
			if !refused && (err != nil || got != c.want) {
				t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
			}
		})
	}
}

func TestReadRangeLimitsTheResult(t *testing.T) {
	tab := open(t)
	fill(t, tab, "h", 3500) // more than one response has
	for _, c := range []struct {
		opts client.ReadOptions
		want string // the number of rows, and the last
	}{
		{client.ReadOptions{}, "3500 s3499"},
		{client.ReadOptions{MaxRows: -1, MaxBytes: -1}, "3500 s3499"},
		{client.ReadOptions{MaxRows: 5}, "5 s0004"},
		{client.ReadOptions{MaxRows: 5, Reverse: true}, "5 s3495"},
		{client.ReadOptions{MaxRows: 3001}, "3001 s3000"},
		{client.ReadOptions{MaxBytes: 14}, "2 s0001"},
		{client.ReadOptions{MaxBytes: 15}, "3 s0002"},
		{client.ReadOptions{MaxBytes: 5 * 600, NoValues: true}, "600 s0599"},
	} {
		rows := tab.ReadRange(t.Context(), b("h"), client.SortKeyRange{}, c.opts)
		for range 2 { // each loop starts over
			var n int
			var last []byte
			for row, err := range rows {
				must(t, err)
				n++
				last = row.SortKey
			}
			if got := fmt.Sprintf("%d %s", n, last); got != c.want {
				t.Errorf("%+v: got %s, want %s", c.opts, got, c.want)
			}
		}
	}
}

func TestMultiGetInReverse(t *testing.T) {
	tab := open(t)
	fill(t, tab, "h", 3)
	sortKeys := bs("s0001", "s0002", "s0000")
	for limit, want := range map[int]string{0: "s0001=v1 s0002=v2 s0000=v0", 2: "s0002=v2 s0000=v0"} {
		rows, complete, err := tab.MultiGet(t.Context(), b("h"), sortKeys, client.ReadOptions{MaxRows: limit, Reverse: true})
		if show(rows) != want || complete != (limit == 0) || err != nil {
			t.Errorf("limit %d: %s, complete %t, %v; want %s", limit, show(rows), complete, err, want)
		}
	}
}

func TestTheLastExpiryApplies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		hour := client.WithTTL(time.Hour)
		must(t, w.table.Set(w.ctx, b("k"), b("a"), b("1"), hour, client.ClearTTL()))
		must(t, w.table.Set(w.ctx, b("k"), b("b"), b("1"), client.ClearTTL(), hour))
		_, err := w.table.Incr(w.ctx, b("k"), b("c"), 1, client.ClearTTL(), hour)
		must(t, err)
		if got, want := w.stored("k"), "a=1 b=1@1h0m0s c=1"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestRedundantOptionsAreAccepted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.table.Set(w.ctx, b("k"), b("a"), b("-10"), client.OnlyDecimal(), client.ClearTTL()))
		for _, c := range []client.Check{
			{SortKey: b("b"), Type: client.CheckAbsent, Operand: b("unused")},
			{SortKey: b("b"), Operand: []byte{}},
		} {
			_, err := w.table.CheckAndSet(w.ctx, b("k"), c, b("b"), b("v"))
			must(t, err)
		}
		all := client.SortKeyRange{StopInclusive: true, Filter: client.Filter{Pattern: []byte{}}}
		if n, err := w.table.DeleteRange(w.ctx, b("k"), all); n != 2 || err != nil {
			t.Errorf("deleted %d rows, %v", n, err)
		}
	})
}

func TestRefusalsNameTheOptionAndSendNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		x, err := geo.New(w.open("places"), w.open("index"), geo.Options{})
		must(t, err)
		noKind := client.Filter{Pattern: s0}
		window := counter.New(w.table, h0).Window(0)
		firstError := func(r client.SortKeyRange, o client.ScanOptions) (err error) {
			for _, err = range w.table.Scan(w.ctx, h0, r, o) {
				break
			}
			return err
		}
		for _, c := range []struct {
			want string
			err  error
		}{
			{"OnlyDecimal", w.table.Set(w.ctx, h0, s0, b("+1"), client.OnlyDecimal(), client.ClearTTL())},
			{"OnlyDecimal", w.table.Set(w.ctx, h0, s0, nil, client.OnlyDecimal())},
			{"Operand", errorOf(w.table.CheckAndSet(w.ctx, h0, client.Check{Operand: s0}, s0, nil))},
			{"SortKeyRange.Filter", errorOf(w.table.DeleteRange(w.ctx, h0, client.SortKeyRange{Filter: noKind}))},
			{"ScanOptions.HashKeys", errorOf(w.table.Count(w.ctx, client.ScanOptions{HashKeys: noKind}))},
			{"ScanOptions.SortKeys", firstError(client.SortKeyRange{Filter: client.Filter{Kind: client.Prefix}}, client.ScanOptions{SortKeys: noKind})},
			{"Replicas", errorOf(w.client.CreateTable(w.ctx, "new", client.TableSpec{Partitions: 2, Replicas: -2}))},
			{"KeepData", w.client.DropTable(w.ctx, "t", client.DropOptions{KeepData: -time.Hour})},
			{"TTL", errorOf(x.Set(w.ctx, client.Key{HashKey: h0}, b("||||30|40"), geo.SetOptions{TTL: -time.Hour}))},
			{"TTL", errorOf(x.Set(w.ctx, client.Key{HashKey: h0}, b("||||30|40"), geo.SetOptions{TTL: 40*365*24*time.Hour + 1}))},
			{"Window", window.Add(w.ctx, 1)},
			{"Window", window.Reset(w.ctx)},
			{"Window", errorOf(window.Value(w.ctx))},
		} {
			if !errors.Is(c.err, client.ErrInvalid) || !strings.Contains(c.err.Error(), c.want) {
				t.Errorf("got %v, want a refusal of %s", c.err, c.want)
			}
		}
		if len(w.requests) > 0 {
			t.Errorf("nodes received %d requests", len(w.requests))
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

func TestACounterThatEndedIn1970IsNotThePermanentOne(t *testing.T) {
	permanent := counter.New(open(t), b("k"))
	must(t, permanent.Add(t.Context(), 5))
	must(t, permanent.Until(time.Unix(0, 0)).Add(t.Context(), 1))
	if n, err := permanent.Value(t.Context()); n != 5 || err != nil {
		t.Errorf("got %d, %v; want 5", n, err)
	}
}
