package gateway

import (
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

// This file has HSETEX, HGETEX and HGETDEL.

var errNoFieldExpiry = errorf("this command needs cluster version %d for a field's expiry: "+
	"upgrade all gateways and nodes, and run pegasus cluster upgrade finalize", expiryrow.ClusterVersion)

// fieldOptions is the arguments of HSETEX or HGETEX after the key.
type fieldOptions struct {
	items     [][]byte // names, or for HSETEX names and values
	condition string   // fnx, fxx or none
	expiry    string   // the option, or none
	time      []byte   // its argument
}

// parseFieldOptions accepts the options before and after the fields.
func parseFieldOptions(args [][]byte, setting bool) (o fieldOptions, _ error) {
	untimed, perField := "persist", int64(1)
	if setting {
		untimed, perField = "keepttl", 2
	}
	for len(args) > 0 {
		option := keyword(args[0])
		_, timed := setExpiries[option]
		used := 1
		switch {
		case (option == "fields" || timed) && len(args) < 2:
			return o, errorf("%s needs an argument", clip(args[0]))
		case option == "fields" && o.items == nil:
			n, ok := parseInteger(args[1])
			if !ok || n < 1 {
				return o, errorf("invalid number of fields")
			}
			if n > int64(len(args)-2)/perField {
				return o, errorf("wrong number of arguments")
			}
			used = 2 + int(n*perField)
			o.items = args[2:used]
		case (timed || option == untimed) && o.expiry != "":
			return o, errorf("Only one of EX, PX, EXAT, PXAT or %s arguments can be specified", strings.ToUpper(untimed))
		case timed:
			o.expiry, o.time = option, args[1]
			used = 2
		case option == untimed:
			o.expiry = option
		case setting && (option == "fnx" || option == "fxx") && o.condition != "":
			return o, errorf("Only one of FXX or FNX arguments can be specified")
		case setting && (option == "fnx" || option == "fxx"):
			o.condition = option
		default:
			return o, errorf("unknown argument: %s", clip(args[0]))
		}
		args = args[used:]
	}
	if o.items == nil {
		return o, errorf("missing FIELDS argument")
	}
	return o, nil
}

// deadline is the zero time unless an option has a time.
func (o fieldOptions) deadline(c *call, r *row) (time.Time, error) {
	if o.time == nil {
		return time.Time{}, nil
	}
	if !r.separatesExpiries() {
		return time.Time{}, errNoFieldExpiry
	}
	return parseFieldDeadline(c, r, setExpiries[o.expiry], o.time)
}

// fieldsWithValues is the need of HSETEX.
func fieldsWithValues(args [][]byte) need {
	o, _ := parseFieldOptions(args[1:], true) // the command reports the error
	return fieldsToSet(append(args[:1:1], o.items...)).and(keyLifetime(args))
}

func hsetEx(c *call, r *row) error {
	o, err := parseFieldOptions(c.args[1:], true)
	if err != nil {
		return err
	}
	at, err := o.deadline(c, r)
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(o.items, 2) {
		if o.condition != "" && r.field(pair[0]).exists != (o.condition == "fxx") {
			c.integer(0)
			return nil
		}
	}
	c.integer(1)
	if o.expiry == "keepttl" {
		_, err := r.setFields(o.items, true)
		return err
	}
	if _, err := r.setFields(o.items, false); err != nil || at.IsZero() {
		return err
	}
	times, err := r.fieldTimes()
	for i := 0; i < len(o.items) && err == nil; i += 2 {
		_, err = times.set(string(o.items[i]), at)
	}
	return err
}

func hgetEx(c *call, r *row) error {
	o, err := parseFieldOptions(c.args[1:], false)
	if err != nil {
		return err
	}
	at, err := o.deadline(c, r)
	if err != nil {
		return err
	}
	times, err := r.fieldTimes()
	if err != nil {
		return err
	}
	return c.getFields(r, o.items, func(name string) (err error) {
		if o.expiry != "" {
			_, err = times.set(name, at)
		}
		return err
	})
}

func hgetDel(c *call, r *row) error {
	names, err := parseFields(c.args[1:], errFieldCount)
	if err != nil {
		return err
	}
	return c.getFields(r, names, func(name string) error {
		r.putField(name, field{})
		return nil
	})
}

// getFields replies with the values of fields, and calls change after each that exists.
func (c *call) getFields(r *row, names [][]byte, change func(name string) error) error {
	c.array(len(names))
	for _, name := range names {
		f := r.field(name)
		c.value(f.value)
		if len(c.buf) > maxReplyBytes {
			return errReplyTooLarge
		}
		if f.exists {
			if err := change(string(name)); err != nil {
				return err
			}
		}
	}
	return nil
}
