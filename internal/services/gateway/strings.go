package gateway

import (
	"context"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
)

func get(ctx context.Context, c *call) error {
	value, err := c.load(ctx)
	c.value(value)
	return err
}

func strlen(ctx context.Context, c *call) error {
	value, err := c.load(ctx)
	c.integer(int64(len(value)))
	return err
}

func keyType(ctx context.Context, c *call) error {
	kind, err := c.kind(ctx, c.key())
	c.status(kind)
	return err
}

// allows reports whether a has no condition other than this one.
func (a assignment) allows(condition client.CheckType) bool {
	return a.check.Type == client.CheckAlways || a.check.Type == condition
}

func set(ctx context.Context, c *call) error {
	a, err := c.parseSet(c.args[1], c.args[2:])
	if err != nil {
		return err
	}
	previous, done, err := c.assign(ctx, c.key(), a)
	switch {
	case a.check.ReturnValue:
		c.value(previous)
	case done:
		c.ok()
	default:
		c.null()
	}
	return err
}

var setExpiries = map[string]timeFormat{
	"ex": inSeconds, "px": inMilliseconds, "exat": atSeconds, "pxat": atMilliseconds,
}

// parseSet reads the options of SET. As in Redis, one may be repeated, but not contradicted.
func (c *call) parseSet(value []byte, options [][]byte) (a assignment, err error) {
	a.value = value
	var format timeFormat
	var when []byte
	for i := 0; i < len(options); i++ {
		option := keyword(options[i])
		given, isExpiry := setExpiries[option]
		switch {
		case option == "nx" && a.allows(client.CheckAbsent):
			a.check.Type = client.CheckAbsent
		case option == "xx" && a.allows(client.CheckPresent):
			a.check.Type = client.CheckPresent
		case option == "ifeq" && i+1 < len(options) && a.allows(client.CheckBytesEqual):
			i++
			a.check.Type, a.check.Operand = client.CheckBytesEqual, options[i]
		case option == "get":
			a.check.ReturnValue = true
		case option == "keepttl" && format == timeFormat{}:
			a.keepTTL = true
		case isExpiry && !a.keepTTL && i+1 < len(options) && (format == timeFormat{} || format == given):
			i++
			format, when = given, options[i]
		default:
			return a, unknownOption(option)
		}
	}
	if format != (timeFormat{}) {
		a.expires, err = format.parse(c, when, c.now(), true)
	}
	return a, err
}

func setNX(ctx context.Context, c *call) error {
	_, done, err := c.assign(ctx, c.key(), assignment{value: c.args[1], check: client.Check{Type: client.CheckAbsent}})
	c.flag(done)
	return err
}

// setExpiring returns SETEX or PSETEX.
func setExpiring(format timeFormat) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		at, err := format.parse(c, c.args[1], c.now(), true)
		if err != nil {
			return err
		}
		_, _, err = c.assign(ctx, c.key(), assignment{value: c.args[2], expires: at})
		c.ok()
		return err
	}
}

func getSet(ctx context.Context, c *call) error {
	previous, _, err := c.assign(ctx, c.key(), assignment{value: c.args[1], check: client.Check{ReturnValue: true}})
	c.value(previous)
	return err
}

func getDel(ctx context.Context, c *call) error {
	value, _, err := c.remove(ctx, c.key(), client.Check{Type: client.CheckPresent, ReturnValue: true})
	c.value(value)
	return err
}

// delEx is DELEX of Redis 8.4. With IFEQ, it releases a lock only if the caller still holds it.
func delEx(ctx context.Context, c *call) error {
	var check client.Check
	switch {
	case len(c.args) == 1:
		return del(ctx, c)
	case len(c.args) != 3:
		return wrongArity(c.command.name)
	case keyword(c.args[1]) == "ifeq":
		check = client.Check{Type: client.CheckBytesEqual, Operand: c.args[2]}
	default:
		return unknownOption(keyword(c.args[1]))
	}
	_, deleted, err := c.remove(ctx, c.key(), check)
	c.flag(deleted)
	return err
}

// unknownOption is the error for an option of SET or DELEX that is not implemented, or is out of place.
func unknownOption(option string) error {
	if option == "ifne" || option == "ifdeq" || option == "ifdne" {
		return errorf("%s is not supported: Pegasus has no such condition; use IFEQ", strings.ToUpper(option))
	}
	return errSyntax
}
