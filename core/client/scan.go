package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// ScanOptions configures the scans and [Table.Count]. The zero value returns all rows with their
// values.
type ScanOptions struct {
	HashKeys Filter // selects rows by hash key, for scans across hash keys
	SortKeys Filter // selects rows by sort key; Scan rejects it if the range also has a filter
	// BatchRows is the maximum number of rows per request. The default is 500, and the cap 1,000.
	BatchRows int
	NoValues  bool // return only keys, with empty values
	WithTTL   bool // set Row.Expires
	FirstRows bool // return only the first row of each hash key that passes the filters
	// Parallel is the number of partitions that ScanAll, ScanHashKeys and Count read concurrently.
	// The default is 1. With more, the rows of different partitions are interleaved. The other
	// methods read one partition at a time, which any value allows.
	Parallel int
}

const (
	defaultBatchRows = 500
	maxBatchRows     = 1000
	// maxScanRestarts limits the consecutive restarts of a scan that make no progress.
	maxScanRestarts = 100
)

// Scan returns an iterator over the rows of hashKey whose sort keys are in r, in ascending order.
// The iterator fetches rows in batches as needed, and is not a snapshot (client.I4). Breaking out
// of the loop releases the scan on the server.
//
// An error is yielded once, with a zero Row, and ends the iteration. If ctx has no deadline,
// [Options.Timeout] applies to each request.
func (t *Table) Scan(ctx context.Context, hashKey []byte, r SortKeyRange, opts ScanOptions) iter.Seq2[Row, error] {
	return observed(ctx, t, "scan", func(ctx context.Context, yield func(Row, error) bool) {
		c, err := t.hashCursor(hashKey, r, opts)
		if err != nil {
			yield(Row{}, err)
			return
		}
		c.run(ctx, yield)
	})
}

// ScanAll returns an iterator over all rows of the table. The rows of each hash key are in sort key
// order; do not rely on the order of hash keys. Errors and timeouts are as for [Table.Scan]. The
// error matches [ErrTableChanged] if the table is replaced, or moves to another site, during the
// scan.
func (t *Table) ScanAll(ctx context.Context, opts ScanOptions) iter.Seq2[Row, error] {
	return t.scanTable(ctx, wholeTable(opts))
}

// ScanHashKeys is like [Table.ScanAll], but returns only the hash keys from first to last,
// inclusive, that have the same length as these bounds. Partitions store such keys contiguously, so
// unlike a filter, ScanHashKeys reads no other rows. The error matches [ErrInvalid] if the bounds
// are empty, differ in length or are out of order.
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
	return observed(ctx, t, "scan_all", func(ctx context.Context, yield func(Row, error) bool) { t.scanParallel(ctx, opts, yield) })
}

// ScanSplits divides the table's partitions among n iterators (at least one), which together yield
// the same rows as [Table.ScanAll]. The division is deterministic, so workers in different
// processes can each run one iterator. Each iterator reads its partitions in turn: n sets the
// concurrency, not opts.Parallel.
//
// If the table may be split while the workers start, choose a power of two for n, no larger than
// the partition count. With any other n, a split moves rows between iterators.
func (t *Table) ScanSplits(ctx context.Context, n int, opts ScanOptions) []iter.Seq2[Row, error] {
	splits := make([]iter.Seq2[Row, error], max(n, 1))
	for i := range splits {
		splits[i] = t.scanPartitions(ctx, wholeTable(opts), i, len(splits))
	}
	return splits
}

// scanPartitions yields the rows of partitions first, first+step and so on, sequentially.
func (t *Table) scanPartitions(ctx context.Context, opts tableScan, first, step int) iter.Seq2[Row, error] {
	return observed(ctx, t, "scan_all", func(ctx context.Context, yield func(Row, error) bool) {
		for _, c := range t.cursors(ctx, opts, first, step) {
			if !c.run(ctx, yield) {
				return
			}
		}
	})
}

// stopGrace is how long a stopped scan lets its requests finish. A cancelled request leaves a scan
// context on its node, which pins a snapshot for minutes.
const stopGrace = 200 * time.Millisecond

// scanParallel reads partitions on opts.Parallel goroutines, and waits for them before it returns.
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

// parallelScan passes batches from the reading goroutines to the one that yields.
type parallelScan struct {
	table   *Table
	opts    tableScan
	batches chan []Row    // closed when the readers are done
	stop    chan struct{} // closed when the consumer is done
	reader  errgroup.Group
}

// end stops the readers and waits for them. It calls cancel if they take longer than stopGrace.
func (p *parallelScan) end(cancel context.CancelFunc) {
	defer cancel()
	close(p.stop)
	defer time.AfterFunc(stopGrace, cancel).Stop()
	_ = p.reader.Wait() // the error was already yielded, or the consumer has stopped
}

// yieldAll yields every batch, and returns false if the consumer stops early.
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

// read reads all partitions, until one fails or the consumer stops.
func (p *parallelScan) read(ctx context.Context) error {
	defer close(p.batches)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(p.opts.Parallel)
	for _, c := range p.table.cursors(ctx, p.opts, 0, 1) {
		g.Go(func() error { return p.one(ctx, c) })
	}
	return g.Wait()
}

// one reads one partition. A stopped consumer is not an error, which would cancel the requests for
// the other partitions.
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

// Count returns the number of rows in the table that pass the filters in opts. The nodes scan and
// count the rows without transferring them. As with a scan, the result is not a snapshot, and
// [Options.Timeout] applies to each request if ctx has no deadline.
func (t *Table) Count(ctx context.Context, opts ScanOptions) (_ int64, err error) {
	ctx, end := t.begin(ctx, "count")
	defer end.with(&err)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(opts.Parallel, 1))
	cursors := t.cursors(ctx, wholeTable(opts), 0, 1)
	var listed atomic.Int64
	for _, c := range cursors {
		c.args.OnlyReturnCount = !opts.FirstRows // older nodes would count all rows
		g.Go(func() error { return c.each(ctx, func(rows []Row) error { listed.Add(int64(len(rows))); return nil }) })
	}
	err = g.Wait()
	total := listed.Load()
	for _, c := range cursors {
		total += c.counted
	}
	return total, err
}

// cursor reads one key range of one partition in batches. It is not safe for concurrent use.
//
// The server keeps a scan context between batches, and drops it when the partition moves or after
// five idle minutes. The cursor then restarts after the last key that it has seen.
type cursor struct {
	table *Table
	op    string
	at    fixed // partition to scan; at.count is 0 in a scan that is routed by its hash key
	hash  uint64
	args  wire.GetScannerRequest
	// invalid, if not nil, refuses the options. Each request then fails with it.
	invalid error

	context  int64 // id of the server's scan context, or noContext
	node     *node // holds the context
	index    int32 // partition that created the context
	restarts int   // consecutive restarts without progress
	counted  int64 // rows so far, in a count-only scan
	done     bool
}

const noContext int64 = -1

func (t *Table) newCursor(op string, opts ScanOptions) *cursor {
	batch := opts.BatchRows
	if batch <= 0 {
		batch = defaultBatchRows
	}
	err := cmp.Or(t.checkFilter(op, "ScanOptions.HashKeys", opts.HashKeys), t.checkFilter(op, "ScanOptions.SortKeys", opts.SortKeys))
	return &cursor{table: t, op: op, invalid: err, context: noContext, args: wire.GetScannerRequest{
		StartInclusive: true, BatchSize: int32(min(batch, maxBatchRows)), NoValue: opts.NoValues, ReturnExpireTS: opts.WithTTL, FirstRows: opts.FirstRows,
		HashKeyFilterType: wire.FilterType(opts.HashKeys.Kind), HashKeyFilterPattern: opts.HashKeys.Pattern,
		SortKeyFilterType: wire.FilterType(opts.SortKeys.Kind), SortKeyFilterPattern: opts.SortKeys.Pattern,
	}}
}

// hashCursor returns a cursor over a range of one hash key.
func (t *Table) hashCursor(hashKey []byte, r SortKeyRange, opts ScanOptions) (*cursor, error) {
	const op = "scan"
	if err := t.checkHashKey(op, hashKey); err != nil {
		return nil, err
	}
	if err := cmp.Or(t.checkFilter(op, "SortKeyRange.Filter", r.Filter), t.checkFilter(op, "ScanOptions.SortKeys", opts.SortKeys)); err != nil {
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
	c.args.ValidatePartitionHash = new(bool) // false: a hash key is routed to its own partition
	c.args.StartKey, c.args.StartInclusive = keys.Encode(hashKey, r.Start), !r.StartExclusive
	if len(r.Stop) == 0 {
		_, c.args.StopKey = keys.HashKeyBounds(hashKey)
	} else {
		c.args.StopKey, c.args.StopInclusive = keys.Encode(hashKey, r.Stop), r.StopInclusive
	}
	return c, nil
}

// oldRoute is the age at which a table scan refreshes the route before it starts. Once started, the
// scan cannot switch to another table that has taken over the name.
const oldRoute = 5 * time.Second

// cursors returns a cursor for each of the partitions first, first+step and so on.
func (t *Table) cursors(ctx context.Context, opts tableScan, first, step int) []*cursor {
	r := t.router.current.Load()
	if time.Since(r.asked) > oldRoute {
		_ = t.router.renew(r).await(ctx, refreshPatience) // the first request reports any problem
		r = t.router.current.Load()
	}
	var all []*cursor
	for p := first; p < len(r.leaders); p += step {
		c := t.newCursor("scan_all", opts.ScanOptions)
		c.at = fixed{site: r.site, table: r.table, index: int32(p), count: r.count()}
		c.args.StartKey = opts.start
		c.args.StopKey = opts.stop
		c.args.FullScan = true
		all = append(all, c)
	}
	return all
}

// run yields all rows. It returns false after an error, or if the consumer stops early.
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

// errStopped means that the consumer wants no more rows.
var errStopped = errors.New("scan stopped")

// each passes every batch of rows to take. An error from take ends the scan and is returned.
func (c *cursor) each(ctx context.Context, take func([]Row) error) error {
	defer c.release()
	for !c.done {
		rows, err := c.next(ctx)
		if split, ok := errors.AsType[*splitError](err); ok {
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

// splitError reports that the table now has count partitions, a multiple of the previous count.
type splitError struct{ table, count int32 }

func (e *splitError) Error() string { return errRerouted.Error() }

// eachChild continues the scan after a split, in the partitions that now hold this one's rows:
// those whose index modulo the old count is the old index.
func (c *cursor) eachChild(ctx context.Context, split *splitError, take func([]Row) error) error {
	if c.args.OnlyReturnCount {
		c.counted = 0 // the children count from the start; see open
	}
	for p := c.at.index; p < split.count; p += c.at.count {
		child := *c
		child.at = fixed{site: c.at.site, table: split.table, index: p, count: split.count}
		child.context = noContext
		child.counted = 0
		child.restarts = 0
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

// restart backs off before the scan restarts after its last key, when a request made no progress.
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

// open starts a server-side scan after the last key. It returns true if resp holds rows.
func (c *cursor) open(ctx context.Context, resp *wire.ScanResponse) (bool, error) {
	if c.args.OnlyReturnCount {
		c.counted = 0 // a count has no last key, so it starts over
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

// resume reads the next batch from the server's scan context. It returns false if that is gone.
func (c *cursor) resume(ctx context.Context, resp *wire.ScanResponse) (bool, error) {
	q := c.request(wire.RPCScan, &wire.ScanRequest{ContextID: c.context}, resp)
	q.only = c.node
	c.context = noContext // an id is valid for one request, whatever the result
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
	q := &request{op: c.op, rpc: rpc, class: read, hash: c.hash, args: args, result: resp, invalid: c.invalid}
	if c.at.count > 0 {
		q.fixed = &c.at
	}
	return q
}

// rerouted returns a *splitError if the table was split, or ErrTableChanged if it was replaced.
func (c *cursor) rerouted(q *request) error {
	r := c.table.router.current.Load()
	if !r.site.differs(c.at.site) && r.table == c.at.table && r.count()%c.at.count == 0 {
		return &splitError{table: r.table, count: r.count()}
	}
	return &Error{Op: q.op, Table: c.table.name, Partition: c.at.index, Attempt: q.attempt, Outcome: ErrTableChanged}
}

// took updates the cursor's scan context from a response. It returns true if resp holds rows.
func (c *cursor) took(q *request, resp *wire.ScanResponse) (bool, error) {
	c.node, c.index = q.node, q.partition
	switch resp.Error {
	case wire.StatusOK:
		c.context = max(resp.ContextID, noContext)
		c.done = c.context == noContext
		return true, nil
	case wire.StatusIncomplete: // a server limit: the rows are valid, but the context is gone
		return true, nil
	case wire.StatusNotFound: // the context is gone
		return false, nil
	}
	return false, c.table.status(q, resp.Error)
}

// rows copies the rows out of a response, and advances the cursor past the last one.
func (c *cursor) rows(resp *wire.ScanResponse) ([]Row, error) {
	if c.args.OnlyReturnCount {
		c.count(resp)
		return nil, nil
	}
	mem := newArena(resp.KVs)
	rows := make([]Row, 0, len(resp.KVs))
	for i := range resp.KVs {
		kv := &resp.KVs[i]
		if bytes.Compare(kv.Key, c.args.StartKey) < 0 || !c.args.StartInclusive && bytes.Equal(kv.Key, c.args.StartKey) {
			if c.args.FirstRows { // older nodes return all
				continue
			}
			return nil, c.garbled(errors.New("the server returned keys out of order"))
		}
		key := mem.copy(kv.Key)
		hashKey, sortKey, err := keys.Split(key)
		if err != nil {
			return nil, c.garbled(err)
		}
		rows = append(rows, Row{HashKey: hashKey, SortKey: sortKey, Value: mem.copy(kv.Value), Expires: expiresAt(kv.ExpireTSSeconds)})
		c.args.StartKey, c.args.StartInclusive = key, c.args.FirstRows
		if c.args.FirstRows {
			_, c.args.StartKey = keys.HashKeyBounds(hashKey)
		}
	}
	c.args.StartKey = bytes.Clone(c.args.StartKey) // the rows belong to the caller
	return rows, nil
}

func (c *cursor) count(resp *wire.ScanResponse) {
	if resp.KVCount != nil {
		c.counted += int64(*resp.KVCount)
		return
	}
	c.counted += int64(len(resp.KVs)) // the server does not support count-only scans
}

func (c *cursor) garbled(cause error) error {
	r := ruleOf(CodeGarbled)
	return &Error{
		Op: c.op, Table: c.table.name, Partition: c.index, Addr: c.node.addr, Attempt: 1,
		Code: CodeGarbled, Hint: r.hint, Outcome: r.outcome, Cause: cause,
	}
}

// expiresAt converts an expiry in seconds since keys.EpochUnixSeconds, or returns the zero time.
func expiresAt(seconds *int32) time.Time {
	if seconds == nil || *seconds == 0 {
		return time.Time{}
	}
	return time.Unix(keys.EpochUnixSeconds+int64(uint32(*seconds)), 0)
}

// release asks the server to drop its scan context, and awaits no response. If the request is lost,
// the context expires by itself.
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
