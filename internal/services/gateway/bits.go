package gateway

import (
	"bytes"
	"context"
	"math/bits"
)

const errBitOffset = redisError("ERR bit offset is not an integer or out of range")

// maxBitOffset is that of Redis. The limit of a value is reached long before.
const maxBitOffset = 1<<32 - 1

// bitAt is 0 beyond the end. The first bit of a byte is its highest.
func bitAt(value []byte, offset int64) int64 {
	if offset/8 >= int64(len(value)) {
		return 0
	}
	return int64(value[offset/8] >> (7 - offset%8) & 1)
}

func putBit(value []byte, offset, bit int64) {
	value[offset/8] = value[offset/8]&^(0x80>>(offset%8)) | byte(bit)<<(7-offset%8)
}

func parseBitOffset(arg []byte, unit int64) (int64, error) {
	n, ok := parseInteger(arg)
	if !ok || n < 0 || n > maxBitOffset/unit {
		return 0, errBitOffset
	}
	return n * unit, nil
}

func getBit(ctx context.Context, c *call) error {
	offset, err := parseBitOffset(c.args[1], 1)
	if err != nil {
		return err
	}
	value, err := c.load(ctx)
	c.integer(bitAt(value, offset))
	return err
}

func setBit(ctx context.Context, c *call) error {
	offset, err := parseBitOffset(c.args[1], 1)
	if err != nil {
		return err
	}
	bit, ok := parseInteger(c.args[2])
	if !ok || bit&^1 != 0 {
		return errorf("bit is not an integer or out of range")
	}
	return c.rewrite(ctx, func(r *row) error {
		value, err := grown(r.Value, offset/8+1)
		if err != nil {
			return err
		}
		c.integer(bitAt(value, offset))
		putBit(value, offset, bit)
		if bytes.Equal(value, r.Value) {
			return nil
		}
		return r.set(value, r.Expires)
	})
}

// bitRange returns the bits [from, to) that the arguments [start [end [BYTE|BIT]]] select.
func bitRange(value []byte, args [][]byte) (from, to int64, _ error) {
	at, err := parseIntegers(args[:min(len(args), 2)]...)
	if err != nil {
		return 0, 0, err
	}
	unit := int64(8)
	if len(args) == 3 && keyword(args[2]) == "bit" {
		unit = 1
	} else if len(args) > 3 || len(args) == 3 && keyword(args[2]) != "byte" {
		return 0, 0, errSyntax
	}
	at = append(at, []int64{0, -1}[len(at):]...)
	from, to = clamp(at[0], at[1], 8*int64(len(value))/unit)
	return from * unit, to * unit, nil
}

func countBits(ctx context.Context, c *call) error {
	value, err := c.load(ctx)
	if value == nil {
		c.integer(0)
		return err
	}
	if len(c.args) == 2 {
		return errSyntax
	}
	from, to, err := bitRange(value, c.args[1:])
	if at, _ := parseIntegers(c.args[1:min(len(c.args), 3)]...); len(at) == 2 && at[1] < at[0] && at[0] < 0 {
		from = to
	}
	var n int64
	for from < to {
		if from%8 == 0 && from+8 <= to {
			n, from = n+int64(bits.OnesCount8(value[from/8])), from+8
		} else {
			n, from = n+bitAt(value, from), from+1
		}
	}
	c.integer(n)
	return err
}

func findBit(ctx context.Context, c *call) error {
	bit, ok := parseInteger(c.args[1])
	if !ok {
		return errNotInteger
	} else if bit&^1 != 0 {
		return errorf("The bit argument must be 1 or 0.")
	}
	value, err := c.load(ctx)
	if value == nil {
		c.integer(-bit)
		return err
	}
	from, to, err := bitRange(value, c.args[2:])
	at := from
	for at < to && bitAt(value, at) != bit {
		at++
	}
	if endGiven := len(c.args) > 3; at == to && (from == to || bit == 1 || endGiven) { // else zeros follow the value
		at = -1
	}
	c.integer(at)
	return err
}
