package gateway

import (
	"bytes"
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/node/kv"
)

// maxExpiry is how far away the SDK lets an expiry be.
const maxExpiry = 40 * 365 * 24 * time.Hour

var errValueTooLarge = errorf("string exceeds maximum allowed size: see limits.write_request_bytes")

// row is a key during an atomic update. Its value is replaced and never changed in place, so a copy
// of a row can undo a command.
type row struct {
	key []byte // nil until a command names one
	client.Current
	changed bool
	// began is the time of all its commands, so that a PTTL that is written back keeps the expiry.
	began time.Time
}

func newRow(key []byte, current client.Current) *row {
	return &row{key: key, Current: current, began: time.Now()}
}

// now is the time of a call, in whole milliseconds.
func (c *call) now() time.Time {
	if c.row != nil {
		return c.row.began.Truncate(time.Millisecond)
	}
	return time.Now().Truncate(time.Millisecond)
}

// set replaces the value and the expiry, which it rounds as the SDK does.
func (r *row) set(value []byte, expires time.Time) error {
	switch left := expires.Sub(r.began.Truncate(time.Millisecond)); {
	case len(value) > maxCommandBytes:
		return errValueTooLarge
	case expires.IsZero(), expires.Equal(r.Expires):
	case left <= 0:
		r.remove()
		return nil
	case left > maxExpiry:
		return errorf("the expiry is more than %d years away", maxExpiry/(365*24*time.Hour))
	}
	if value == nil {
		value = []byte{}
	}
	r.Value, r.Expires, r.changed = value, roundUp(expires), true
	return nil
}

func roundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second) }

func (r *row) remove() {
	r.Value, r.Expires, r.changed = nil, time.Time{}, r.changed || r.Value != nil
}

// holds evaluates the conditions that commands use.
func (r *row) holds(check client.Check) bool {
	switch check.Type {
	case client.CheckAbsent:
		return r.Value == nil
	case client.CheckPresent:
		return r.Value != nil
	case client.CheckBytesEqual:
		return r.Value != nil && bytes.Equal(r.Value, check.Operand)
	}
	return true
}

// The following are all that commands do with keys. Each is one request, or within a script or a
// transaction, works on the call's row.

// load returns the value of the call's key, or nil if it does not exist.
func (c *call) load(ctx context.Context) ([]byte, error) {
	if c.row != nil {
		return c.row.Value, nil
	}
	value, err := c.table.Get(ctx, c.key(), nil)
	if errors.Is(err, client.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

func (c *call) exists(ctx context.Context, key []byte) (bool, error) {
	if c.row != nil {
		return c.row.Value != nil, nil
	}
	return c.table.Exists(ctx, key, nil)
}

// expiry scans the key's one row, because that returns the time of its expiry without its value.
func (c *call) expiry(ctx context.Context) (at time.Time, exists bool, _ error) {
	if c.row != nil {
		return c.row.Expires, c.row.Value != nil, nil
	}
	emptySortKey := client.SortKeyRange{Stop: []byte{0}}
	for row, err := range c.table.Scan(ctx, c.key(), emptySortKey, client.ScanOptions{NoValues: true, WithTTL: true}) {
		return row.Expires, err == nil, err
	}
	return at, false, nil
}

// assignment is a write of one value.
type assignment struct {
	value   []byte
	check   client.Check // the zero Check always holds
	expires time.Time    // zero = never
	keepTTL bool
}

// assign returns whether the check held, and the previous value if the check asks for it.
func (c *call) assign(ctx context.Context, key []byte, a assignment) (previous []byte, done bool, err error) {
	if c.row != nil || a.keepTTL {
		return c.assignRow(ctx, a)
	}
	var opts []client.WriteOption
	if !a.expires.IsZero() {
		opts = append(opts, client.WithExpiry(a.expires))
	}
	if a.check.Type == client.CheckAlways && !a.check.ReturnValue { // this needs no role to read
		return nil, true, c.table.Set(ctx, key, nil, a.value, opts...)
	}
	return conditional(c.table.CheckAndSet(ctx, key, a.check, nil, a.value, opts...))
}

func (c *call) assignRow(ctx context.Context, a assignment) (previous []byte, done bool, err error) {
	err = c.rewrite(ctx, func(r *row) error {
		if previous, done = r.Value, r.holds(a.check); !done {
			return nil
		}
		if a.keepTTL {
			return r.set(a.value, r.Expires)
		}
		return r.set(a.value, a.expires)
	})
	return previous, done, err
}

// remove deletes a key if a check holds, and returns its value if the check asks for it.
func (c *call) remove(ctx context.Context, key []byte, check client.Check) (value []byte, removed bool, err error) {
	if c.row == nil {
		return conditional(c.table.CheckAndMutate(ctx, key, check, []client.Mutation{client.DeleteRow(nil)}))
	}
	if value, removed = c.row.Value, c.row.holds(check); removed {
		c.row.remove()
	}
	return value, removed, nil
}

// conditional turns a failed condition from an error into a result.
func conditional(checked client.Checked, err error) (previous []byte, held bool, _ error) {
	if errors.Is(err, client.ErrConditionFailed) {
		return checked.Value, false, nil
	}
	return checked.Value, err == nil, err
}

// add increments the call's key. The error matches client.ErrInvalid for no integer or an overflow.
func (c *call) add(ctx context.Context, amount int64) (sum int64, _ error) {
	if c.row == nil {
		return c.table.Incr(ctx, c.key(), nil, amount)
	}
	old, ok := kv.ParseInt(c.row.Value)
	if !ok && len(c.row.Value) > 0 || amount > 0 && old > math.MaxInt64-amount || amount < 0 && old < math.MinInt64-amount {
		return 0, client.ErrInvalid
	}
	return old + amount, c.row.set(strconv.AppendInt(nil, old+amount, 10), c.row.Expires)
}

// rewrite changes the call's key atomically. change may run several times, each with an empty reply.
// If it fails, the key stays as it was.
func (c *call) rewrite(ctx context.Context, change func(*row) error) error {
	if c.row != nil {
		return change(c.row) // within undoes a failure
	}
	return c.update(ctx, c.key(), change)
}

func (c *call) update(ctx context.Context, key []byte, change func(*row) error) error {
	return c.session.gateway.updates.do(ctx, c.table, key, func(r *row) error {
		c.buf = nil
		return change(r)
	})
}

// errSecondKey has the code with which Redis Cluster refuses keys of different slots.
const errSecondKey = redisError("CROSSSLOT this must be atomic, which Pegasus is for one key, and it uses a second")

// keyNeeded says which key a command wants of a row that has none yet.
type keyNeeded []byte

func (keyNeeded) Error() string { return errSecondKey.Error() }

// atomically is like rewrite, for a script or a transaction. If its key is not known, it runs without
// one until it names it, and then again.
func (c *call) atomically(ctx context.Context, key []byte, change func(*row) error) error {
	switch {
	case c.row != nil:
		return change(c.row)
	case key == nil:
		err := change(newRow(nil, client.Current{}))
		needed, ok := errors.AsType[keyNeeded](err)
		if c.local = !ok; !ok {
			return err
		}
		key = needed
	}
	return c.update(ctx, key, change)
}

// within runs a command of a script or a transaction, and returns its reply. The error is one that
// must end all of it.
func (c call) within(ctx context.Context, r *row) (reply []byte, _ error) {
	for _, key := range c.command.keys(c.args) {
		if r.key == nil {
			return nil, keyNeeded(key)
		} else if !bytes.Equal(key, r.key) {
			return nil, errSecondKey
		}
	}
	before := *r
	c.row, c.buf = r, nil
	err := c.command.run(ctx, &c)
	if err != nil {
		*r = before
	}
	if _, own := errors.AsType[redisError](err); err != nil && (!own || errors.Is(err, errSecondKey)) {
		return nil, err
	}
	return c.finish(err), nil
}
