package gateway

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// parallelKeys of one command are worked on at a time.
	parallelKeys = 64
	// maxReplyBytes of values fail a command.
	maxReplyBytes = 64 << 20
)

var errReplyTooLarge = errorf("the reply exceeds %d MiB: ask for fewer keys at a time", maxReplyBytes>>20)

func mget(ctx context.Context, c *call) error {
	c.array(len(c.args))
	for some := range slices.Chunk(c.args, parallelKeys) {
		values, err := c.loadAll(ctx, some)
		if err != nil {
			return err
		}
		for _, value := range values {
			c.value(value)
			if len(c.buf) > maxReplyBytes {
				return errReplyTooLarge
			}
		}
	}
	return nil
}

func (c *call) loadAll(ctx context.Context, keys [][]byte) ([][]byte, error) {
	if c.row != nil {
		return slices.Repeat([][]byte{c.row.Value}, len(keys)), nil
	}
	rows := make([]client.Key, len(keys))
	for i, key := range keys {
		rows[i].HashKey = key
	}
	return c.table.BatchGet(ctx, rows)
}

func mset(ctx context.Context, c *call) error {
	var keys [][]byte
	last := map[string][]byte{}
	for pair := range slices.Chunk(c.args, 2) {
		if _, seen := last[string(pair[0])]; !seen {
			keys = append(keys, pair[0])
		}
		last[string(pair[0])] = pair[1]
	}
	err := c.countEach(keys, func(i int) (done bool, err error) {
		_, done, err = c.assign(ctx, keys[i], assignment{value: last[string(keys[i])]})
		return done, err
	})
	c.buf = nil
	c.ok()
	return err
}

// msetNX has only one key, perhaps several times.
func msetNX(ctx context.Context, c *call) error {
	c.args = c.args[len(c.args)-2:]
	return setNX(ctx, c)
}

func exists(ctx context.Context, c *call) error {
	return c.countEach(c.args, func(i int) (bool, error) {
		kind, err := c.kind(ctx, c.args[i])
		return kind != kindNone, err
	})
}

func del(ctx context.Context, c *call) error {
	return c.countEach(c.args, func(i int) (bool, error) { return c.removeKey(ctx, c.args[i]) })
}

// countEach runs one independent part of a command for each key, and replies with the number of parts
// that return true.
func (c *call) countEach(keys [][]byte, part func(i int) (bool, error)) error {
	counted, errs := make([]bool, len(keys)), make([]error, len(keys))
	c.session.gateway.workers.inKeyOrder(len(keys), parallelKeys, func(i int) []byte { return keys[i] }, func(i int) {
		counted[i], errs[i] = part(i)
	})
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	c.integer(int64(len(slices.DeleteFunc(counted, func(yes bool) bool { return !yes }))))
	return c.partsFailed(errs, len(keys))
}

// partsFailed returns the error of a command of which some parts have failed, or nil for none.
func (c *call) partsFailed(errs []error, parts int) error {
	if len(errs) == 0 {
		return nil
	}
	if c.command.writes && len(errs) < parts { // R3
		return redisError(fmt.Sprintf("OUTCOMEUNKNOWN %d of %d writes failed, and the others took effect: %s",
			len(errs), parts, errorText(errs[0])))
	}
	unknown := slices.IndexFunc(errs, func(err error) bool { return strings.HasPrefix(errorText(err), "OUTCOMEUNKNOWN") })
	return errs[max(unknown, 0)]
}
