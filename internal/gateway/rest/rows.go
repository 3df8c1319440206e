package rest

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// maxRows are named in a request, or are in a page. defaultRows are in a page without a limit.
	maxRows, defaultRows = 1000, 100
	// pageBytes of keys and values end the page of a range, and are the most that other reads return.
	pageBytes = 8 << 20
	// batchKeys of a batch get are read at a time, which bounds what it holds before it notices pageBytes.
	batchKeys = 32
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

func (q *sortKeysRequest) sortKeys() (list [][]byte, _ error) {
	for _, k := range q.SortKeys {
		list = append(list, k)
	}
	return list, cmp.Or(checkHashKey(q.HashKey), checkCount("sort_keys", len(list)))
}

func getRows(c *call, q *sortKeysRequest) error {
	sortKeys, err := q.sortKeys()
	if err != nil {
		return err
	}
	found, complete, err := c.table.MultiGet(c.ctx, q.HashKey, sortKeys, client.ReadOptions{MaxBytes: pageBytes})
	if err != nil {
		return err
	} else if !complete { // (H4)
		return errAnswerTooLarge
	}
	answer := page{Rows: []row{}}
	for _, kv := range found {
		answer.Rows = append(answer.Rows, rowOf(kv))
	}
	return c.reply(answer)
}

func deleteRows(c *call, q *sortKeysRequest) error {
	sortKeys, err := q.sortKeys()
	if err != nil {
		return err
	}
	return c.table.MultiDelete(c.ctx, q.HashKey, sortKeys)
}

type putRequest struct {
	HashKey blob `json:"hash_key"`
	Rows    []struct {
		SortKey blob `json:"sort_key"`
		Value   blob `json:"value"`
	} `json:"rows"`
	TTL ttl `json:"ttl"`
}

func putRows(c *call, q *putRequest) error {
	lifetime, err := durationOf(q.TTL)
	if err = cmp.Or(err, checkHashKey(q.HashKey), checkCount("rows", len(q.Rows))); err != nil {
		return err
	}
	var rows []client.KeyValue
	for i, r := range q.Rows {
		if r.SortKey == nil || r.Value == nil {
			return fail(codeInvalid, "rows[%d] needs a sort_key and a value", i)
		}
		rows = append(rows, client.KeyValue{SortKey: r.SortKey, Value: r.Value})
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
	switch r.Start, r.Stop = q.Start, q.Stop; {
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
	r, some := q.remaining()
	if !some {
		return c.reply(answer)
	}
	for kv, err := range c.table.ReadRange(c.ctx, q.HashKey, r, client.ReadOptions{MaxRows: limit + 1, Reverse: q.Reverse.value}) {
		if err != nil {
			return err
		}
		if len(answer.Rows) == limit || bytes >= pageBytes {
			answer.Next = answer.Rows[len(answer.Rows)-1].SortKey
			break
		}
		answer.Rows, bytes = append(answer.Rows, rowOf(kv)), bytes+len(kv.SortKey)+len(kv.Value)
	}
	return c.reply(answer)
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
	var answer struct {
		Values []blob `json:"values"`
	}
	bytes := 0
	for some := range slices.Chunk(keys, batchKeys) {
		values, err := c.table.BatchGet(c.ctx, some)
		if err != nil {
			return err
		}
		for _, v := range values {
			if answer.Values, bytes = append(answer.Values, v), bytes+len(v); bytes > pageBytes && len(keys) > 1 {
				return errAnswerTooLarge
			}
		}
	}
	return c.reply(answer)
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
	var cursor uint64
	if q.After.given {
		if cursor, err = strconv.ParseUint(q.After.value, 10, 64); err != nil || cursor == 0 {
			return fail(codeInvalid, "after %.40q is not the next of a scan: omit it for the first page", q.After.value)
		}
	}
	found, cursor, err := c.table.ScanPage(c.ctx, cursor, client.ScanOptions{BatchRows: limit, WithTTL: true})
	if err != nil {
		return err
	}
	answer := page{Rows: make([]row, len(found))}
	for i, r := range found {
		if answer.Rows[i] = (row{HashKey: present(r.HashKey), SortKey: present(r.SortKey), Value: present(r.Value)}); !r.Expires.IsZero() {
			answer.Rows[i].Expires = r.Expires.Unix()
		}
	}
	if cursor != 0 {
		answer.Next = strconv.AppendUint(nil, cursor, 10)
	}
	return c.reply(answer)
}
