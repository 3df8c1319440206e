package gateway

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/numbers"
)

// maxExpiry is how far away the SDK lets an expiry be.
const maxExpiry = numbers.MaxTTL

var errValueTooLarge = errorf("string exceeds maximum allowed size: see limits.write_request_bytes (1 MiB by default)")

// row is a key during an atomic update. Its values are replaced and never changed in place, so revert
// can undo a command from a copy of the row.
type row struct {
	key []byte // nil until a command names one
	client.Current
	changed  bool // its string
	assigned bool // the value of its string, and not only the expiry
	// hash is nil if no fields were read.
	hash     *hash
	edits    []edit
	expiries expiries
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
	if len(value) > maxCommandBytes {
		return errValueTooLarge
	}
	if value == nil {
		value = []byte{}
	}
	r.assigned = true
	return r.store(value, expires)
}

// renew replaces only the expiry of the string.
func (r *row) renew(expires time.Time) error { return r.store(r.Value, expires) }

func (r *row) store(value []byte, expires time.Time) error {
	if !expires.Equal(r.Expires) {
		switch over, err := r.isOver(expires); {
		case err != nil:
			return err
		case over:
			r.remove()
			return nil
		}
	}
	r.Value = value
	r.Expires = roundUp(expires)
	r.changed = true
	return nil
}

// isOver reports whether an expiry that a client asks for has passed.
func (r *row) isOver(expires time.Time) (bool, error) {
	left := expires.Sub(r.began.Truncate(time.Millisecond))
	if left > maxExpiry {
		return false, errorf("the expiry is more than %d years away", maxExpiry/(365*24*time.Hour))
	}
	return left <= 0 && !expires.IsZero(), nil
}

// revert undoes the changes since an earlier copy of the row.
func (r *row) revert(earlier row) {
	for _, e := range slices.Backward(r.edits[len(earlier.edits):]) {
		r.hash.fields[e.name] = e.before
	}
	*r = earlier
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

// kind returns the type of a key, as TYPE names it. A string comes before a hash.
func (c *call) kind(ctx context.Context, key []byte) (kind string, err error) {
	if c.row == nil && !c.hashes() {
		if found, err := c.table.Exists(ctx, key, nil); !found {
			return kindNone, err
		}
		return kindString, nil
	}
	err = c.view(ctx, key, func(r *row) (err error) {
		kind, err = r.kind()
		return err
	})
	return kind, err
}

// expiry scans the key's one row, because that returns the time of its expiry without its value.
func (c *call) expiry(ctx context.Context) (at time.Time, exists bool, err error) {
	if c.row != nil || c.hashes() {
		err = c.view(ctx, c.key(), func(r *row) (err error) {
			at, exists, err = r.keyExpiry()
			return err
		})
		return at, exists, err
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
		previous, done = r.Value, r.holds(a.check)
		if !done {
			return nil
		}
		if a.keepTTL {
			return r.set(a.value, r.Expires)
		}
		return r.set(a.value, a.expires)
	})
	return previous, done, err
}

// removeKey deletes the string and the hash of a key.
func (c *call) removeKey(ctx context.Context, key []byte) (existed bool, err error) {
	change := func(r *row) (err error) {
		existed, err = r.removeKey()
		return err
	}
	switch {
	case !c.hashes():
		_, existed, err = c.remove(ctx, key, client.Check{Type: client.CheckPresent})
	case c.row != nil:
		err = change(c.row)
	default:
		err = c.session.gateway.updates.do(ctx, c.table, key, wholeKey(nil), change)
	}
	return existed, err
}

// remove deletes a string if a check holds, and returns its value if the check asks for it.
func (c *call) remove(ctx context.Context, key []byte, check client.Check) (value []byte, removed bool, err error) {
	if c.row == nil {
		return conditional(c.table.CheckAndMutate(ctx, key, check, []client.Mutation{client.DeleteRow(nil)}))
	}
	value, removed = c.row.Value, c.row.holds(check)
	if removed {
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
		return c.table.Incr(ctx, c.key(), nil, amount, client.OnlyDecimal())
	}
	sum, ok := numbers.Add(c.row.Value, amount)
	if !ok {
		return 0, client.ErrInvalid
	}
	return sum, c.row.set(strconv.AppendInt(nil, sum, 10), c.row.Expires)
}

// view reads a key at one moment. look may run several times.
func (c *call) view(ctx context.Context, key []byte, look func(*row) error) error {
	if c.row != nil {
		return look(c.row)
	}
	err := updatedKey{c.table, string(key)}.alone(&update{ctx: ctx, needs: c.needs(), change: look})
	if failed, ok := errors.AsType[*client.Error](err); ok {
		failed.Op = strings.Replace(failed.Op, "update", "read", 1)
	}
	return err
}

// rewrite changes the call's key atomically. change may run several times, each with an empty reply.
// If it fails, the key stays as it was.
func (c *call) rewrite(ctx context.Context, change func(*row) error) error {
	if c.row != nil {
		return change(c.row) // within undoes a failure
	}
	return c.update(ctx, c.key(), c.needs(), change)
}

func (c *call) update(ctx context.Context, key []byte, needs need, change func(*row) error) error {
	return c.session.gateway.updates.do(ctx, c.table, key, needs, func(r *row) error {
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
func (c *call) atomically(ctx context.Context, key []byte, needs need, change func(*row) error) error {
	switch {
	case c.row != nil:
		return change(c.row)
	case key == nil:
		err := change(newRow(nil, client.Current{}))
		needed, ok := errors.AsType[keyNeeded](err)
		c.local = !ok
		if !ok {
			return err
		}
		key = needed
	}
	return c.update(ctx, key, needs, change)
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
	if r.key != nil {
		if err := r.require(c.needs()); err != nil {
			return nil, err
		}
	}
	before := *r
	c.row, c.buf = r, nil
	err := c.command.run(ctx, &c)
	if err != nil {
		r.revert(before)
	}
	if _, own := errors.AsType[redisError](err); err != nil && (!own || errors.Is(err, errSecondKey)) {
		return nil, err
	}
	return c.finish(err), nil
}
