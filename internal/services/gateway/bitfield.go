package gateway

import (
	"bytes"
	"context"
	"math/big"
	"slices"
)

// fieldOp is one GET, SET or INCRBY of BITFIELD.
type fieldOp struct {
	name, overflow string
	signed         bool
	width, offset  int64
	operand        int64
}

var fieldArguments = map[string]int{"get": 2, "set": 3, "incrby": 3, "overflow": 1}

func parseBitfield(args [][]byte) (ops []fieldOp, _ error) {
	overflow := "wrap"
	for len(args) > 0 {
		name := keyword(args[0])
		n := fieldArguments[name]
		if n == 0 || len(args) <= n {
			return nil, errSyntax
		}
		if name != "overflow" {
			op, err := parseField(fieldOp{name: name, overflow: overflow}, args[1:n+1])
			if err != nil {
				return nil, err
			}
			ops = append(ops, op)
		} else if overflow = keyword(args[1]); !slices.Contains([]string{"wrap", "sat", "fail"}, overflow) {
			return nil, errorf("Invalid OVERFLOW type specified")
		}
		args = args[n+1:]
	}
	return ops, nil
}

// parseField reads a type, an offset, and perhaps an operand.
func parseField(op fieldOp, args [][]byte) (_ fieldOp, err error) {
	kind, ok := args[0], false
	if op.signed = bytes.HasPrefix(kind, []byte("i")); op.signed || bytes.HasPrefix(kind, []byte("u")) {
		op.width, ok = parseInteger(kind[1:])
	}
	if !ok || op.width < 1 || op.width > 64 || op.width == 64 && !op.signed {
		return op, errorf("Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
	}
	if index, counted := bytes.CutPrefix(args[1], []byte("#")); counted {
		op.offset, err = parseBitOffset(index, op.width)
	} else {
		op.offset, err = parseBitOffset(args[1], 1)
	}
	if err == nil && len(args) > 2 {
		if op.operand, ok = parseInteger(args[2]); !ok {
			err = errNotInteger
		}
	}
	return op, err
}

func (op *fieldOp) read(value []byte) (n int64) {
	for i := range op.width {
		n = n<<1 | bitAt(value, op.offset+i)
	}
	if op.signed {
		n = n << (64 - op.width) >> (64 - op.width)
	}
	return n
}

// write changes the field, unless it overflows with FAIL.
func (op *fieldOp) write(value []byte) (ok bool) {
	exact, stored := big.NewInt(op.operand), op.operand
	if op.name == "incrby" {
		old := op.read(value)
		exact, stored = exact.Add(exact, big.NewInt(old)), stored+old
	} else if !op.signed {
		exact.SetUint64(uint64(op.operand))
	}
	lowest, highest := int64(0), int64(1)<<op.width-1
	if op.signed {
		lowest = -1 << (op.width - 1)
		highest = ^lowest
	}
	below, above := exact.Cmp(big.NewInt(lowest)) < 0, exact.Cmp(big.NewInt(highest)) > 0
	switch {
	case op.overflow == "fail" && (below || above):
		return false
	case op.overflow == "sat" && below:
		stored = lowest
	case op.overflow == "sat" && above:
		stored = highest
	}
	for i := range op.width {
		putBit(value, op.offset+i, stored>>(op.width-1-i)&1)
	}
	return true
}

func bitfield(ctx context.Context, c *call) error {
	ops, err := parseBitfield(c.args[1:])
	if err != nil {
		return err
	}
	var length int64 // that the writes need
	for _, op := range ops {
		if op.name != "get" {
			length = max(length, (op.offset+op.width+7)/8)
		}
	}
	if length > 0 && !c.command.writes {
		return errorf("BITFIELD_RO only supports the GET subcommand")
	}
	return c.rewrite(ctx, func(r *row) error {
		value, err := grown(r.Value, length)
		if err != nil {
			return err
		}
		c.array(len(ops))
		for _, op := range ops {
			switch old := op.read(value); {
			case op.name != "get" && !op.write(value):
				c.null()
			case op.name == "incrby":
				c.integer(op.read(value))
			default:
				c.integer(old)
			}
		}
		if bytes.Equal(value, r.Value) {
			return nil
		}
		return r.set(value, r.Expires)
	})
}
