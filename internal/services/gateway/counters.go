package gateway

import (
	"context"
	"errors"
	"math"
	"math/big"
	"regexp"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	errOverflow = redisError("ERR increment or decrement would overflow")
	errNotFloat = redisError("ERR value is not a valid float")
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
		sum, err := c.add(ctx, sign*amount)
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
		return errOverflow
	}
	return errNotInteger
}

// Redis computes with the long double of x86, which decides the digits that clients see.
const (
	floatBits        = 64
	floatMaxExponent = 16384
	maxFloatBytes    = 5 << 10
)

var floatSyntax = regexp.MustCompile(`^[-+]?((\d+\.?\d*|\.\d+)([eE][-+]?\d{1,5})?|[iI]nf)$`)

func parseLongDouble(text []byte) (*big.Float, error) {
	if len(text) < maxFloatBytes && floatSyntax.Match(text) {
		f, _, err := big.ParseFloat(string(text), 10, floatBits, big.ToNearestEven)
		if err == nil && max(f.MantExp(nil), -f.MantExp(nil)) <= floatMaxExponent {
			return f, nil
		}
	}
	return nil, errNotFloat
}

func incrementFloat(ctx context.Context, c *call) error {
	amount, err := parseLongDouble(c.args[1])
	if err != nil {
		return err
	}
	return c.rewrite(ctx, func(r *row) error {
		sum, err := addFloat(r.Value, amount)
		if err != nil {
			return err
		}
		c.bulk(sum)
		return r.set(sum, r.Expires)
	})
}

// addFloat adds to a stored number, which is nil if there is none.
func addFloat(stored []byte, amount *big.Float) (_ []byte, err error) {
	sum := new(big.Float)
	if stored != nil {
		if sum, err = parseLongDouble(stored); err != nil {
			return nil, err
		}
	}
	if sum.IsInf() || amount.IsInf() || sum.Add(sum, amount).MantExp(nil) > floatMaxExponent {
		return nil, errorf("increment would produce NaN or Infinity")
	}
	text := strings.TrimSuffix(strings.TrimRight(sum.Text('f', 17), "0"), ".")
	if text == "-0" {
		text = "0"
	}
	return []byte(text), nil
}
