package client

import (
	"context"
	"errors"
	"math/bits"

	"github.com/pegasuskv/pegasus/core/wire"
)

// A cursor is a bookmark, and below it a partition index. It has 53 bits, which a float64 holds.
const (
	indexBits = 13
	indexMask = 1<<indexBits - 1
)

// ScanPage returns up to opts.BatchRows rows of the table, and the cursor of the next page. Start
// with 0, and go on until next is 0; a page before that may be empty. Any client of the cluster can
// continue, so a cursor can be handed to a browser. Partitions are read one at a time, which any
// opts.Parallel allows.
//
// Each row that exists throughout is returned at least once, across splits and changes of leader.
// Unlike in [Table.ScanAll], it can be returned again: a cursor refers to a position in the memory of
// the partition's leader, and without that the partition starts over. A cursor can be used again, also
// after later pages, until its leader changes, the table is split, or the node has served some 50,000
// further pages. For a cursor that always gives its page, use [Table.ScanFrom].
//
// The error matches [ErrUnsupported] if the nodes are of release 0.2.0 or older.
func (t *Table) ScanPage(ctx context.Context, cursor uint64, opts ScanOptions) (rows []Row, next uint64, err error) {
	const op = "scan_page"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	ctx, cancel := context.WithDeadline(ctx, t.client.deadline(ctx))
	defer cancel()
	if cursor>>(indexBits+wire.BookmarkBits) != 0 {
		return nil, 0, invalid(op, t.name, "%d is no cursor: start with 0", cursor)
	}
	for err = errRerouted; errors.Is(err, errRerouted); {
		rows, next, err = t.scanPage(ctx, op, cursor, opts)
	}
	return rows, next, err
}

func (t *Table) scanPage(ctx context.Context, op string, cursor uint64, opts ScanOptions) ([]Row, uint64, error) {
	r, err := t.pageRoute(op)
	if err != nil {
		return nil, 0, err
	}
	count := r.count()
	c, all := t.newCursor(op, opts), wholeTable(opts)
	c.at = fixed{site: r.site, table: r.table, index: int32(cursor&indexMask) & (count - 1), count: count}
	c.args.StartKey = all.start
	c.args.StopKey = all.stop
	c.args.FullScan = true
	rows, resp, err := c.page(ctx, &wire.PageRequest{Scan: c.args, Bookmark: int64(cursor >> indexBits)})
	switch {
	case err != nil:
		return nil, 0, err
	case resp.Bookmark != 0:
		return rows, uint64(resp.Bookmark)<<indexBits | uint64(c.at.index), nil
	}
	return rows, uint64(nextPartition(uint32(c.at.index), uint32(count))), nil
}

// pageable reports whether cursors can name the partitions of a table.
func pageable(count int32) bool { return count&(count-1) == 0 && count <= 1<<indexBits }

func (t *Table) pageRoute(op string) (*route, error) {
	r := t.router.current.Load()
	if !pageable(r.count()) {
		return nil, invalid(op, t.name, "it has %d partitions: want a power of two up to %d", r.count(), 1<<indexBits)
	}
	return r, nil
}

// HashKeyPage is like [Table.ScanPage], for the rows of one hash key, and starts over in the same cases.
// For a position that always gives its page, call [Table.Scan] with the last sort key as an exclusive start.
func (t *Table) HashKeyPage(ctx context.Context, hashKey []byte, cursor uint64, opts ScanOptions) (rows []Row, next uint64, err error) {
	const op = "hash_key_page"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	c, err := t.hashCursor(hashKey, SortKeyRange{}, opts)
	if err != nil {
		return nil, 0, err
	}
	c.op = op
	rows, resp, err := c.page(ctx, &wire.PageRequest{Scan: c.args, Bookmark: int64(cursor)})
	return rows, uint64(resp.Bookmark), err
}

// page reads one batch of the cursor's range.
func (c *cursor) page(ctx context.Context, req *wire.PageRequest) (rows []Row, resp wire.PageResponse, err error) {
	q := c.request(wire.RPCScanPage, req, &resp)
	if err := c.table.do(ctx, q); err != nil {
		return nil, wire.PageResponse{}, err
	}
	if err := c.table.status(q, resp.Error); err != nil {
		return nil, wire.PageResponse{}, err
	}
	c.node, c.index = q.node, q.partition
	rows, err = c.rows(&wire.ScanResponse{KVs: resp.KVs})
	return rows, resp, err
}

// nextPartition counts with the bits reversed, and returns 0 after the last. In that order the halves
// of a partition follow each other, so the partitions that are done remain so after a split.
func nextPartition(index, count uint32) uint32 {
	return bits.Reverse32(bits.Reverse32(index|^(count-1)) + 1)
}
