package rest

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// maxRows are named in a request, or are in a page. defaultRows are in a page without a limit.
	maxRows, defaultRows = 1000, 100
	// pageBytes of keys and values end the page of a range, and are the most that other reads return.
	pageBytes = 8 << 20
	// batchKeys of a batch get are read at a time, which bounds what it holds before it notices pageBytes.
	batchKeys = 32
	// stepBytes are read at a time, so that little is in memory before it is counted (H5).
	stepBytes = 1 << 20
	// rowBytes is what a row takes beside its keys and value.
	rowBytes = 80
)

var errAnswerTooLarge = fail(codeTooLarge, "the rows have more than %d MiB: ask for fewer, or use /v1/range", pageBytes>>20)

// row is one of a hash key. HashKey is set only in a scan.
type row struct {
	HashKey blob  `json:"hash_key,omitzero"`
	SortKey blob  `json:"sort_key"`
	Value   blob  `json:"value"`
	Expires int64 `json:"expires,omitempty"`
}

// present keeps an empty key or value from becoming null.
func present(b []byte) blob {
	if b == nil {
		return blob{}
	}
	return b
}

func rowOf(kv client.KeyValue) row {
	return row{SortKey: present(kv.SortKey), Value: present(kv.Value)}
}

// page is the answer with rows. Next is absent after the last page.
type page struct {
	Rows []row `json:"rows"`
	Next blob  `json:"next,omitzero"`
}

// addRow adds a row to a page, and holds its memory.
func (c *call) addRow(p *page, r row) error {
	p.Rows = append(p.Rows, r)
	return c.hold(rowBytes + len(r.HashKey) + len(r.SortKey) + len(r.Value))
}

// batch is the answer of a batch get. The value of a missing row is nil.
type batch struct {
	Values []blob `json:"values"`
}

func checkCount(field string, n int) error {
	if n < 1 || n > maxRows {
		return fail(codeInvalid, "%s: want 1 to %d, not %d", field, maxRows, n)
	}
	return nil
}

func limitOf(limit optional[integer]) (int, error) {
	n := int(limit.or(defaultRows))
	return n, checkCount("limit", n)
}

func checkHashKey(hashKey blob) error {
	if len(hashKey) == 0 {
		return fail(codeInvalid, "hash_key is required, and must not be empty here: rows without one are spread over all partitions")
	}
	return nil
}

type sortKeysRequest struct {
	HashKey  blob   `json:"hash_key"`
	SortKeys []blob `json:"sort_keys"`
}

func unwrap(blobs []blob) (list [][]byte) {
	for _, b := range blobs {
		list = append(list, b)
	}
	return list
}

func (q *sortKeysRequest) sortKeys() ([][]byte, error) {
	if err := cmp.Or(checkHashKey(q.HashKey), checkCount("sort_keys", len(q.SortKeys))); err != nil {
		return nil, err
	}
	return unwrap(q.SortKeys), nil
}

func getRows(c *call, q *sortKeysRequest) error {
	sortKeys, err := q.sortKeys()
	if err != nil {
		return err
	}
	found, complete, err := c.table.MultiGet(c.ctx, q.HashKey, sortKeys, client.ReadOptions{MaxBytes: stepBytes})
	if err == nil && !complete {
		found, complete, err = c.getLargeRows(q.HashKey, sortKeys)
	}
	if err != nil {
		return err
	} else if !complete { // (H4)
		return errAnswerTooLarge
	}
	answer := page{Rows: []row{}}
	for _, kv := range found {
		if err := c.addRow(&answer, rowOf(kv)); err != nil {
			return err
		}
	}
	return c.replyRows(answer)
}

// getLargeRows holds pageBytes while it reads, because the rows come in one piece.
func (c *call) getLargeRows(hashKey []byte, sortKeys [][]byte) (_ []client.KeyValue, complete bool, _ error) {
	if err := c.hold(pageBytes); err != nil {
		return nil, false, err
	}
	defer c.release(pageBytes)
	return c.table.MultiGet(c.ctx, hashKey, sortKeys, client.ReadOptions{MaxBytes: pageBytes})
}

type deleteRequest struct {
	sortKeysRequest
	Conditions optional[[]rowCondition] `json:"conditions"`
}

func deleteRows(c *call, q *deleteRequest) error {
	sortKeys, err := q.sortKeys()
	if err != nil {
		return err
	}
	if len(q.Conditions.value) > 0 {
		return c.writeIf(q.HashKey, q.Conditions.value, nil, 0, sortKeys)
	}
	return c.table.MultiDelete(c.ctx, q.HashKey, sortKeys)
}

type putRequest struct {
	HashKey blob `json:"hash_key"`
	Rows    []struct {
		SortKey blob `json:"sort_key"`
		Value   blob `json:"value"`
	} `json:"rows"`
	TTL        ttl                      `json:"ttl"`
	Delete     optional[[]blob]         `json:"delete"`
	Conditions optional[[]rowCondition] `json:"conditions"`
}

func putRows(c *call, q *putRequest) error {
	lifetime, err := durationOf("ttl", q.TTL)
	if err = cmp.Or(err, checkHashKey(q.HashKey), checkCount("rows", len(q.Rows)), checkCount("rows and delete", len(q.Rows)+len(q.Delete.value))); err != nil {
		return err
	}
	var rows []client.KeyValue
	for i, r := range q.Rows {
		if r.SortKey == nil || r.Value == nil {
			return fail(codeInvalid, "rows[%d] needs a sort_key and a value", i)
		}
		rows = append(rows, client.KeyValue{SortKey: r.SortKey, Value: r.Value})
	}
	if len(q.Conditions.value)+len(q.Delete.value) > 0 {
		return c.writeIf(q.HashKey, q.Conditions.value, rows, lifetime, unwrap(q.Delete.value))
	}
	return c.table.MultiSet(c.ctx, q.HashKey, rows, client.WithTTL(lifetime))
}

type rangeRequest struct {
	HashKey blob              `json:"hash_key"`
	Start   blob              `json:"start"`
	Stop    blob              `json:"stop"`
	Reverse optional[bool]    `json:"reverse"`
	Limit   optional[integer] `json:"limit"`
	After   blob              `json:"after"`
}

// remaining returns the part of the range that follows After, and false if that is empty.
func (q *rangeRequest) remaining() (r client.SortKeyRange, _ bool) {
	r.Start, r.Stop = q.Start, q.Stop
	switch {
	case q.After == nil:
	case !q.Reverse.value && slices.Compare(q.After, q.Start) >= 0:
		r.Start, r.StartExclusive = q.After, true
	case q.Reverse.value && (q.Stop == nil || slices.Compare(q.After, q.Stop) < 0):
		r.Stop = q.After
	}
	return r, r.Stop == nil || slices.Compare(r.Start, r.Stop) < 0 // the SDK takes an empty Stop for no bound
}

func readRange(c *call, q *rangeRequest) error {
	limit, err := limitOf(q.Limit)
	if err = cmp.Or(err, checkHashKey(q.HashKey)); err != nil {
		return err
	}
	answer, bytes := page{Rows: []row{}}, 0
	for r, some := q.remaining(); some; r, some = q.remaining() {
		step := client.ReadOptions{MaxRows: limit + 1 - len(answer.Rows), MaxBytes: stepBytes, Reverse: q.Reverse.value}
		before := bytes
		for kv, err := range c.table.ReadRange(c.ctx, q.HashKey, r, step) {
			if err != nil {
				return err
			}
			if len(answer.Rows) == limit || bytes >= pageBytes {
				answer.Next = q.After
				return c.replyRows(answer)
			}
			if err := c.addRow(&answer, rowOf(kv)); err != nil {
				return err
			}
			q.After = present(kv.SortKey)
			bytes += len(kv.SortKey) + len(kv.Value)
		}
		if bytes-before < stepBytes { // no limit has ended the step
			break
		}
	}
	return c.replyRows(answer)
}

type batchRequest struct {
	Keys []key `json:"keys"`
}

func batchGet(c *call, q *batchRequest) error {
	if err := checkCount("keys", len(q.Keys)); err != nil {
		return err
	}
	var keys []client.Key
	for i, k := range q.Keys {
		if k.HashKey == nil {
			return fail(codeInvalid, "keys[%d] needs a hash_key", i)
		}
		keys = append(keys, client.Key{HashKey: k.HashKey, SortKey: k.SortKey})
	}
	var answer batch
	bytes := 0
	for some := range slices.Chunk(keys, batchKeys) {
		values, err := c.table.BatchGet(c.ctx, some)
		if err != nil {
			return err
		}
		for _, v := range values {
			bytes += len(v)
			if bytes > pageBytes && len(keys) > 1 {
				return errAnswerTooLarge
			}
			if err := c.hold(rowBytes + len(v)); err != nil {
				return err
			}
			answer.Values = append(answer.Values, v)
		}
	}
	return c.replyRows(answer)
}

type scanRequest struct {
	After optional[string]  `json:"after"`
	Limit optional[integer] `json:"limit"`
}

func scan(c *call, q *scanRequest) error {
	limit, err := limitOf(q.Limit)
	if err != nil {
		return err
	}
	after := q.After.value
	errCursor := fail(codeInvalid, "after %.40q is not the next of a scan of this table: omit it for the first page", after)
	switch {
	case q.After.given && after == "":
		return errCursor
	case q.After.given && strings.Trim(after, "0123456789") == "": // its position was in the memory of a node
		return fail(codeInvalid, "after %.40q is a number, as gateways of 0.4.0 and older gave: omit it, and scan again from the first page", after)
	}
	found, next, err := c.table.ScanFrom(c.ctx, after, client.ScanOptions{BatchRows: limit, WithTTL: true})
	if failed, ok := errors.AsType[*client.Error](err); ok && failed.Attempt == 0 && q.After.given && errors.Is(err, client.ErrInvalid) {
		return errCursor
	} else if err != nil {
		return err
	}
	answer := page{Rows: []row{}}
	for _, r := range found {
		one := row{HashKey: present(r.HashKey), SortKey: present(r.SortKey), Value: present(r.Value)}
		if !r.Expires.IsZero() {
			one.Expires = r.Expires.Unix()
		}
		if err := c.addRow(&answer, one); err != nil {
			return err
		}
	}
	if next != "" {
		answer.Next = blob(next)
	}
	return c.replyRows(answer)
}
