package client

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Table is a handle for reading and writing one table. Get one from [Client.Table] or
// [Client.CreateTable]. A Table is safe for concurrent use, and does not need to be closed.
type Table struct {
	client *Client
	name   string
	router router
	// sites chooses among several sites. It is nil in a client of one cluster until that redirects.
	sites atomic.Pointer[follower]
	// nearest maps each partition that has had a stale read, as a fixed, to its *nearest.
	nearest sync.Map
}

func newTable(c *Client, name string) *Table {
	t := &Table{client: c, name: name}
	t.router.spawn = c.spawn
	t.router.query = t.queryRoute
	if len(c.opts.Sites) > 0 {
		t.sites.Store(followSites(t))
	}
	return t
}

// queryRoute is the router's query.
func (t *Table) queryRoute(ctx context.Context) (r *route, err error) {
	c := t.client
	if f := t.sites.Load(); f != nil {
		r, err = f.route(ctx)
	} else if r, err = c.queryRoute(ctx, c.metas, &wire.QueryCfgRequest{AppName: t.name, WithSite: true}, t.router.vacate); err == nil {
		if to := redirection(r.answer.Site); to != nil {
			t.sites.Store(followRedirection(t, r, to))
		}
	}
	if old := t.router.current.Load(); err == nil && old != nil && old.site.differs(r.site) && c.opts.OnMove != nil {
		c.opts.OnMove(moveBetween(t.name, old, r))
	}
	return r, err
}

// hurry makes a table that follows sites ask them often for a while, because a request has failed.
func (t *Table) hurry() {
	if f := t.sites.Load(); f != nil {
		f.hurry()
	}
}

// load waits for the first route, and retries until ctx ends: a new meta leader needs a few seconds
// to learn all routes.
func (t *Table) load(ctx context.Context) error {
	for t.router.current.Load() == nil {
		f := t.router.renew(nil)
		if f == nil {
			return nil
		}
		select {
		case <-f.done:
		case <-ctx.Done():
			return &Error{Op: "open_table", Table: t.name, Partition: -1, Outcome: ErrUnavailable, Cause: ctx.Err()}
		}
		if f.err != nil && (!errors.Is(f.err, ErrUnavailable) || ctx.Err() != nil) {
			return f.err
		}
	}
	return nil
}

// Name returns the name under which the table was opened.
func (t *Table) Name() string { return t.name }

// nameLease is how long FollowName trusts a lookup. It starts the next one after half that time.
const nameLease = 2 * refreshPatience

// FollowName points the handle at the table that currently has its name. Requests address a table
// by id, which a rename does not change, so a handle otherwise keeps using a renamed table until
// its next route refresh. Call FollowName before each operation that must notice a rename. The
// error matches [ErrTableNotFound] if no table has the name, and [ErrUnavailable] while one is
// being created.
//
// FollowName notices a change within two seconds if the meta servers respond within half a second.
// If they do not respond, the last result remains in effect, so that rows stay reachable. Lookups
// run in the background, normally at most twice a second. A call blocks, for up to half a second,
// only after a second without calls or after an error.
func (t *Table) FollowName(ctx context.Context) error {
	r := &t.router
	age := nameLease
	if ended := r.ended.Load(); ended != nil && r.vacated.Load() == nil {
		age = time.Since(*ended)
	}
	if age >= nameLease/2 {
		if f := r.renew(r.current.Load()); f != nil && age >= nameLease {
			_ = f.await(ctx, time.Until(f.created.Add(refreshPatience))) // the result is in vacated
		}
	}
	if why := r.vacated.Load(); why != nil {
		return *why
	}
	return nil
}

// Partitions returns the partition count in the client's cached route, which can lag a split.
func (t *Table) Partitions() int { return int(t.router.current.Load().count()) }

// KeyValue is a row in an operation on one hash key.
type KeyValue struct {
	SortKey []byte
	Value   []byte
}

// Key identifies a row.
type Key struct {
	HashKey []byte
	SortKey []byte
}

// Row is a row with its full key.
type Row struct {
	HashKey []byte
	SortKey []byte
	Value   []byte
	// Expires is the row's expiry, or the zero time if it has none. A scan sets it only with
	// [ScanOptions.WithTTL]. [Table.BatchSet] stores it.
	Expires time.Time
}

// WriteOption configures a write. [WithTTL], [WithExpiry] and [ClearTTL] set the expiry of the
// written rows, and the last of them applies. In a table with the setting default_ttl, a row that
// would be written without an expiry gets that TTL instead.
type WriteOption func(*writeOptions)

type writeOptions struct {
	ttl     time.Duration
	at      time.Time // absolute expiry, used instead of ttl
	clear   bool
	decimal bool
}

// WithTTL makes the written rows expire after d on the client's clock. The expiry is rounded up to a
// whole second, so they live up to a second longer, and never shorter. A d of 0 sets no expiry, and makes
// [Table.Incr] keep the existing one. If d is negative or over 40 years, the write fails with
// [ErrInvalid].
func WithTTL(d time.Duration) WriteOption {
	return func(o *writeOptions) { o.ttl, o.at = d, time.Time{} }
}

// WithExpiry makes the written rows expire at t, rounded up to a whole second. If t has passed,
// they expire immediately; if it is over 40 years away, the write fails with [ErrInvalid]. The zero
// time, as in [Row.Expires], is equivalent to WithTTL(0).
func WithExpiry(t time.Time) WriteOption { return func(o *writeOptions) { o.ttl, o.at = 0, t } }

// ClearTTL writes rows without an expiry. That is the default, except that [Table.Incr] otherwise
// keeps the counter's expiry. In Incr, ClearTTL also overrides the options that follow it.
func ClearTTL() WriteOption {
	return func(o *writeOptions) { *o = writeOptions{clear: true, decimal: o.decimal} }
}

// OnlyDecimal makes a write fail with [ErrInvalid] for a value that [Table.Incr] would not write
// itself, such as "", " 1" or "010". Incr tests the stored value, which nodes of release 0.3.0 or
// older cannot do. Other writes test the values that they are given.
func OnlyDecimal() WriteOption { return func(o *writeOptions) { o.decimal = true } }

// checkValue applies OnlyDecimal to the value of a row that is about to be written.
func (t *Table) checkValue(op string, o writeOptions, sortKey, value []byte) error {
	if !o.decimal {
		return nil
	}
	if n, err := strconv.ParseInt(string(value), 10, 64); err == nil && strconv.FormatInt(n, 10) == string(value) {
		return nil
	}
	return invalid(op, t.name, "the value for sort key %.64q is not a decimal integer: use strconv.FormatInt, or omit OnlyDecimal",
		string(sortKey)) // a copy, so that the keys of all writes need not be on the heap
}

// maxTTL is the longest TTL. Older servers receive an expiry as 31 bits of seconds since 2016,
// which overflow in 2084.
const maxTTL = 40 * 365 * 24 * time.Hour

// expiry returns the expiry of rows written now, in seconds since keys.EpochUnixSeconds, or 0 for
// none.
func (t *Table) expiry(op string, opts []WriteOption) (int32, writeOptions, error) {
	if len(opts) == 0 {
		return 0, writeOptions{}, nil
	}
	var o writeOptions
	for _, set := range opts {
		set(&o)
	}
	if !o.at.IsZero() {
		expires, err := t.expiryAt(op, o.at, time.Now())
		return expires, o, err
	}
	if o.ttl < 0 || o.ttl > maxTTL {
		return 0, o, invalid(op, t.name, "TTL of %s: want 0 to %s", o.ttl, maxTTL)
	}
	if o.ttl == 0 {
		return 0, o, nil
	}
	return roundUp(time.Now().Add(o.ttl)), o, nil
}

func roundUp(at time.Time) int32 { return int32(keys.ExpiryNow(at.Add(time.Second - 1))) }

// expiryAt returns the expiry of rows that must live until at.
func (t *Table) expiryAt(op string, at, now time.Time) (int32, error) {
	switch left := at.Sub(now); {
	case left <= 0:
		return 1, nil // the earliest, since 0 is never
	case left > maxTTL:
		return 0, invalid(op, t.name, "the expiry is more than %d years away", maxTTL/(365*24*time.Hour))
	}
	return roundUp(at), nil
}

// encode validates and encodes the key of a row.
func (t *Table) encode(op string, hashKey, sortKey []byte) ([]byte, error) {
	if err := keys.CheckHashKey(hashKey); err != nil {
		return nil, invalid(op, t.name, "%w", err)
	}
	return keys.Encode(hashKey, sortKey), nil
}

// checkHashKey validates the hash key of a multi-row operation, which must not be empty.
func (t *Table) checkHashKey(op string, hashKey []byte) error {
	if len(hashKey) == 0 {
		return invalid(op, t.name, "the hash key is empty: such rows are placed by their sort keys and cannot be accessed together")
	}
	if err := keys.CheckHashKey(hashKey); err != nil {
		return invalid(op, t.name, "%w", err)
	}
	return nil
}

// keyed returns a request that is routed by the given key.
func keyed(op, rpc string, c class, hashKey, sortKey []byte, args, result wire.Message) *request {
	return &request{op: op, rpc: rpc, class: c, hash: keys.Hash(keys.RouteKey(hashKey, sortKey)), args: args, result: result}
}
