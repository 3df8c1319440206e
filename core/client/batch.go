package client

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Limits of one request within a batch.
const (
	batchItems = 256
	batchBytes = 256 << 10
)

// BatchGet reads rows with any hash keys, using up to [Options.BatchParallel] concurrent requests.
// It returns the values in the order of ks: nil for a missing row, and a non-nil slice for an empty
// value.
//
// BatchGet is not atomic: each row is read at some time during the call. If some reads fail, the
// error is a [*BatchError], and the other values are still valid. In a batch of up to 256 keys with
// 256 KiB, the rows of one hash key are read in order.
func (t *Table) BatchGet(ctx context.Context, ks []Key) ([][]byte, error) {
	return t.batchGet(ctx, ks, fromLeader)
}

func (t *Table) batchGet(ctx context.Context, ks []Key, from source) (_ [][]byte, err error) {
	ctx, end := t.begin(ctx, "batch_get")
	defer end.with(&err)
	ctx, cancel := context.WithDeadline(ctx, t.client.deadline(ctx))
	defer cancel()
	b := &batchGet{table: t, from: from, keys: ks, values: make([][]byte, len(ks)), errs: make([]error, len(ks))}
	todo := make([]int, 0, len(ks))
	for i, k := range ks {
		if err := keys.CheckHashKey(k.HashKey); err != nil {
			b.errs[i] = invalid("batch_get", t.name, "%w", err)
			continue
		}
		todo = append(todo, i)
	}
	for len(todo) > 0 {
		todo = b.round(ctx, todo)
	}
	return b.values, batchError(b.errs)
}

// batchGet is the state of one BatchGet. Concurrent requests write disjoint elements of values and
// errs.
type batchGet struct {
	table  *Table
	from   source
	keys   []Key
	values [][]byte
	errs   []error
}

// round requests the items in todo once, using the current route. It returns the items to request
// again, because the partition count changed or a server limit truncated a response. The first is
// rare and the second always makes progress, so the rounds terminate.
func (b *batchGet) round(ctx context.Context, todo []int) (again []int) {
	groups := b.group(b.table.router.current.Load(), todo)
	left := make([][]int, len(groups))
	var requests errgroup.Group
	requests.SetLimit(b.table.client.opts.BatchParallel)
	for i, g := range groups {
		requests.Go(func() error { left[i] = b.get(ctx, g); return nil })
	}
	_ = requests.Wait() // errors are kept per item
	for _, items := range left {
		again = append(again, items...)
	}
	return again
}

// group is the items of one request, as indexes into the batch. All belong to one partition.
type group struct {
	at    fixed
	items []int
	bytes int
}

// group divides the items into requests by partition, preserving their order.
func (b *batchGet) group(r *route, todo []int) []*group {
	var all []*group
	open := make([]*group, r.count())
	for _, i := range todo {
		k := b.keys[i]
		p := r.of(keys.Hash(keys.RouteKey(k.HashKey, k.SortKey)))
		g := open[p]
		if g == nil || len(g.items) == batchItems || g.bytes > batchBytes {
			g = &group{at: fixed{site: r.site, table: r.table, index: p, count: r.count()}}
			open[p] = g
			all = append(all, g)
		}
		g.items = append(g.items, i)
		g.bytes += len(k.HashKey) + len(k.SortKey)
	}
	return all
}

// get sends the request for g, and returns the items to request again.
func (b *batchGet) get(ctx context.Context, g *group) (again []int) {
	args := &wire.BatchGetRequest{Keys: make([]wire.FullKey, len(g.items))}
	for at, i := range g.items {
		args.Keys[at] = wire.FullKey(b.keys[i])
	}
	first := b.keys[g.items[0]]
	var resp wire.BatchGetResponse
	q := keyed("batch_get", wire.RPCBatchGet, read, first.HashKey, first.SortKey, args, &resp)
	q.fixed, q.from = &g.at, b.from
	err := b.table.do(ctx, q)
	if errors.Is(err, errRerouted) {
		return g.items
	}
	if err == nil {
		again, err = b.take(q, g, &resp)
	}
	if err != nil {
		for _, i := range g.items {
			b.errs[i] = err
		}
	}
	return again
}

var errForeignRow = errors.New("the response has a row that was not requested, or rows in the wrong order")

// take stores the rows of a response, and returns the items that a truncated response did not reach.
func (b *batchGet) take(q *request, g *group, resp *wire.BatchGetResponse) (rest []int, err error) {
	incomplete := resp.Error == wire.StatusIncomplete && len(resp.Data) > 0
	if !incomplete {
		if err := b.table.status(q, resp.Error); err != nil {
			return nil, err
		}
	}
	behind, ok := b.match(g.items, resp.Data)
	if !ok {
		return nil, b.table.failed(q, &failure{code: CodeGarbled, cause: errForeignRow}, decide(CodeGarbled, read, 1, true), errNoMore)
	}
	if incomplete {
		return g.items[behind:], nil
	}
	return nil, nil
}

// match stores the rows of a response, which are in request order and omit missing rows. It returns
// the index in items after the last row, and whether every row matched an item.
func (b *batchGet) match(items []int, data []wire.FullData) (behind int, ok bool) {
	next := 0
	for at, i := range items {
		if next < len(data) && sameKey(b.keys[i], Key{HashKey: data[next].HashKey, SortKey: data[next].SortKey}) {
			b.values[i] = own(data[next].Value)
			next++
			behind = at + 1
		}
	}
	return behind, next == len(data)
}

// BatchSet writes rows with any hash keys, using up to [Options.BatchParallel] concurrent requests.
// Adjacent rows with the same hash key and expiry share requests. If a key appears more than once,
// which value wins is undefined.
//
// Each row gets its [Row.Expires], as by [WithExpiry], so the rows of a scan with
// [ScanOptions.WithTTL] keep theirs. An expiry in opts, or [ClearTTL], replaces those of all rows.
//
// BatchSet is not atomic. If some writes fail, the error is a [*BatchError].
func (t *Table) BatchSet(ctx context.Context, rows []Row, opts ...WriteOption) (err error) {
	ctx, end := t.begin(ctx, "batch_set")
	defer end.with(&err)
	runs := runsOf(len(rows), func(i int) Row { return rows[i] })
	return t.batchWrite(ctx, len(rows), runs, func(ctx context.Context, from, to int) error {
		opts := opts
		if expires := rows[from].Expires; !expires.IsZero() {
			opts = append([]WriteOption{WithExpiry(expires)}, opts...)
		}
		if to-from == 1 {
			return t.Set(ctx, rows[from].HashKey, rows[from].SortKey, rows[from].Value, opts...)
		}
		kvs := make([]KeyValue, 0, to-from)
		for _, row := range rows[from:to] {
			kvs = append(kvs, KeyValue{SortKey: row.SortKey, Value: row.Value})
		}
		return t.MultiSet(ctx, rows[from].HashKey, kvs, opts...)
	})
}

// BatchDelete deletes rows with any hash keys, using up to [Options.BatchParallel] concurrent
// requests, and ignores rows that do not exist.
//
// BatchDelete is not atomic. If some deletes fail, the error is a [*BatchError].
func (t *Table) BatchDelete(ctx context.Context, ks []Key) (err error) {
	ctx, end := t.begin(ctx, "batch_delete")
	defer end.with(&err)
	runs := runsOf(len(ks), func(i int) Row { return Row{HashKey: ks[i].HashKey, SortKey: ks[i].SortKey} })
	return t.batchWrite(ctx, len(ks), runs, func(ctx context.Context, from, to int) error {
		if to-from == 1 {
			return t.Delete(ctx, ks[from].HashKey, ks[from].SortKey)
		}
		sortKeys := make([][]byte, 0, to-from)
		for _, k := range ks[from:to] {
			sortKeys = append(sortKeys, k.SortKey)
		}
		return t.MultiDelete(ctx, ks[from].HashKey, sortKeys)
	})
}

// run is a range [from, to) of items that share a request.
type run struct{ from, to int }

// runsOf splits n items into runs that have one hash key and expiry, and fit in one request. Each
// item with an empty hash key is its own run, because such items belong to different partitions.
func runsOf(n int, item func(i int) Row) []run {
	var runs []run
	var first Row // of the last run
	size := 0
	for i := range n {
		row := item(i)
		bytes := len(row.HashKey) + len(row.SortKey) + len(row.Value) // a node counts the hash key for each row
		alike := len(row.HashKey) > 0 && string(row.HashKey) == string(first.HashKey) && row.Expires.Equal(first.Expires)
		last := len(runs) - 1
		if alike && i-runs[last].from < batchItems && size+bytes <= batchBytes {
			runs[last].to = i + 1
			size += bytes
			continue
		}
		runs = append(runs, run{from: i, to: i + 1})
		first, size = row, bytes
	}
	return runs
}

// batchWrite calls write for each run, at most Options.BatchParallel at a time.
func (t *Table) batchWrite(ctx context.Context, items int, runs []run, write func(ctx context.Context, from, to int) error) error {
	ctx, cancel := context.WithDeadline(ctx, t.client.deadline(ctx))
	defer cancel()
	errs := make([]error, items)
	var requests errgroup.Group
	requests.SetLimit(t.client.opts.BatchParallel)
	for _, r := range runs {
		requests.Go(func() error {
			if err := write(ctx, r.from, r.to); err != nil {
				for i := r.from; i < r.to; i++ {
					errs[i] = err
				}
			}
			return nil
		})
	}
	_ = requests.Wait() // errors are kept per item
	return batchError(errs)
}
