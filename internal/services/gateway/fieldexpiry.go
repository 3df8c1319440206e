package gateway

import (
	"slices"
	"time"
)

// What HEXPIRE and HPERSIST answer for a field that exists. For another it is ttlOfMissingKey.
const (
	expiryKept    = 0
	expiryChanged = 1
	fieldDeleted  = 2
)

// listedFields is the need of a command that ends in FIELDS, a count and the fields.
func listedFields(args [][]byte) need {
	at := slices.IndexFunc(args[1:], func(arg []byte) bool { return keyword(arg) == "fields" })
	return namedFields(args[min(at+2, len(args)-1):]).and(keyLifetime(args))
}

// Redis words a bad count of fields differently in the commands that take a time.
const (
	errFieldCount      = redisError("ERR Number of fields must be a positive integer")
	errTimedFieldCount = redisError("ERR Parameter `numFields` should be greater than 0")
)

// parseFields reads FIELDS, a count and the fields.
func parseFields(args [][]byte, badCount error) ([][]byte, error) {
	if len(args) < 2 || keyword(args[0]) != "fields" {
		return nil, errorf("Mandatory argument FIELDS is missing or not at the right position")
	}
	switch n, ok := parseInteger(args[1]); {
	case !ok || n < 1:
		return nil, badCount
	case n != int64(len(args)-2):
		return nil, errorf("The `numfields` parameter must match the number of arguments")
	}
	return args[2:], nil
}

// eachField replies with a number for each field that args list.
func (c *call) eachField(r *row, args [][]byte, badCount error, answer func(t fieldTimes, name string, f field) (int64, error)) error {
	names, err := parseFields(args, badCount)
	if err != nil {
		return err
	}
	times, err := r.fieldTimes()
	c.array(len(names))
	for i := 0; i < len(names) && err == nil; i++ {
		n := int64(ttlOfMissingKey)
		if f := r.field(names[i]); f.exists {
			n, err = answer(times, string(names[i]), f)
		}
		c.integer(n)
	}
	return err
}

func parseFieldDeadline(c *call, r *row, format timeFormat, arg []byte) (time.Time, error) {
	if n, _ := parseInteger(arg); n < 0 {
		return time.Time{}, errorf("invalid expire time, must be >= 0")
	}
	return format.parse(c, arg, r.began, false)
}

// expireFields returns HEXPIRE or one of its variants.
func expireFields(format timeFormat) func(*call, *row) error {
	return func(c *call, r *row) error {
		at, err := parseFieldDeadline(c, r, format, c.args[1])
		if err != nil {
			return err
		}
		rest := c.args[2:]
		conditions, err := parseConditions(rest[:1])
		if err == nil {
			rest = rest[1:]
		}
		return c.eachField(r, rest, errTimedFieldCount, func(t fieldTimes, name string, f field) (int64, error) {
			if !conditions.allow(t.own(f), at) {
				return expiryKept, nil
			}
			if deleted, err := t.set(name, at); !deleted {
				return expiryChanged, err
			}
			return fieldDeleted, nil
		})
	}
}

func persistFields(c *call, r *row) error {
	return c.eachField(r, c.args[1:], errFieldCount, func(t fieldTimes, name string, f field) (int64, error) {
		if t.own(f).IsZero() {
			return ttlOfPermanentKey, nil
		}
		_, err := t.set(name, time.Time{})
		return expiryChanged, err
	})
}

// showFieldExpiries returns HTTL or one of its variants.
func showFieldExpiries(format timeFormat) func(*call, *row) error {
	return func(c *call, r *row) error {
		return c.eachField(r, c.args[1:], errFieldCount, func(t fieldTimes, _ string, f field) (int64, error) {
			return format.show(t.own(f), true, c.now()), nil
		})
	}
}
