package rest

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/numbers"
)

type incrementRequest struct {
	key
	By          optional[integer] `json:"by"`
	TTL         ttl               `json:"ttl"`
	TTLOnCreate ttl               `json:"ttl_on_create"`
}

var errNotAnInteger = fail(codeNotAnInteger, "the row's value is not a decimal integer, or the sum does not fit into 64 bits: "+
	"store a number without spaces, a plus sign or leading zeros")

func increment(c *call, q *incrementRequest) error {
	lifetime, badTTL := durationOf("ttl", q.TTL)
	firstLifetime, badFirst := durationOf("ttl_on_create", q.TTLOnCreate)
	add := c.add
	switch err := cmp.Or(badTTL, badFirst); {
	case err != nil:
		return err
	case q.HashKey == nil:
		return errNoHashKey
	case q.TTLOnCreate.given && q.TTL.given:
		return fail(codeInvalid, "ttl replaces the expiry each time, and ttl_on_create only for a new row: give only one")
	case q.TTLOnCreate.given && len(q.HashKey) == 0:
		return fail(codeInvalid, "ttl_on_create needs a hash_key that is not empty")
	case q.TTLOnCreate.given:
		add, lifetime = c.addOrCreate, firstLifetime
	}
	defer c.reportVersion(q.HashKey)()
	sum, err := add(q.key, int64(q.By.or(1)), lifetime)
	if err != nil {
		return err
	}
	return c.reply(struct {
		Value int64 `json:"value"`
	}{sum})
}

// add increments at the node, as Redis's INCRBY does. A lifetime of 0 keeps the expiry.
func (c *call) add(k key, amount int64, lifetime time.Duration) (int64, error) {
	sum, err := c.table.Incr(c.ctx, k.HashKey, k.SortKey, amount, client.WithTTL(lifetime), client.OnlyDecimal())
	if refusedValue(err) {
		return 0, errNotAnInteger
	}
	return sum, err
}

// refusedValue reports whether a node has refused an increment for the row's value.
func refusedValue(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && failed.Attempt > 0 && !failed.Unknown && errors.Is(err, client.ErrInvalid)
}

// addOrCreate gives the lifetime only to a new row. No request of the nodes does that in one step.
func (c *call) addOrCreate(k key, amount int64, lifetime time.Duration) (sum int64, err error) {
	err = c.table.Update(c.ctx, k.HashKey, k.SortKey, func(row *client.Current) (ok bool, _ error) {
		sum, ok = numbers.Add(row.Value, amount)
		if !ok {
			return false, errNotAnInteger
		}
		if row.Value == nil {
			row.Expires = row.Now.Add(lifetime)
		}
		row.Value = strconv.AppendInt(nil, sum, 10)
		return true, nil
	})
	return sum, err
}
