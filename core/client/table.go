package client

import (
	"context"
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Table is a handle of one table. It is safe for concurrent use.
type Table struct {
	client *Client
	name   string
	router router
}

func newTable(c *Client, name string) *Table {
	t := &Table{client: c, name: name}
	t.router.spawn = c.spawn
	t.router.query = func(ctx context.Context) (*route, error) { return c.queryRoute(ctx, name, t.router.vacate) }
	return t
}

// load waits for the first route, as long as ctx allows: a control plane that has just got a new leader knows all routes after some seconds.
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

// Name of the table.
func (t *Table) Name() string { return t.name }

// nameLease is how long FollowName relies on an answer. It asks again after half of that.
const nameLease = 2 * refreshPatience

// FollowName keeps the handle with the table that has its name. Requests address a table by its id,
// which a rename does not change, so a handle otherwise stays with a renamed table until it happens
// to need a new route. Call FollowName before each operation that must notice a rename. The error
// matches ErrTableNotFound if no table has the name, and ErrUnavailable while one is being created.
//
// It notices within two seconds, if the control plane answers within half a second. If that does not
// answer, the last answer stands, so that rows stay reachable. It asks at most twice a second, in the
// background, and waits only after a second without calls or after an error, for up to half a second.
func (t *Table) FollowName(ctx context.Context) error {
	r := &t.router
	age := nameLease
	if ended := r.ended.Load(); ended != nil && r.vacated.Load() == nil {
		age = time.Since(*ended)
	}
	if age >= nameLease/2 {
		if f := r.renew(r.current.Load()); f != nil && age >= nameLease {
			_ = f.await(ctx, time.Until(f.created.Add(refreshPatience))) // vacated has its answer
		}
	}
	if why := r.vacated.Load(); why != nil {
		return *why
	}
	return nil
}

// Partitions is the number of partitions, as far as the client knows.
func (t *Table) Partitions() int { return int(t.router.current.Load().count()) }

// KeyValue is a row below a hash key that is known.
type KeyValue struct {
	SortKey []byte
	Value   []byte
}

// Key names a row.
type Key struct {
	HashKey []byte
	SortKey []byte
}

// Row is a row with its whole key.
type Row struct {
	HashKey []byte
	SortKey []byte
	Value   []byte
	// Expires is set in scans that ask for it; the zero time means never.
	Expires time.Time
}

// WriteOption is an option of a write.
type WriteOption func(*writeOptions)

type writeOptions struct {
	ttl   time.Duration
	at    time.Time // of the expiry, in place of ttl
	clear bool
}

// WithTTL makes the written rows expire after d, counted in whole seconds and rounded up; d of 0 means never, unless the table has a
// default. For Incr, 0 keeps what the counter has.
func WithTTL(d time.Duration) WriteOption {
	return func(o *writeOptions) { o.ttl, o.at = d, time.Time{} }
}

// WithExpiry makes the written rows expire at t, rounded up to a whole second. They never expire
// early, whereas WithTTL counts from the start of the current second. If t has passed, the rows are
// expired at once. The zero time, as in Row.Expires, is WithTTL(0).
func WithExpiry(t time.Time) WriteOption { return func(o *writeOptions) { o.ttl, o.at = 0, t } }

// ClearTTL makes Incr take the expiry off an existing counter. For other writes it changes nothing: they never keep an expiry.
func ClearTTL() WriteOption { return func(o *writeOptions) { o.clear = true } }

// maxTTL is the longest: expiry times are seconds since 2016 in 31 bits on the wire of older servers, which is the year 2084.
const maxTTL = 40 * 365 * 24 * time.Hour

// expiry is the expiry time of rows written now: 0 for never, in seconds since keys.EpochUnixSeconds.
func (t *Table) expiry(op string, opts []WriteOption) (int32, writeOptions, error) {
	if len(opts) == 0 {
		return 0, writeOptions{}, nil
	}
	var o writeOptions
	for _, set := range opts {
		set(&o)
	}
	if !o.at.IsZero() {
		expires, err := t.expiryAt(op, o.at)
		return expires, o, err
	}
	if o.ttl < 0 || o.ttl > maxTTL {
		return 0, o, invalid(op, t.name, "TTL of %s: want 0 to %s", o.ttl, maxTTL)
	}
	if o.ttl == 0 {
		return 0, o, nil
	}
	seconds := uint32((o.ttl + time.Second - 1) / time.Second)
	return int32(keys.ExpiryNow(time.Now()) + seconds), o, nil
}

// expiryAt is the expiry time of rows that must live until at.
func (t *Table) expiryAt(op string, at time.Time) (int32, error) {
	switch left := time.Until(at); {
	case left <= 0:
		return 1, nil // the earliest, since 0 is never
	case left > maxTTL:
		return 0, invalid(op, t.name, "the expiry is more than %d years away", maxTTL/(365*24*time.Hour))
	}
	return int32(keys.ExpiryNow(at.Add(time.Second - 1))), nil
}

// encode makes the key of a row.
func (t *Table) encode(op string, hashKey, sortKey []byte) ([]byte, error) {
	if err := keys.CheckHashKey(hashKey); err != nil {
		return nil, invalid(op, t.name, "%w", err)
	}
	return keys.Encode(hashKey, sortKey), nil
}

// checkHashKey refuses a hash key that operations on several rows can't have.
func (t *Table) checkHashKey(op string, hashKey []byte) error {
	if len(hashKey) == 0 {
		return invalid(op, t.name, "the hash key is empty: such rows are placed by their sort keys and cannot be accessed together")
	}
	if err := keys.CheckHashKey(hashKey); err != nil {
		return invalid(op, t.name, "%w", err)
	}
	return nil
}

// keyed makes the request about one row.
func keyed(op, rpc string, c class, hashKey, sortKey []byte, args, result wire.Message) *request {
	return &request{op: op, rpc: rpc, class: c, hash: keys.Hash(keys.RouteKey(hashKey, sortKey)), args: args, result: result}
}
