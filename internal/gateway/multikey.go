package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// parallelKeys of one command are worked on at a time.
	parallelKeys = 64
	// maxReplyBytes of values fail an MGET.
	maxReplyBytes = 64 << 20
)

func mget(ctx context.Context, c *call) error {
	c.array(len(c.args))
	for some := range slices.Chunk(c.args, parallelKeys) {
		rows := make([]client.Key, len(some))
		for i, key := range some {
			rows[i].HashKey = key
		}
		values, err := c.table.BatchGet(ctx, rows)
		if err != nil {
			return err
		}
		for _, value := range values {
			if c.value(value); len(c.buf) > maxReplyBytes {
				return errorf("the reply exceeds %d MiB: ask for fewer keys at a time", maxReplyBytes>>20)
			}
		}
	}
	return nil
}

func exists(ctx context.Context, c *call) error {
	return c.countEach(c.args, func(i int) (bool, error) { return c.table.Exists(ctx, c.args[i], nil) })
}

func del(ctx context.Context, c *call) error {
	return c.countEach(c.args, func(i int) (bool, error) {
		_, existed, err := remove(ctx, c.table, c.args[i], false)
		return existed, err
	})
}

// countEach runs one independent part of a command for each key, and replies with the number of parts
// that return true.
func (c *call) countEach(keys [][]byte, part func(i int) (bool, error)) error {
	counted, errs := make([]bool, len(keys)), make([]error, len(keys))
	c.session.gateway.workers.inKeyOrder(len(keys), parallelKeys, func(i int) []byte { return keys[i] }, func(i int) {
		counted[i], errs[i] = part(i)
	})
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) == 0 {
		c.integer(int64(len(slices.DeleteFunc(counted, func(yes bool) bool { return !yes }))))
		return nil
	}
	if c.command.writes && len(errs) < len(keys) { // R3
		return redisError(fmt.Sprintf("OUTCOMEUNKNOWN %d of %d writes failed, and the others took effect: %s",
			len(errs), len(keys), errorText(errs[0])))
	}
	unknown := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, client.ErrOutcomeUnknown) })
	return errs[max(unknown, 0)]
}
