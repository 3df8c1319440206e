package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// ScanOptions of Scan, ScanAll, ScanSplits and Count. The zero ScanOptions takes all rows with their values.
type ScanOptions struct {
	HashKeys Filter // ScanAll, ScanSplits and Count
	SortKeys Filter // in addition to the filter of a SortKeyRange
	// BatchRows is how many rows one request brings at most. Default 500, at most 1,000.
	BatchRows int
	NoValues  bool // keys alone; values come back empty
	WithTTL   bool // fill Row.Expires
	// Parallel is how many partitions ScanAll and Count read at once. Default 1. With more, rows of different partitions come mixed.
	Parallel int
}

const (
	defaultBatchRows = 500
	maxBatchRows     = 1000
	// maxScanRestarts bounds how often a scan begins a batch anew without getting on.
	maxScanRestarts = 100
)

// Scan yields the rows in a range of one hash key in the order of their sort keys, reading as it goes. An error ends it: it is yielded
// once, with a zero Row. Each request gets Options.Timeout when ctx has no deadline.
//
//	for row, err := range table.Scan(ctx, hashKey, client.SortKeyRange{}, client.ScanOptions{}) { ... }
func (t *Table) Scan(ctx context.Context, hashKey []byte, r SortKeyRange, opts ScanOptions) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		c, err := t.hashCursor(hashKey, r, opts)
		if err != nil {
			yield(Row{}, err)
			return
		}
		c.run(ctx, yield)
	}
}

// ScanAll yields the rows of the whole table, those of one partition in the order of their keys, the partitions in no order. It reads
// opts.Parallel partitions at once. An error ends it: it is yielded once, with a zero Row.
func (t *Table) ScanAll(ctx context.Context, opts ScanOptions) iter.Seq2[Row, error] {
	return t.scanTable(ctx, wholeTable(opts))
}

// ScanHashKeys is ScanAll for the hash keys from first to last, inclusive, that have the same length
// as those two. A partition stores such keys together, so unlike with a filter it reads no others.
func (t *Table) ScanHashKeys(ctx context.Context, first, last []byte, opts ScanOptions) iter.Seq2[Row, error] {
	const op = "scan_hash_keys"
	err := t.checkHashKey(op, first)
	if err == nil && (len(first) != len(last) || bytes.Compare(first, last) > 0) {
		err = invalid(op, t.name, "the first and the last hash key must have the same length, and be in order")
	}
	if err != nil {
		return func(yield func(Row, error) bool) { yield(Row{}, err) }
	}
	_, stop := keys.HashKeyBounds(last)
	return t.scanTable(ctx, tableScan{opts, keys.Encode(first, nil), stop})
}

// tableScan is a scan of the same range of encoded keys in each partition.
type tableScan struct {
	ScanOptions
	start, stop []byte
}

func wholeTable(opts ScanOptions) tableScan { return tableScan{opts, []byte{0, 0}, keys.OwnPrefix} }

func (t *Table) scanTable(ctx context.Context, opts tableScan) iter.Seq2[Row, error] {
	if opts.Parallel <= 1 {
		return t.scanPartitions(ctx, opts, 0, 1)
	}
	return func(yield func(Row, error) bool) { t.scanParallel(ctx, opts, yield) }
}

// ScanSplits deals the partitions of the table out to n scans that together yield what ScanAll does, for n workers, which may be in
// different processes: the same table gives the same splits. If its partitions may be split between two processes' calls,
// choose a power of two for n, up to the partition count: other n then deal rows differently.
func (t *Table) ScanSplits(ctx context.Context, n int, opts ScanOptions) []iter.Seq2[Row, error] {
	splits := make([]iter.Seq2[Row, error], max(n, 1))
	for i := range splits {
		splits[i] = t.scanPartitions(ctx, wholeTable(opts), i, len(splits))
	}
	return splits
}

// scanPartitions yields the rows of every step-th partition from first, one partition after the other.
func (t *Table) scanPartitions(ctx context.Context, opts tableScan, first, step int) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		for _, c := range t.cursors(ctx, opts, first, step) {
			if !c.run(ctx, yield) {
				return
			}
		}
	}
}

// stopGrace is how long the requests of a scan that is stopped may take to end by themselves. A request that is cut off leaves a context
// at its node, which holds on to a snapshot for minutes.
const stopGrace = 200 * time.Millisecond

// scanParallel reads partitions on opts.Parallel goroutines, which have ended when it returns.
func (t *Table) scanParallel(ctx context.Context, opts tableScan, yield func(Row, error) bool) {
	ctx, cancel := context.WithCancel(ctx)
	p := &parallelScan{table: t, opts: opts, batches: make(chan []Row, opts.Parallel), stop: make(chan struct{})}
	p.reader.Go(func() error { return p.read(ctx) })
	defer p.end(cancel) // also when yield panics
	if !p.yieldAll(yield) {
		return
	}
	if err := p.reader.Wait(); err != nil {
		yield(Row{}, err)
	}
}

// parallelScan moves batches from goroutines that read to the one that yields.
type parallelScan struct {
	table   *Table
	opts    tableScan
	batches chan []Row    // closed when no more come
	stop    chan struct{} // closed when no more are wanted
	reader  errgroup.Group
}

// end stops the reading and waits until it has ended; cancel cuts it short.
func (p *parallelScan) end(cancel context.CancelFunc) {
	defer cancel()
	close(p.stop)
	defer time.AfterFunc(stopGrace, cancel).Stop()
	_ = p.reader.Wait() // its error was yielded, or nobody wants to hear it
}

// yieldAll returns false when no more rows are wanted.
func (p *parallelScan) yieldAll(yield func(Row, error) bool) bool {
	for rows := range p.batches {
		for _, row := range rows {
			if !yield(row, nil) {
				return false
			}
		}
	}
	return true
}

// read reads all partitions, until one fails or no more is wanted.
func (p *parallelScan) read(ctx context.Context) error {
	defer close(p.batches)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(p.opts.Parallel)
	for _, c := range p.table.cursors(ctx, p.opts, 0, 1) {
		g.Go(func() error { return p.one(ctx, c) })
	}
	return g.Wait()
}

// one reads one partition. That no more is wanted is no error: it must not cut off the requests of the others.
func (p *parallelScan) one(ctx context.Context, c *cursor) error {
	select {
	case <-p.stop:
		return nil
	default:
	}
	err := c.each(ctx, p.send)
	if errors.Is(err, errStopped) {
		return nil
	}
	return err
}

func (p *parallelScan) send(rows []Row) error {
	select {
	case p.batches <- rows:
		return nil
	case <-p.stop:
		return errStopped
	}
}

// Count returns the number of rows in the table that pass the filters of opts. The nodes count; no rows travel.
func (t *Table) Count(ctx context.Context, opts ScanOptions) (int64, error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(opts.Parallel, 1))
	cursors := t.cursors(ctx, wholeTable(opts), 0, 1)
	for _, c := range cursors {
		c.args.OnlyReturnCount = true
		g.Go(func() error { return c.each(ctx, func([]Row) error { return nil }) })
	}
	err := g.Wait()
	total := int64(0)
	for _, c := range cursors {
		total += c.counted
	}
	return total, err
}

// cursor reads one range of keys of one partition, batch by batch. It belongs to one goroutine at a time.
//
// The server keeps a context between two batches, and forgets it when the partition moves or nobody asks for five minutes. The cursor
// then begins anew behind the last key that it has seen.
type cursor struct {
	table *Table
	op    string
	at    fixed // of a scan of a partition; at.count is 0 in a hash scan, which follows its hash key
	hash  uint64
	args  wire.GetScannerRequest

	context  int64 // of the server, noContext without one
	node     *node // that has the context
	index    int32 // partition, when it got the context
	restarts int   // in a row that brought no progress
	counted  int64 // rows, of a scan that only counts
	done     bool
}

const noContext int64 = -1

func (t *Table) newCursor(op string, opts ScanOptions) *cursor {
	batch := opts.BatchRows
	if batch <= 0 {
		batch = defaultBatchRows
	}
	return &cursor{table: t, op: op, context: noContext, args: wire.GetScannerRequest{
		StartInclusive: true, BatchSize: int32(min(batch, maxBatchRows)), NoValue: opts.NoValues, ReturnExpireTS: opts.WithTTL,
		HashKeyFilterType: wire.FilterType(opts.HashKeys.Kind), HashKeyFilterPattern: opts.HashKeys.Pattern,
		SortKeyFilterType: wire.FilterType(opts.SortKeys.Kind), SortKeyFilterPattern: opts.SortKeys.Pattern,
	}}
}

// hashCursor reads a range of one hash key.
func (t *Table) hashCursor(hashKey []byte, r SortKeyRange, opts ScanOptions) (*cursor, error) {
	const op = "scan"
	if err := t.checkHashKey(op, hashKey); err != nil {
		return nil, err
	}
	if r.Filter.Kind != NoFilter && opts.SortKeys.Kind != NoFilter {
		return nil, invalid(op, t.name, "both the range and the options have a sort key filter: give only one")
	}
	if r.Filter.Kind != NoFilter {
		opts.SortKeys = r.Filter
	}
	c := t.newCursor(op, opts)
	c.hash = keys.Hash(hashKey)
	c.args.ValidatePartitionHash = new(bool) // one hash key is always where it belongs
	c.args.StartKey, c.args.StartInclusive = keys.Encode(hashKey, r.Start), !r.StartExclusive
	if len(r.Stop) == 0 {
		_, c.args.StopKey = keys.HashKeyBounds(hashKey)
	} else {
		c.args.StopKey, c.args.StopInclusive = keys.Encode(hashKey, r.Stop), r.StopInclusive
	}
	return c, nil
}

// oldRoute is the age from which on a scan of the table asks for its route before it begins: one that has begun cannot go on in another table that
// has the name by now.
const oldRoute = 5 * time.Second

// cursors read every step-th partition from first.
func (t *Table) cursors(ctx context.Context, opts tableScan, first, step int) []*cursor {
	r := t.router.current.Load()
	if time.Since(r.asked) > oldRoute {
		_ = t.router.renew(r).await(ctx, refreshPatience) // whatever is wrong, the first request will say
		r = t.router.current.Load()
	}
	var all []*cursor
	for p := first; p < len(r.leaders); p += step {
		c := t.newCursor("scan_all", opts.ScanOptions)
		c.at = fixed{table: r.table, index: int32(p), count: r.count()}
		c.args.StartKey, c.args.StopKey, c.args.FullScan = opts.start, opts.stop, true
		all = append(all, c)
	}
	return all
}

// run yields all rows. It returns false when nothing more is to be yielded.
func (c *cursor) run(ctx context.Context, yield func(Row, error) bool) bool {
	err := c.each(ctx, func(rows []Row) error {
		for _, row := range rows {
			if !yield(row, nil) {
				return errStopped
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopped) {
		yield(Row{}, err)
	}
	return err == nil
}

// errStopped: whoever takes the rows wants no more.
var errStopped = errors.New("scan stopped")

// each hands all rows to take, batch by batch. An error of take ends the scan and is returned.
func (c *cursor) each(ctx context.Context, take func([]Row) error) error {
	defer c.release()
	for !c.done {
		rows, err := c.next(ctx)
		var split *splitError
		if errors.As(err, &split) {
			return c.eachChild(ctx, split, take)
		}
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			continue
		}
		if err := take(rows); err != nil {
			return err
		}
	}
	return nil
}

// splitError: the table has count partitions now, a multiple of what it had.
type splitError struct{ table, count int32 }

func (e *splitError) Error() string { return errRerouted.Error() }

// eachChild goes on in the partitions that the rows of this one are in now: those whose number leaves the same remainder.
func (c *cursor) eachChild(ctx context.Context, split *splitError, take func([]Row) error) error {
	if c.args.OnlyReturnCount {
		c.counted = 0 // the children begin at the beginning, see open
	}
	for p := c.at.index; p < split.count; p += c.at.count {
		child := *c
		child.at = fixed{table: split.table, index: p, count: split.count}
		child.context, child.counted, child.restarts = noContext, 0, 0
		if err := child.each(ctx, take); err != nil {
			return err
		}
		c.counted += child.counted
	}
	c.done = true
	return nil
}

// next reads one batch. It may be empty without the scan being done.
func (c *cursor) next(ctx context.Context) ([]Row, error) {
	var resp wire.ScanResponse
	ask := c.open
	if c.context != noContext {
		ask = c.resume
	}
	ok, err := ask(ctx, &resp)
	if err != nil {
		return nil, err
	}
	var rows []Row
	if ok {
		if rows, err = c.rows(&resp); err != nil {
			return nil, err
		}
	}
	if ok && c.context != noContext || c.done || len(rows) > 0 {
		c.restarts = 0
		return rows, nil
	}
	return nil, c.restart(ctx)
}

// restart pauses before the scan begins anew behind the last key, having got nothing this time.
func (c *cursor) restart(ctx context.Context) error {
	c.restarts++
	if c.restarts > maxScanRestarts {
		return &Error{
			Op: c.op, Table: c.table.name, Partition: c.index, Addr: c.node.addr, Attempt: c.restarts, Outcome: ErrUnavailable,
			Hint: "the server keeps dropping the scan, or its time limit for one request is too short to find a row that passes the filters",
		}
	}
	if c.restarts == 1 {
		return nil
	}
	if retry.Sleep(ctx, pause(c.restarts)) != nil {
		return &Error{Op: c.op, Table: c.table.name, Partition: c.index, Addr: c.node.addr, Attempt: c.restarts, Cause: ctx.Err()}
	}
	return nil
}

// open begins a scan behind the last key. It returns true when resp holds rows.
func (c *cursor) open(ctx context.Context, resp *wire.ScanResponse) (bool, error) {
	if c.args.OnlyReturnCount {
		c.counted = 0 // there is no last key: what was counted so far is counted again
	}
	q := c.request(wire.RPCGetScanner, &c.args, resp)
	err := c.table.do(ctx, q)
	if errors.Is(err, errRerouted) {
		return false, c.rerouted(q)
	}
	if err != nil {
		return false, err
	}
	return c.took(q, resp)
}

// resume reads on in the server's context. It returns false when that is gone.
func (c *cursor) resume(ctx context.Context, resp *wire.ScanResponse) (bool, error) {
	q := c.request(wire.RPCScan, &wire.ScanRequest{ContextID: c.context}, resp)
	q.only = c.node
	c.context = noContext // whatever comes now, this id has been used
	err := c.table.do(ctx, q)
	if errors.Is(err, errRerouted) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return c.took(q, resp)
}

func (c *cursor) request(rpc string, args, resp wire.Message) *request {
	q := &request{op: c.op, rpc: rpc, class: read, hash: c.hash, args: args, result: resp}
	if c.at.count > 0 {
		q.fixed = &c.at
	}
	return q
}

// rerouted says how to go on with a partition of a table that has changed.
func (c *cursor) rerouted(q *request) error {
	r := c.table.router.current.Load()
	if r.table == c.at.table && r.count()%c.at.count == 0 {
		return &splitError{table: r.table, count: r.count()}
	}
	return &Error{Op: q.op, Table: c.table.name, Partition: c.at.index, Attempt: q.attempt, Outcome: ErrTableChanged}
}

// took looks at an answer. It returns true when the answer holds rows.
func (c *cursor) took(q *request, resp *wire.ScanResponse) (bool, error) {
	c.node, c.index = q.node, q.partition
	switch resp.Error {
	case wire.StatusOK:
		c.context = max(resp.ContextID, noContext)
		c.done = c.context == noContext
		return true, nil
	case wire.StatusIncomplete: // a limit of the server: the rows are good, and the context is gone
		return true, nil
	case wire.StatusNotFound: // the context is gone
		return false, nil
	}
	return false, c.table.status(q, resp.Error)
}

// rows takes the rows out of an answer and moves the cursor behind the last one.
func (c *cursor) rows(resp *wire.ScanResponse) ([]Row, error) {
	if c.args.OnlyReturnCount {
		c.count(resp)
		return nil, nil
	}
	mem := newArena(resp.KVs)
	rows := make([]Row, len(resp.KVs))
	for i := range resp.KVs {
		kv := &resp.KVs[i]
		if bytes.Compare(kv.Key, c.args.StartKey) < 0 || !c.args.StartInclusive && bytes.Equal(kv.Key, c.args.StartKey) {
			return nil, c.garbled(errors.New("the server returned keys out of order"))
		}
		key := mem.copy(kv.Key)
		hashKey, sortKey, err := keys.Split(key)
		if err != nil {
			return nil, c.garbled(err)
		}
		rows[i] = Row{HashKey: hashKey, SortKey: sortKey, Value: mem.copy(kv.Value), Expires: expiresAt(kv.ExpireTSSeconds)}
		c.args.StartKey, c.args.StartInclusive = key, false
	}
	return rows, nil
}

func (c *cursor) count(resp *wire.ScanResponse) {
	if resp.KVCount != nil {
		c.counted += int64(*resp.KVCount)
		return
	}
	c.counted += int64(len(resp.KVs)) // a server that does not know this option
}

func (c *cursor) garbled(cause error) error {
	r := ruleOf(CodeGarbled)
	return &Error{
		Op: c.op, Table: c.table.name, Partition: c.index, Addr: c.node.addr, Attempt: 1,
		Code: CodeGarbled, Hint: r.hint, Outcome: r.outcome, Cause: cause,
	}
}

// expiresAt is the time of an expiry in seconds since keys.EpochUnixSeconds; the zero time for none.
func expiresAt(seconds *int32) time.Time {
	if seconds == nil || *seconds == 0 {
		return time.Time{}
	}
	return time.Unix(keys.EpochUnixSeconds+int64(uint32(*seconds)), 0)
}

// release lets the server forget its context, without waiting for it: if that fails, the server forgets by itself.
func (c *cursor) release() {
	if c.context == noContext {
		return
	}
	x := exchange{args: &wire.ClearScannerRequest{ContextID: c.context}, end: time.Now().Add(time.Second)}
	x.request = wire.Request{
		AppID: c.table.router.current.Load().table, PartitionIndex: c.index, PartitionHash: c.hash, Name: wire.RPCClearScanner,
	}
	_ = c.node.Call(c.table.client.life, x)
	c.context = noContext
}
