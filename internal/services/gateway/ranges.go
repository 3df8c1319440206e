package gateway

import (
	"context"
	"slices"
)

// parseIntegers reads all of args.
func parseIntegers(args ...[]byte) (numbers []int64, _ error) {
	for _, arg := range args {
		n, ok := parseInteger(arg)
		if !ok {
			return nil, errNotInteger
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// clamp turns inclusive positions, of which negative ones count from the end, into [from, to).
func clamp(first, last, length int64) (from, to int64) {
	if first < 0 {
		first = max(first+length, 0)
	}
	if last < 0 {
		last = max(last+length, 0)
	}
	to = min(last, length-1) + 1
	return min(first, to), to
}

// grown returns a copy of value that has at least a length, padded with zeros.
func grown(value []byte, length int64) ([]byte, error) {
	if length > maxCommandBytes {
		return nil, errValueTooLarge
	}
	longer := make([]byte, max(length, int64(len(value))))
	copy(longer, value)
	return longer, nil
}

func appendValue(ctx context.Context, c *call) error {
	return c.rewrite(ctx, func(r *row) error {
		c.integer(int64(len(r.Value) + len(c.args[1])))
		return r.set(slices.Concat(r.Value, c.args[1]), r.Expires)
	})
}

func getRange(ctx context.Context, c *call) error {
	at, err := parseIntegers(c.args[1:]...)
	if err != nil {
		return err
	}
	value, err := c.load(ctx)
	from, to := clamp(at[0], at[1], int64(len(value)))
	if at[1] < at[0] && at[0] < 0 {
		from = to
	}
	c.bulk(value[from:to])
	return err
}

func setRange(ctx context.Context, c *call) error {
	offset, ok := parseInteger(c.args[1])
	switch {
	case !ok:
		return errNotInteger
	case offset < 0:
		return errorf("offset is out of range")
	case len(c.args[2]) == 0:
		return strlen(ctx, c)
	}
	return c.rewrite(ctx, func(r *row) error {
		value, err := grown(r.Value, min(offset, maxCommandBytes)+int64(len(c.args[2])))
		if err != nil {
			return err
		}
		copy(value[offset:], c.args[2])
		c.integer(int64(len(value)))
		return r.set(value, r.Expires)
	})
}
