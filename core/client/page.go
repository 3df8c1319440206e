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
// continue, so a cursor can be handed to a browser. opts.Parallel is ignored.
//
// Each row that exists throughout is returned at least once, across splits and changes of leader.
// Unlike in [Table.ScanAll], it can be returned again: a cursor refers to a position in the memory of
// the partition's leader, and without that the partition starts over.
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
	r := t.router.current.Load()
	count := r.count()
	if count&(count-1) != 0 || count > 1<<indexBits {
		return nil, 0, invalid(op, t.name, "it has %d partitions: want a power of two up to %d", count, 1<<indexBits)
	}
	c, all := t.newCursor(op, opts), wholeTable(opts)
	c.at = fixed{site: r.site, table: r.table, index: int32(cursor&indexMask) & (count - 1), count: count}
	c.args.StartKey, c.args.StopKey, c.args.FullScan = all.start, all.stop, true
	rows, bookmark, err := c.page(ctx, cursor>>indexBits)
	switch {
	case err != nil:
		return nil, 0, err
	case bookmark != 0:
		return rows, bookmark<<indexBits | uint64(c.at.index), nil
	}
	return rows, uint64(nextPartition(uint32(c.at.index), uint32(count))), nil
}

// HashKeyPage is like [Table.ScanPage], for the rows of one hash key. After a split or a change of
// leader, it may start over. [Table.Range] never does, but its position is a whole sort key.
func (t *Table) HashKeyPage(ctx context.Context, hashKey []byte, cursor uint64, opts ScanOptions) (rows []Row, next uint64, err error) {
	const op = "hash_key_page"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	c, err := t.hashCursor(hashKey, SortKeyRange{}, opts)
	if err != nil {
		return nil, 0, err
	}
	c.op = op
	return c.page(ctx, cursor)
}

// page reads from a bookmark, and returns the next one, or 0 at the end of the cursor's range.
func (c *cursor) page(ctx context.Context, bookmark uint64) ([]Row, uint64, error) {
	var resp wire.PageResponse
	q := c.request(wire.RPCScanPage, &wire.PageRequest{Scan: c.args, Bookmark: int64(bookmark)}, &resp)
	if err := c.table.do(ctx, q); err != nil {
		return nil, 0, err
	}
	if err := c.table.status(q, resp.Error); err != nil {
		return nil, 0, err
	}
	c.node, c.index = q.node, q.partition
	rows, err := c.rows(&wire.ScanResponse{KVs: resp.KVs})
	return rows, uint64(resp.Bookmark), err
}

// nextPartition counts with the bits reversed, and returns 0 after the last. In that order the halves
// of a partition follow each other, so the partitions that are done remain so after a split.
func nextPartition(index, count uint32) uint32 {
	return bits.Reverse32(bits.Reverse32(index|^(count-1)) + 1)
}
