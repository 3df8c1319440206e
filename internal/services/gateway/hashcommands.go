package gateway

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/numbers"
)

func hashCommands() []*command {
	return []*command{
		{name: "hget", arity: 3, needs: namedFields, run: hget},
		{name: "hmget", arity: -3, needs: namedFields, run: onHash(hmget)},
		{name: "hexists", arity: 3, needs: namedFields, run: onHash(hexists)},
		{name: "hstrlen", arity: 3, needs: namedFields, run: onHash(hstrlen)},
		{name: "hlen", arity: 2, needs: allNames, run: onHash(hlen)},
		{name: "hkeys", arity: 2, needs: allNames, run: onHash(listFields(true, false))},
		{name: "hvals", arity: 2, needs: allValues, run: onHash(listFields(false, true))},
		{name: "hgetall", arity: 2, needs: allValues, run: onHash(listFields(true, true))},
		{name: "hrandfield", arity: -2, needs: randomFields, run: hrandfield},
		{name: "hscan", arity: -3, needs: allValues, run: hscan},

		{name: "hset", arity: -4, writes: true, needs: fieldsToSet, run: hset},
		{name: "hmset", arity: -4, writes: true, needs: fieldsToSet, run: hset},
		{name: "hsetnx", arity: 4, writes: true, needs: fieldsToSet, run: hsetNX},
		{name: "hdel", arity: -3, writes: true, needs: deletedFields, run: onHash(hdel)},
		{name: "hsetex", arity: -6, writes: true, needs: fieldsWithValues, run: onHash(hsetEx)},
		{name: "hgetex", arity: -5, writes: true, needs: listedFields, run: onHash(hgetEx)},
		{name: "hgetdel", arity: -5, writes: true, needs: listedFields, run: onHash(hgetDel)},
		{name: "hincrby", arity: 4, writes: true, needs: fieldsToSet, run: hincrBy},
		{name: "hincrbyfloat", arity: 4, writes: true, needs: fieldsToSet, run: hincrByFloat},

		{name: "hexpire", arity: -6, writes: true, needs: listedFields, run: onHash(expireFields(inSeconds))},
		{name: "hpexpire", arity: -6, writes: true, needs: listedFields, run: onHash(expireFields(inMilliseconds))},
		{name: "hexpireat", arity: -6, writes: true, needs: listedFields, run: onHash(expireFields(atSeconds))},
		{name: "hpexpireat", arity: -6, writes: true, needs: listedFields, run: onHash(expireFields(atMilliseconds))},
		{name: "hpersist", arity: -5, writes: true, needs: listedFields, run: onHash(persistFields)},
		{name: "httl", arity: -5, needs: listedFields, run: onHash(showFieldExpiries(inSeconds))},
		{name: "hpttl", arity: -5, needs: listedFields, run: onHash(showFieldExpiries(inMilliseconds))},
		{name: "hexpiretime", arity: -5, needs: listedFields, run: onHash(showFieldExpiries(atSeconds))},
		{name: "hpexpiretime", arity: -5, needs: listedFields, run: onHash(showFieldExpiries(atMilliseconds))},
	}
}

// onHash returns a command that is only c.onHash.
func onHash(run func(*call, *row) error) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		return c.onHash(ctx, func(r *row) error { return run(c, r) })
	}
}

// onHash reads or changes the hash of the call's key atomically. run may run several times, each with an empty reply.
func (c *call) onHash(ctx context.Context, run func(*row) error) error {
	checked := func(r *row) error {
		c.buf = nil
		if err := r.checkHash(); err != nil {
			return err
		}
		return run(r)
	}
	if c.command.writes {
		return c.rewrite(ctx, checked)
	}
	return c.view(ctx, c.key(), checked)
}

func hget(ctx context.Context, c *call) error {
	if c.row == nil && isField(c.args[1]) {
		if value, err := c.table.Get(ctx, c.key(), c.args[1]); !errors.Is(err, client.ErrNotFound) {
			c.value(value)
			return err
		}
	}
	return c.onHash(ctx, func(r *row) error {
		c.value(r.field(c.args[1]).value)
		return nil
	})
}

func hmget(c *call, r *row) error {
	return c.getFields(r, c.args[1:], func(string) error { return nil })
}

func hexists(c *call, r *row) error {
	c.flag(r.field(c.args[1]).exists)
	return nil
}

func hstrlen(c *call, r *row) error {
	c.integer(int64(len(r.field(c.args[1]).value)))
	return nil
}

func hlen(c *call, r *row) error {
	names, err := r.hash.names()
	c.integer(int64(len(names)))
	return err
}

// listFields returns HKEYS, HVALS or HGETALL.
func listFields(withNames, withValues bool) func(*call, *row) error {
	return func(c *call, r *row) error {
		names, err := r.hash.names()
		if withNames && withValues {
			c.pairs(len(names))
		} else {
			c.array(len(names))
		}
		for _, name := range names {
			if withNames {
				c.text(name)
			}
			if withValues {
				c.bulk(r.hash.fields[name].value)
			}
		}
		return err
	}
}

// hset is also HMSET. The fields get the expiry of the hash, so that none outlives it.
func hset(ctx context.Context, c *call) error {
	if len(c.args)%2 == 0 {
		return wrongArity(c.command.name)
	}
	return c.onHash(ctx, func(r *row) error {
		added, err := r.setFields(c.args[1:], false)
		if err != nil {
			return err
		}
		if c.command.name == "hmset" {
			c.ok()
		} else {
			c.integer(added)
		}
		return nil
	})
}

func hsetNX(ctx context.Context, c *call) error {
	return c.onHash(ctx, func(r *row) error {
		exists := r.field(c.args[1]).exists
		c.flag(!exists)
		if exists {
			return nil
		}
		return r.replaceValue(c.args[1], c.args[2])
	})
}

func hdel(c *call, r *row) error {
	var removed int64
	for _, name := range c.args[1:] {
		if r.field(name).exists {
			r.putField(string(name), field{})
			removed++
		}
	}
	c.integer(removed)
	return nil
}

func hincrBy(ctx context.Context, c *call) error {
	amount, ok := parseInteger(c.args[2])
	if !ok {
		return errNotInteger
	}
	return c.onHash(ctx, func(r *row) error {
		f := r.field(c.args[1])
		old, ok := parseInteger(f.value)
		switch {
		case f.exists && !ok:
			return errorf("hash value is not an integer")
		case numbers.Overflows(old, amount):
			return errOverflow
		}
		c.integer(old + amount)
		return r.replaceValue(c.args[1], strconv.AppendInt(nil, old+amount, 10))
	})
}

func hincrByFloat(ctx context.Context, c *call) error {
	amount, err := parseLongDouble(c.args[2])
	if err != nil {
		return err
	}
	if amount.IsInf() {
		return errorf("value is NaN or Infinity")
	}
	return c.onHash(ctx, func(r *row) error {
		sum, err := addFloat(r.field(c.args[1]).value, amount)
		if errors.Is(err, errNotFloat) {
			return errorf("hash value is not a float")
		} else if err != nil {
			return err
		}
		c.bulk(sum)
		return r.replaceValue(c.args[1], sum)
	})
}

// randomFields is the need of HRANDFIELD.
func randomFields(args [][]byte) need {
	return need{first: client.MaxSelectedRows, values: len(args) > 2}
}

func hrandfield(ctx context.Context, c *call) error {
	count := int64(1)
	ok := true
	withValues := len(c.args) > 2
	if len(c.args) > 1 {
		count, ok = parseInteger(c.args[1])
	}
	switch {
	case !ok:
		return errNotInteger
	case count == math.MinInt64:
		return errorf("value is out of range, value must between %d and %d", -math.MaxInt64, math.MaxInt64)
	case len(c.args) > 3 || withValues && keyword(c.args[2]) != "withvalues":
		return errSyntax
	case withValues && max(count, -count) > math.MaxInt64/2:
		return errorf("value is out of range")
	}
	return c.onHash(ctx, func(r *row) error {
		names, err := r.hash.names()
		switch {
		case err != nil:
		case len(c.args) > 1:
			err = c.sample(r.hash, names, count, withValues)
		case len(names) == 0:
			c.null()
		default:
			c.text(names[rand.N(len(names))])
		}
		return err
	})
}

// sample replies with up to count different fields, or for a negative count, with so many that may repeat.
func (c *call) sample(h *hash, names []string, count int64, withValues bool) error {
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	n := int(min(count, int64(len(names))))
	if count < 0 {
		n = int(-count) * min(len(names), 1)
	}
	if withValues && !c.resp3 {
		c.array(2 * n)
	} else {
		c.array(n)
	}
	for i := range n {
		if count < 0 {
			i = rand.N(len(names))
		}
		if withValues && c.resp3 {
			c.array(2)
		}
		c.text(names[i])
		if withValues {
			c.bulk(h.fields[names[i]].value)
		}
		if len(c.buf) > maxReplyBytes {
			return errReplyTooLarge
		}
	}
	return nil
}

// hscan returns the whole hash within a script or a transaction, which must be atomic.
func hscan(ctx context.Context, c *call) error {
	s, err := parseScan(c.args[1:], true)
	if err != nil {
		return err
	}
	var rows []client.Row
	var next uint64
	if c.row != nil {
		rows, err = c.row.allRows()
	} else {
		rows, next, err = c.table.HashKeyPage(ctx, c.key(), s.cursor, client.ScanOptions{
			BatchRows: s.count, NoValues: s.noValues,
		})
	}
	if s.cursor == 0 && next == 0 && len(rows) == 1 && kindOf(rows[0]) == kindString {
		return errWrongType
	}
	rows = slices.DeleteFunc(rows, func(r client.Row) bool { return !isField(r.SortKey) || !s.pattern.matches(r.SortKey) })
	c.array(2)
	c.text(strconv.FormatUint(next, 10))
	if s.noValues {
		c.array(len(rows))
	} else {
		c.array(2 * len(rows))
	}
	for _, r := range rows {
		c.bulk(r.SortKey)
		if !s.noValues {
			c.bulk(r.Value)
		}
	}
	return err
}

func (r *row) allRows() (rows []client.Row, err error) {
	if r.Value != nil {
		rows = append(rows, client.Row{Value: r.Value})
	}
	names, err := r.hash.names()
	for _, name := range names {
		rows = append(rows, client.Row{SortKey: []byte(name), Value: r.hash.fields[name].value})
	}
	return rows, err
}
