package gateway

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// timeFormat says how a command gives an expiry.
type timeFormat struct {
	unitMillis int64
	relative   bool // to now, and not to 1970
}

var (
	inSeconds      = timeFormat{1000, true}
	inMilliseconds = timeFormat{1, true}
	atSeconds      = timeFormat{1000, false}
	atMilliseconds = timeFormat{1, false}
)

// parse returns the time that an argument means.
func (f timeFormat) parse(command string, arg []byte, mustBePositive bool) (time.Time, error) {
	n, ok := parseInteger(arg)
	if !ok {
		return time.Time{}, errNotInteger
	}
	var base int64
	if f.relative {
		base = time.Now().UnixMilli()
	}
	if n > (math.MaxInt64-base)/f.unitMillis || n < math.MinInt64/f.unitMillis || mustBePositive && n <= 0 {
		return time.Time{}, errorf("invalid expire time in '%s' command", command)
	}
	return time.UnixMilli(base + n*f.unitMillis), nil
}

// writeOptions returns the expiry of a new value. It is a point in time because client.WithTTL counts
// from the start of the current second, and a lock must not be released early (R4).
func (f timeFormat) writeOptions(command string, arg []byte) ([]client.WriteOption, error) {
	at, err := f.parse(command, arg, true)
	return []client.WriteOption{client.WithExpiry(at)}, err
}

// What TTL and PTTL answer instead of a time.
const (
	ttlOfMissingKey   = -2
	ttlOfPermanentKey = -1
)

func secondsToLive(ctx context.Context, c *call) error {
	ttl, err := c.table.TTL(ctx, c.key(), nil)
	switch {
	case errors.Is(err, client.ErrNotFound):
		c.integer(ttlOfMissingKey)
		return nil
	case ttl == client.NoTTL:
		c.integer(ttlOfPermanentKey)
	default:
		// A node counts the current second as a whole one. Only the others are certain to remain.
		c.integer(int64(max(ttl-time.Second, 0) / time.Second))
	}
	return err
}

// millisecondsToLive scans the key's one row, because only a scan returns the time of an expiry.
func millisecondsToLive(ctx context.Context, c *call) error {
	left := int64(ttlOfMissingKey)
	emptySortKey := client.SortKeyRange{Stop: []byte{0}}
	for row, err := range c.table.Scan(ctx, c.key(), emptySortKey, client.ScanOptions{NoValues: true, WithTTL: true}) {
		switch {
		case err != nil:
			return err
		case row.Expires.IsZero():
			left = ttlOfPermanentKey
		default:
			left = max(time.Until(row.Expires).Milliseconds(), 1) // it was alive at the node
		}
	}
	c.integer(left)
	return nil
}

// expire returns EXPIRE or one of its variants.
func expire(format timeFormat) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		if len(c.args) > 2 {
			return errorf("%s with NX, XX, GT or LT is not supported: %s", c.command.name, readsExpiry)
		}
		at, err := format.parse(c.command.name, c.args[1], false)
		if err != nil {
			return err
		}
		var existed bool
		if at.After(time.Now()) {
			existed, err = c.setExpiry(ctx, at)
		} else {
			_, existed, err = remove(ctx, c.table, c.key(), false)
		}
		c.flag(existed)
		return err
	}
}

// setExpiry rewrites a value with another expiry, which is the only way to change it. The write is
// conditional on the value, so it neither undoes a concurrent write nor revives a deleted key.
func (c *call) setExpiry(ctx context.Context, at time.Time) (existed bool, err error) {
	value, err := c.load(ctx)
	var resume func()
	for lost := false; err == nil && value != nil && !existed; lost = true { // until ctx ends
		if lost && resume == nil {
			resume = c.session.gateway.pauses.begin(c.key())
		}
		value, existed, err = c.assign(ctx, assignment{
			value:  value,
			check:  client.Check{Type: client.CheckBytesEqual, Operand: value, ReturnValue: true},
			expiry: []client.WriteOption{client.WithExpiry(at)},
		})
	}
	if resume != nil {
		resume()
	}
	if errors.Is(err, client.ErrTooLarge) {
		return false, errorf("%s sends the value twice, which exceeds limits.write_request_bytes: use SET with EX",
			c.command.name)
	}
	return existed, err
}
