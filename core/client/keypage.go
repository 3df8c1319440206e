package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// keyPageBytes of keys and values end a page of ScanFrom.
const keyPageBytes = 4 << 20

// ScanFrom returns a page of up to opts.BatchRows rows of the table, and the cursor of the next page.
// Start with "", and go on until next is "". A page ends early after 4 MiB, and any page may be
// empty. Partitions are read one at a time, which any opts.Parallel allows.
//
// A cursor gives its page at any time and from any client: again, after later pages, and after a split
// or a change of leader. A page shows the rows as they are when it is read, and a scan returns each row
// that exists throughout exactly once. A cursor is safe in a URL. It contains a row's key, which is
// not encrypted.
//
// The error matches [ErrInvalid] if the cursor is damaged or is from a table of another name, and
// [ErrUnsupported] if the nodes are of release 0.2.0 or older.
func (t *Table) ScanFrom(ctx context.Context, cursor string, opts ScanOptions) (rows []Row, next string, err error) {
	const op = "scan_from"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	ctx, cancel := context.WithDeadline(ctx, t.client.deadline(ctx))
	defer cancel()
	from, ok := parsePosition(cursor, t.name)
	if !ok {
		return nil, "", invalid(op, t.name, "%.40q is no cursor of ScanFrom for this table, or only a part of one: start with the empty cursor", cursor)
	}
	for err = errRerouted; errors.Is(err, errRerouted); {
		rows, next, err = t.scanFrom(ctx, op, from, opts)
	}
	return rows, next, err
}

// position is where a page begins. A scan keeps the partition count of its first page, so that a split
// changes neither the order of its rows nor its pages.
type position struct {
	count, index int32  // count is 0 before the first page
	key          []byte // the least encoded key of the page; empty at the start of a partition
}

// A position is written as its format, count and index, its key, and the CRC-32 of the table's name and those.
const positionFormat, positionHeadBytes = 1, 5

func (p position) cursor(table string) string {
	raw := binary.BigEndian.AppendUint16([]byte{positionFormat}, uint16(p.count))
	raw = binary.BigEndian.AppendUint16(raw, uint16(p.index))
	raw = append(raw, p.key...)
	sum := crc32.ChecksumIEEE(append([]byte(table), raw...))
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(raw, sum))
}

func parsePosition(cursor, table string) (p position, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(raw) < positionHeadBytes+crc32.Size {
		return p, cursor == ""
	}
	p.count = int32(binary.BigEndian.Uint16(raw[1:]))
	p.index = int32(binary.BigEndian.Uint16(raw[3:]))
	p.key = raw[positionHeadBytes : len(raw)-crc32.Size]
	return p, p.cursor(table) == cursor && pageable(p.count) && p.index < p.count
}

// scanFrom merges the partitions that now have the rows of the position's partition.
func (t *Table) scanFrom(ctx context.Context, op string, from position, opts ScanOptions) ([]Row, string, error) {
	r, err := t.pageRoute(op)
	if err != nil {
		return nil, "", err
	}
	if from.count == 0 {
		from.count = r.count()
	}
	all := wholeTable(opts)
	page := keyPage{firstRows: opts.FirstRows, stop: all.stop}
	if len(from.key) > 0 {
		all.start = from.key
	}
	for index := from.index % r.count(); index < r.count(); index += from.count {
		c := t.newCursor(op, opts)
		c.at = fixed{site: r.site, table: r.table, index: index, count: r.count()}
		c.args.StartKey, c.args.StopKey = all.start, all.stop
		c.args.FullScan = true
		rows, unread, err := c.pageByKey(ctx)
		if err != nil {
			return nil, "", err
		}
		if r.count() > from.count {
			detach(rows)
		}
		page.merge(rows, unread, int(c.args.BatchSize))
	}
	if r.count() < from.count { // as at another site
		page.rows = slices.DeleteFunc(page.rows, func(row Row) bool {
			return keys.PartitionOf(keys.Hash(keys.RouteKey(row.HashKey, row.SortKey)), from.count) != from.index
		})
	}
	next := position{count: from.count, index: from.index, key: page.stop}
	if bytes.Compare(page.stop, all.stop) >= 0 {
		next = position{count: from.count, index: from.index + 1}
	}
	if next.index == next.count {
		return page.rows, "", nil
	}
	return page.rows, next.cursor(t.name), nil
}

// pageByKey reads a batch, and returns the least key that it has not covered, which is empty at the end of the range.
func (c *cursor) pageByKey(ctx context.Context) (rows []Row, unread []byte, _ error) {
	req := wire.PageRequest{Scan: c.args, ByKey: true, MaxBytes: keyPageBytes}
	for {
		rows, resp, err := c.page(ctx, &req)
		switch {
		case err != nil:
			return nil, nil, err
		case resp.Bookmark == 0:
			return rows, []byte(resp.Next), nil
		case len(rows) > 0: // a node of 0.4.0 or older gives a bookmark instead, so only a row shows its position
			return rows, keyAfter(rows[len(rows)-1], c.args.FirstRows), nil
		}
		req.Bookmark = resp.Bookmark
	}
}

// detach copies rows, so that the few that a page keeps do not hold the memory of their whole batch.
func detach(rows []Row) {
	for i, row := range rows {
		rows[i] = Row{HashKey: own(row.HashKey), SortKey: own(row.SortKey), Value: own(row.Value), Expires: row.Expires}
	}
}

// keyPage has all rows below stop of the partitions that were read so far, in the order of their keys.
type keyPage struct {
	rows      []Row
	stop      []byte
	firstRows bool
}

// merge adds the rows of a partition that are below unread, and cuts the page back to its limits.
func (p *keyPage) merge(rows []Row, unread []byte, maxRows int) {
	if len(unread) > 0 && bytes.Compare(unread, p.stop) < 0 {
		p.stop = unread
	}
	p.rows = append(p.rows, rows...)
	slices.SortFunc(p.rows, func(a, b Row) int {
		return cmp.Or(len(a.HashKey)-len(b.HashKey), bytes.Compare(a.HashKey, b.HashKey), bytes.Compare(a.SortKey, b.SortKey))
	})
	var key []byte
	size := 0
	for i, row := range p.rows {
		key = keys.AppendKey(key[:0], row.HashKey, row.SortKey)
		if bytes.Compare(key, p.stop) >= 0 {
			p.rows = p.rows[:i]
			return
		}
		size += len(key) + len(row.Value)
		if i+1 == maxRows || size >= keyPageBytes {
			p.rows = p.rows[:i+1]
			p.stop = keyAfter(row, p.firstRows)
			return
		}
	}
}

// keyAfter returns the least key that can follow a row in a scan.
func keyAfter(row Row, firstRows bool) []byte {
	if firstRows {
		_, upper := keys.HashKeyBounds(row.HashKey)
		return upper
	}
	return append(keys.Encode(row.HashKey, row.SortKey), 0)
}
