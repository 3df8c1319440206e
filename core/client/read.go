package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// Get returns the value of a row, or [ErrNotFound] if the row does not exist or has expired. An
// empty value is returned as a non-nil slice.
func (t *Table) Get(ctx context.Context, hashKey, sortKey []byte) ([]byte, error) {
	return t.get(ctx, hashKey, sortKey, fromLeader)
}

func (t *Table) get(ctx context.Context, hashKey, sortKey []byte, from source) (_ []byte, err error) {
	ctx, end := t.begin(ctx, "get")
	defer end.with(&err)
	key, err := t.encode("get", hashKey, sortKey)
	if err != nil {
		return nil, err
	}
	var resp wire.ReadResponse
	q := keyed("get", wire.RPCGet, read, hashKey, sortKey, &wire.KeyRequest{Key: key}, &resp)
	q.from = from
	if err := t.do(ctx, q); err != nil {
		return nil, err
	}
	if err := t.status(q, resp.Error); err != nil {
		return nil, err
	}
	return own(resp.Value), nil
}

// own copies b out of a response buffer, which other responses share, so that retaining a small
// value does not pin the whole buffer. The result is never nil.
func own(b []byte) []byte { return append(make([]byte, 0, len(b)), b...) }

// NoTTL is the result of [Table.TTL] for a row that does not expire.
const NoTTL time.Duration = -1

// TTL returns a row's remaining time to live, or [NoTTL]. It is rounded down to whole seconds, but is
// at least one, so a write with that TTL keeps the expiry. TTL returns [ErrNotFound] if the row does
// not exist.
func (t *Table) TTL(ctx context.Context, hashKey, sortKey []byte) (_ time.Duration, err error) {
	ctx, end := t.begin(ctx, "ttl")
	defer end.with(&err)
	key, err := t.encode("ttl", hashKey, sortKey)
	if err != nil {
		return 0, err
	}
	var resp wire.TTLResponse
	q := keyed("ttl", wire.RPCTTL, read, hashKey, sortKey, &wire.KeyRequest{Key: key}, &resp)
	if err := t.do(ctx, q); err != nil {
		return 0, err
	}
	if err := t.status(q, resp.Error); err != nil {
		return 0, err
	}
	if resp.TTLSeconds < 0 {
		return NoTTL, nil
	}
	return time.Duration(max(resp.TTLSeconds-1, 1)) * time.Second, nil // a node counts the current second
}

// Exists reports whether a row exists, without transferring its value.
func (t *Table) Exists(ctx context.Context, hashKey, sortKey []byte) (bool, error) {
	_, err := t.TTL(ctx, hashKey, sortKey)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// SortKeyCount returns the number of rows with hashKey. The error matches [ErrUnavailable] if the
// server cannot count them within its time limit for one request; use [Table.Scan] then.
func (t *Table) SortKeyCount(ctx context.Context, hashKey []byte) (_ int64, err error) {
	const op = "sort_key_count"
	ctx, end := t.begin(ctx, op)
	defer end.with(&err)
	if err := t.checkHashKey(op, hashKey); err != nil {
		return 0, err
	}
	var resp wire.CountResponse
	q := keyed(op, wire.RPCSortkeyCount, read, hashKey, nil, &wire.KeyRequest{Key: hashKey}, &resp)
	if err := t.do(ctx, q); err != nil {
		return 0, err
	}
	if err := t.status(q, resp.Error); err != nil {
		return 0, err
	}
	if resp.Count < 0 { // the server stopped at its time limit for one request
		return 0, t.failed(q, &failure{code: statusPrefix + "TIMED_OUT"}, verdict{rule: countedTooLong}, errNoMore)
	}
	return resp.Count, nil
}

var countedTooLong = rule{outcome: ErrUnavailable, hint: "the hash key has too many rows for one request: count them with Scan"}

// FilterKind selects how a [Filter] matches its pattern.
type FilterKind int32

// The filter kinds match every key, or the keys that contain, begin with or end with the pattern.
const (
	NoFilter FilterKind = FilterKind(wire.FilterNone)
	Contains FilterKind = FilterKind(wire.FilterMatchAnywhere)
	Prefix   FilterKind = FilterKind(wire.FilterMatchPrefix)
	Suffix   FilterKind = FilterKind(wire.FilterMatchPostfix)
)

// Filter selects keys by a literal byte pattern. The zero value selects all keys. A Pattern without
// a Kind fails with [ErrInvalid].
type Filter struct {
	Kind    FilterKind
	Pattern []byte
}

// checkFilter refuses a filter that seems to select keys, and selects all. field names it in the error.
func (t *Table) checkFilter(op, field string, f Filter) error {
	if f.Kind == NoFilter && len(f.Pattern) > 0 {
		return invalid(op, t.name, "%s has a Pattern but no Kind: set Kind to Prefix, Suffix or Contains", field)
	}
	return nil
}

// SortKeyRange is a range of sort keys within one hash key, by default [Start, Stop). The zero
// value includes all sort keys.
type SortKeyRange struct {
	Start          []byte // lower bound; empty means from the first key
	Stop           []byte // upper bound; empty means through the last key
	StartExclusive bool   // exclude Start
	StopInclusive  bool   // include Stop
	Filter         Filter // applied to the sort keys in the range
}

// ReadOptions configures [Table.MultiGet], [Table.MultiGetRange] and [Table.ReadRange]. The server
// also limits each response, by default to 3,000 rows, and to 64 MiB for MultiGet or 30 MiB otherwise.
type ReadOptions struct {
	MaxRows  int  // maximum number of rows in the result; 0 or less sets no limit
	MaxBytes int  // ends the result once its sort keys and values reach this size; 0 or less sets no limit
	NoValues bool // return only sort keys, with empty values
	// Reverse reads from the end, so a limit keeps the last rows instead of the first. ReadRange then
	// returns the rows in descending order. MultiGet and MultiGetRange keep their usual order.
	Reverse bool
}

// MultiGet atomically reads the rows of hashKey with the given sort keys. It returns the rows that
// exist, in the order of sortKeys. complete is false if a limit in opts or on the server truncated
// the result. The error matches [ErrInvalid] if hashKey or sortKeys is empty.
func (t *Table) MultiGet(ctx context.Context, hashKey []byte, sortKeys [][]byte, opts ReadOptions) (rows []KeyValue, complete bool, err error) {
	return t.multiGetKeys(ctx, hashKey, sortKeys, opts, fromLeader)
}

func (t *Table) multiGetKeys(ctx context.Context, hashKey []byte, sortKeys [][]byte, opts ReadOptions, from source) ([]KeyValue, bool, error) {
	if len(sortKeys) == 0 {
		return nil, false, invalid("multi_get", t.name, "no sort keys: use MultiGetRange for all rows of a hash key")
	}
	if opts.Reverse {
		sortKeys = slices.Clone(sortKeys)
		slices.Reverse(sortKeys)
	}
	rows, complete, err := t.multiGet(ctx, &wire.MultiGetRequest{HashKey: hashKey, SortKeys: sortKeys}, opts, from)
	if opts.Reverse {
		slices.Reverse(rows)
	}
	return rows, complete, err
}

// MultiGetRange atomically reads the rows of hashKey whose sort keys are in r, in ascending order.
// complete is false if a limit in opts or on the server may have truncated the result. There is
// then at least one row. [Table.ReadRange] reads the rest too.
//
// The error matches [ErrUnavailable] if the server finds no row among the millions of expired or
// filtered ones that it can pass in a second. ReadRange gets past those.
func (t *Table) MultiGetRange(ctx context.Context, hashKey []byte, r SortKeyRange, opts ReadOptions) (rows []KeyValue, complete bool, err error) {
	return t.multiGet(ctx, r.request(hashKey, opts.Reverse), opts, fromLeader)
}

func (r SortKeyRange) request(hashKey []byte, reverse bool) *wire.MultiGetRequest {
	return &wire.MultiGetRequest{
		HashKey: hashKey, StartSortKey: r.Start, StopSortKey: r.Stop, StartInclusive: !r.StartExclusive, StopInclusive: r.StopInclusive,
		SortKeyFilterType: wire.FilterType(r.Filter.Kind), SortKeyFilterPattern: r.Filter.Pattern, Reverse: reverse,
	}
}

func (t *Table) multiGet(ctx context.Context, args *wire.MultiGetRequest, opts ReadOptions, from source) (_ []KeyValue, _ bool, err error) {
	ctx, end := t.begin(ctx, "multi_get")
	defer end.with(&err)
	resp, err := t.multiGetPage(ctx, args, opts, from, false)
	if err != nil {
		return nil, false, err
	}
	return ownRows(resp.KVs), resp.Error == wire.StatusOK, nil
}

var foundNoRow = rule{outcome: ErrUnavailable, hint: "the server stopped at its limit before it found a row: use ReadRange or Scan"}

// multiGetPage returns a response that is complete, has rows, or if resumable, says where to go on.
func (t *Table) multiGetPage(ctx context.Context, args *wire.MultiGetRequest, opts ReadOptions, from source, resumable bool) (*wire.MultiGetResponse, error) {
	const op = "multi_get"
	if err := t.checkHashKey(op, args.HashKey); err != nil {
		return nil, err
	}
	if err := t.checkFilter(op, "SortKeyRange.Filter", Filter{FilterKind(args.SortKeyFilterType), args.SortKeyFilterPattern}); err != nil {
		return nil, err
	}
	args.MaxKVCount, args.MaxKVSize = clampInt32(opts.MaxRows), clampInt32(opts.MaxBytes)
	args.NoValue = opts.NoValues
	var resp wire.MultiGetResponse
	q := keyed(op, wire.RPCMultiGet, read, args.HashKey, nil, args, &resp)
	q.bytes, q.from = bytesOf(args.SortKeys), from
	if err := t.do(ctx, q); err != nil {
		return nil, err
	}
	switch {
	case resp.Error != wire.StatusIncomplete:
		return &resp, t.status(q, resp.Error)
	case len(resp.KVs) > 0 || resumable && resp.Resume != "":
		return &resp, nil
	}
	return nil, t.failed(q, &failure{code: statusCode(resp.Error)}, verdict{rule: foundNoRow}, errNoMore)
}

// ownRows copies rows out of a response buffer; see own.
func ownRows(kvs []wire.KeyValue) []KeyValue {
	a := newArena(kvs)
	rows := make([]KeyValue, len(kvs))
	for i := range kvs {
		rows[i] = KeyValue{SortKey: a.copy(kvs[i].Key), Value: a.copy(kvs[i].Value)}
	}
	return rows
}

// arena is a single allocation for the rows of one response.
type arena []byte

func newArena(kvs []wire.KeyValue) arena {
	n := 0
	for i := range kvs {
		n += len(kvs[i].Key) + len(kvs[i].Value)
	}
	return make(arena, 0, n)
}

// copy returns a copy of b with no spare capacity, so that an append cannot overwrite its neighbour.
func (a *arena) copy(b []byte) []byte {
	at := len(*a)
	*a = append(*a, b...)
	return (*a)[at:len(*a):len(*a)]
}

func clampInt32(n int) int32 { return int32(min(max(n, 0), 1<<31-1)) }

func sameKey(a, b Key) bool {
	return bytes.Equal(a.HashKey, b.HashKey) && bytes.Equal(a.SortKey, b.SortKey)
}
