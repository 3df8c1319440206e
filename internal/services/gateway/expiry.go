package gateway

import (
	"context"
	"errors"
	"math"
	"strconv"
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

// parse returns the time that an argument means at the time now.
func (f timeFormat) parse(c *call, arg []byte, now time.Time, mustBePositive bool) (time.Time, error) {
	n, ok := parseInteger(arg)
	if !ok {
		return time.Time{}, errNotInteger
	}
	var base int64
	if f.relative {
		base = now.UnixMilli()
	}
	if n > (math.MaxInt64-base)/f.unitMillis || n < math.MinInt64/f.unitMillis || mustBePositive && n <= 0 {
		return time.Time{}, errorf("invalid expire time in '%s' command", c.command.name)
	}
	return time.UnixMilli(base + n*f.unitMillis), nil
}

// What TTL and its variants answer instead of a time.
const (
	ttlOfMissingKey   = -2
	ttlOfPermanentKey = -1
)

// showExpiry returns TTL, PTTL, EXPIRETIME or PEXPIRETIME.
func showExpiry(f timeFormat) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		at, exists, err := c.expiry(ctx)
		c.integer(f.show(at, exists, c.now()))
		return err
	}
}

func (f timeFormat) show(at time.Time, exists bool, now time.Time) int64 {
	switch {
	case !exists:
		return ttlOfMissingKey
	case at.IsZero():
		return ttlOfPermanentKey
	case f.relative:
		return max(at.Sub(now).Milliseconds(), 1) / f.unitMillis // it was alive at the node
	}
	return at.UnixMilli() / f.unitMillis
}

// expiryConditions are the options of EXPIRE.
type expiryConditions struct{ nx, xx, gt, lt bool }

func parseConditions(options [][]byte) (e expiryConditions, _ error) {
	flags := map[string]*bool{"nx": &e.nx, "xx": &e.xx, "gt": &e.gt, "lt": &e.lt}
	for _, option := range options {
		flag := flags[keyword(option)]
		if flag == nil {
			return e, errorf("Unsupported option %s", clip(option))
		}
		*flag = true
	}
	switch {
	case e.nx && (e.xx || e.gt || e.lt):
		return e, errorf("NX and XX, GT or LT options at the same time are not compatible")
	case e.gt && e.lt:
		return e, errorf("GT and LT options at the same time are not compatible")
	}
	return e, nil
}

func (e expiryConditions) allow(old, next time.Time) bool {
	if old.IsZero() { // it counts as infinite
		return !e.xx && !e.gt
	}
	next = roundUp(next)
	return !e.nx && (!e.gt || next.After(old)) && (!e.lt || next.Before(old))
}

// expire returns EXPIRE or one of its variants.
func expire(format timeFormat) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		conditions, err := parseConditions(c.args[2:])
		if err != nil {
			return err
		}
		at, err := format.parse(c, c.args[1], c.now(), false)
		if err != nil {
			return err
		}
		if past := time.UnixMilli(0); at.Before(past) { // the zero time would mean never
			at = past
		}
		var done bool
		err = c.rewrite(ctx, func(r *row) error {
			old, exists, err := r.keyExpiry()
			if done = exists && conditions.allow(old, at); !done || err != nil {
				return err
			}
			return r.expireKey(at)
		})
		if errors.Is(err, client.ErrUnsupported) && len(c.args) == 2 && !c.hashes() {
			done, err = c.expireOnOldNode(ctx, at)
		}
		c.flag(done)
		return err
	}
}

// expireOnOldNode serves release 0.2.0, which has no client.Table.Update. The write is conditional on
// the value, so it neither undoes a concurrent write nor revives a deleted key.
func (c *call) expireOnOldNode(ctx context.Context, at time.Time) (existed bool, err error) {
	value, err := c.load(ctx)
	for err == nil && value != nil && !existed { // until ctx ends
		unchanged := client.Check{Type: client.CheckBytesEqual, Operand: value, ReturnValue: true}
		value, existed, err = c.assign(ctx, c.key(), assignment{value: value, check: unchanged, expires: at})
	}
	return existed, err
}

func persist(ctx context.Context, c *call) error {
	return c.rewrite(ctx, func(r *row) error {
		key, _, err := r.keyExpiry()
		if err != nil {
			return err
		}
		expiring, edits := !key.IsZero(), len(r.edits)
		err = r.expireKey(time.Time{})
		c.flag(expiring || len(r.edits) > edits)
		return err
	})
}

func getExpiring(ctx context.Context, c *call) error {
	if len(c.args) == 1 {
		return get(ctx, c)
	}
	format, timed := setExpiries[keyword(c.args[1])]
	if !(timed && len(c.args) == 3 || keyword(c.args[1]) == "persist" && len(c.args) == 2) {
		return errSyntax
	}
	return c.rewrite(ctx, func(r *row) (err error) {
		c.value(r.Value)
		if r.Value == nil || !timed && r.Expires.IsZero() {
			return nil
		}
		var at time.Time
		if timed {
			if at, err = format.parse(c, c.args[2], c.now(), true); err != nil {
				return err
			}
		}
		return r.renew(at)
	})
}

func serverTime(_ context.Context, c *call) error {
	now := time.Now()
	c.array(2)
	c.text(strconv.FormatInt(now.Unix(), 10))
	c.text(strconv.Itoa(now.Nanosecond() / 1000))
	return nil
}
