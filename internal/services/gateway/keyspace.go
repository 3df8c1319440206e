package gateway

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// maxListedKeys fail KEYS.
	maxListedKeys = 100_000
	// maxPages are read for one SCAN. Most partitions of a small table are empty.
	maxPages = 16
	// parallelScans is how many partitions are read at a time for all keys.
	parallelScans = 8
	// FLUSHDB deletes so many rows at a time, or so many bytes of keys.
	flushBatch      = 1000
	flushBatchBytes = 1 << 20
)

// isKey tells the rows of Redis keys from others, such as the members of geo sets.
func (c *call) isKey(r client.Row) bool {
	return len(r.HashKey) > 0 && (len(r.SortKey) == 0 || c.hashes())
}

// kindOf returns the type of a key from its first row.
func kindOf(first client.Row) string {
	if len(first.SortKey) == 0 {
		return kindString
	}
	return kindHash
}

// kindOfScanned is kindOf, but looks the key up if the row is its expiries: those can outlive all fields.
func (c *call) kindOfScanned(ctx context.Context, first client.Row) (kind string, err error) {
	if !c.isKey(first) {
		return kindNone, nil
	}
	if len(first.SortKey) == 0 || isField(first.SortKey) {
		return kindOf(first), nil
	}
	err = updatedKey{c.table, string(first.HashKey)}.alone(&update{ctx: ctx, needs: keyKind(nil), change: func(r *row) (err error) {
		kind, err = r.kind()
		return err
	}})
	return kind, err
}

// keysLike selects one row of each key that may match a pattern.
func (c *call) keysLike(g glob) client.ScanOptions {
	return client.ScanOptions{NoValues: true, FirstRows: c.hashes(), HashKeys: client.Filter{Kind: client.Prefix, Pattern: g.prefix()}}
}

// scanning is the arguments of SCAN or HSCAN.
type scanning struct {
	cursor   uint64
	pattern  glob
	count    int
	kind     *string // nil for any
	noValues bool
}

func parseScan(args [][]byte, ofHash bool) (s scanning, err error) {
	s = scanning{pattern: glob("*"), count: 10}
	if s.cursor, err = strconv.ParseUint(string(args[0]), 10, 53); err != nil {
		return s, errorf("invalid cursor")
	}
	for options := args[1:]; len(options) > 0 && err == nil; options = options[1:] {
		option := keyword(options[0])
		if ofHash && option == "novalues" {
			s.noValues = true
			continue
		}
		if options = options[1:]; len(options) == 0 {
			return s, errSyntax
		}
		switch value := options[0]; {
		case option == "match":
			s.pattern, err = newGlob(value)
		case option == "type" && !ofHash:
			s.kind = new(keyword(value))
		case option == "count":
			n, ok := parseInteger(value)
			s.count = int(min(n, maxListedKeys))
			if !ok {
				err = errNotInteger
			} else if n < 1 {
				err = errSyntax
			}
		default:
			err = errSyntax
		}
	}
	return s, err
}

func scan(ctx context.Context, c *call) error {
	s, err := parseScan(c.args, false)
	if err != nil {
		return err
	}
	var found reply
	opts := c.keysLike(s.pattern)
	cursor := s.cursor
	n := 0
	for page, read := 0, 0; page == 0 || cursor != 0 && page < maxPages && read < s.count && len(found.buf) < maxStageBytes; page++ {
		var rows []client.Row
		opts.BatchRows = s.count - read
		if rows, cursor, err = c.table.ScanPage(ctx, cursor, opts); err != nil {
			return err
		}
		for _, r := range rows {
			read++
			kind, err := c.kindOfScanned(ctx, r)
			if err != nil {
				return err
			}
			if kind != kindNone && (s.kind == nil || *s.kind == kind) && s.pattern.matches(r.HashKey) {
				found.bulk(r.HashKey)
				n++
			}
		}
	}
	c.array(2)
	c.text(strconv.FormatUint(cursor, 10))
	c.array(n)
	c.buf = append(c.buf, found.buf...)
	return nil
}

// allKeys yields the rows of keys that opts selects. instead is what to do if there is no time for all.
func (c *call) allKeys(ctx context.Context, opts client.ScanOptions, instead string) iter.Seq2[client.Row, error] {
	opts.Parallel, opts.BatchRows = parallelScans, flushBatch
	return func(yield func(client.Row, error) bool) {
		progress := false
		for r, err := range c.table.ScanAll(ctx, opts) {
			if late := errors.Is(err, context.DeadlineExceeded); late && progress {
				err = errorf("%s could not read all keys within the gateway's --timeout: %s", c.command.name, instead)
			} else if late { // an outage, or the nodes have found no key with the prefix yet
				err = fmt.Errorf("%w; if the table is large, %s", err, instead)
			}
			progress = true
			wanted := c.isKey(r)
			if err == nil && opts.FirstRows {
				var kind string
				kind, err = c.kindOfScanned(ctx, r)
				wanted = kind != kindNone
			}
			if (err != nil || wanted) && !yield(r, err) {
				return
			}
		}
	}
}

func listKeys(ctx context.Context, c *call) error {
	pattern, err := newGlob(c.args[0])
	if err != nil {
		return err
	}
	var found reply
	n := 0
	for r, err := range c.allKeys(ctx, c.keysLike(pattern), "use SCAN") {
		if err != nil {
			return err
		}
		if !pattern.matches(r.HashKey) {
			continue
		}
		found.bulk(r.HashKey)
		n++
		if n > maxListedKeys || len(found.buf) > maxReplyBytes {
			return errorf("more than %d keys or %d MiB match: use SCAN", maxListedKeys, maxReplyBytes>>20)
		}
	}
	c.array(n)
	c.buf = append(c.buf, found.buf...)
	return nil
}

func countKeys(ctx context.Context, c *call) error {
	var n int64
	for _, err := range c.allKeys(ctx, c.keysLike(nil), "use SCAN, or pegasus kv count for the number of rows") {
		n++
		if err != nil {
			return err
		}
	}
	c.integer(n)
	return nil
}

func isFlushMode(args [][]byte) bool {
	return len(args) == 0 || len(args) == 1 && (keyword(args[0]) == "sync" || keyword(args[0]) == "async")
}

var errNoFlush = errors.New("no --allow-flush")

// flush deletes the rows one by one.
func flush(ctx context.Context, c *call) error {
	if !c.session.gateway.opts.AllowFlush {
		return errors.Join(errorf("%s deletes all keys of table %s, and is disabled: start the gateway with --allow-flush", c.command.name, c.table.Name()), errNoFlush)
	}
	if !isFlushMode(c.args) {
		return errSyntax
	}
	if c.command.name == "flushall" && len(c.session.gateway.databases) > 1 {
		return errorf("FLUSHALL is not supported with several databases: send FLUSHDB to each")
	}
	var batch []client.Key
	var failed error
	begun, size := false, 0
	remove := func() {
		if failed == nil && len(batch) > 0 {
			begun = true
			failed = c.table.BatchDelete(ctx, batch)
			batch = nil
			size = 0
		}
	}
	for r, err := range c.allKeys(ctx, client.ScanOptions{NoValues: true}, "repeat it") {
		batch, failed = append(batch, client.Key{HashKey: r.HashKey, SortKey: r.SortKey}), err
		size += len(r.HashKey) + len(r.SortKey)
		if len(batch) == flushBatch || size >= flushBatchBytes {
			remove()
		}
		if failed != nil {
			break
		}
	}
	remove()
	if failed != nil && begun && !errors.Is(failed, client.ErrDenied) { // R3
		return redisError(fmt.Sprintf("OUTCOMEUNKNOWN only some keys were deleted, so repeat the command: %v", failed))
	}
	c.ok()
	return failed
}
