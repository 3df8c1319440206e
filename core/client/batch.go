package client

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Bounds of one request that carries items of a batch.
const (
	batchItems = 256
	batchBytes = 256 << 10
)

// BatchGet reads rows anywhere in the table, several requests at once. It returns their values in the order of ks, nil for rows that do not
// exist (an empty value is not nil). Each row is as of some moment during the call, not all of the same one. When some can't be read the
// error is a *BatchError that says which; the values of the others are there.
func (t *Table) BatchGet(ctx context.Context, ks []Key) ([][]byte, error) {
	ctx, cancel := context.WithDeadline(ctx, t.client.deadline(ctx))
	defer cancel()
	b := &batchGet{table: t, keys: ks, values: make([][]byte, len(ks)), errs: make([]error, len(ks))}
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

// batchGet is one call of BatchGet. Requests under way write to different elements of values and errs.
type batchGet struct {
	table  *Table
	keys   []Key
	values [][]byte
	errs   []error
}

// round asks for the items of todo once, by the current route. It returns those that have to be asked for again, because the table has
// another number of partitions now, or because an answer broke off at a limit of the server after some rows. The former happens once in a
// long while, and the latter gets on each time: so this comes to an end.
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

// group is what one request asks for: items, by their place in the batch, of one partition.
type group struct {
	at    fixed
	items []int
	bytes int
}

// group deals items out to requests by partition, in order.
func (b *batchGet) group(r *route, todo []int) []*group {
	var all []*group
	open := make([]*group, r.count())
	for _, i := range todo {
		k := b.keys[i]
		p := r.of(keys.Hash(keys.RouteKey(k.HashKey, k.SortKey)))
		g := open[p]
		if g == nil || len(g.items) == batchItems || g.bytes > batchBytes {
			g = &group{at: fixed{table: r.table, index: p, count: r.count()}}
			open[p] = g
			all = append(all, g)
		}
		g.items = append(g.items, i)
		g.bytes += len(k.HashKey) + len(k.SortKey)
	}
	return all
}

// get carries one request out. It returns the items that have to be asked for again.
func (b *batchGet) get(ctx context.Context, g *group) (again []int) {
	args := &wire.BatchGetRequest{Keys: make([]wire.FullKey, len(g.items))}
	for at, i := range g.items {
		args.Keys[at] = wire.FullKey(b.keys[i])
	}
	first := b.keys[g.items[0]]
	var resp wire.BatchGetResponse
	q := keyed("batch_get", wire.RPCBatchGet, read, first.HashKey, first.SortKey, args, &resp)
	q.fixed = &g.at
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

// take stores the rows of an answer. It returns the items that the answer says nothing about.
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

// match stores the rows of an answer, which come in the order in which they were asked for, those that do not exist left out. It returns
// the place in items behind the last row.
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

// BatchSet writes rows anywhere in the table, several requests at once. It is not atomic: when some rows can't be written the error is a
// *BatchError that says which. Rows of one hash key that stand together in rows travel together. Which of two rows with the same key wins
// is not defined.
func (t *Table) BatchSet(ctx context.Context, rows []Row, opts ...WriteOption) error {
	runs := runsOf(len(rows), func(i int) ([]byte, int) { return rows[i].HashKey, len(rows[i].SortKey) + len(rows[i].Value) })
	return t.batchWrite(ctx, len(rows), runs, func(ctx context.Context, from, to int) error {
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

// BatchDelete removes rows anywhere in the table, several requests at once. It is not atomic: when some rows can't be removed the error is
// a *BatchError that says which. Rows that do not exist are no error.
func (t *Table) BatchDelete(ctx context.Context, ks []Key) error {
	runs := runsOf(len(ks), func(i int) ([]byte, int) { return ks[i].HashKey, len(ks[i].SortKey) })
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

// run is a range [from, to) of items that travel together.
type run struct{ from, to int }

// runsOf cuts n items into runs of one hash key each, within the bounds of one request. Items with an empty hash key travel alone: they
// belong to different partitions.
func runsOf(n int, item func(i int) (hashKey []byte, bytes int)) []run {
	var runs []run
	var hashKey []byte
	size := 0
	for i := range n {
		h, bytes := item(i)
		last := len(runs) - 1
		if last >= 0 && len(h) > 0 && string(h) == string(hashKey) && i-runs[last].from < batchItems && size+bytes <= batchBytes {
			runs[last].to = i + 1
			size += bytes
			continue
		}
		runs = append(runs, run{from: i, to: i + 1})
		hashKey, size = h, bytes
	}
	return runs
}

// batchWrite carries out one write per run, Options.BatchParallel of them at a time.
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
