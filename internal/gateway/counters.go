package gateway

import (
	"context"
	"errors"
	"math"

	"github.com/pegasuskv/pegasus/core/client"
)

// increment returns INCR and INCRBY for the sign +1, and DECR and DECRBY for -1.
func increment(sign int64) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		amount, ok := int64(1), true
		if len(c.args) > 1 {
			amount, ok = parseInteger(c.args[1])
		}
		if !ok {
			return errNotInteger
		}
		if sign < 0 && amount == math.MinInt64 {
			return errorf("decrement would overflow")
		}
		sum, err := c.table.Incr(ctx, c.key(), nil, sign*amount)
		if errors.Is(err, client.ErrInvalid) {
			return c.explainIncrement(ctx)
		}
		c.integer(sum)
		return err
	}
}

// explainIncrement finds out why an increment was refused: Redis has two errors where Pegasus has one.
func (c *call) explainIncrement(ctx context.Context) error {
	value, _ := c.load(ctx) // without it, the more general error is still true
	if _, isInteger := parseInteger(value); isInteger {
		return errorf("increment or decrement would overflow")
	}
	return errNotInteger
}
