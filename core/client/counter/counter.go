// Package counter provides counters that merge across the sites of a linked table. With
// [client.Table.Incr], last-write-wins keeps only one of the sums that two sites compute at the same
// time. Here each site adds to rows of its own, and a read sums them.
//
//	views := counter.New(table, []byte("page:42"))
//	err := views.Add(ctx, 1)
//	n, err := views.Value(ctx)
//
// (counter.N1) Once their links have caught up, all sites read the same value. Every acknowledged
// increment that has reached them counts exactly once, unless a reset had seen it.
//
// A site sees the others' increments after the link's lag, so a counter cannot enforce an exact
// limit. A failback rolls back increments like other writes. docs/formats/counter.md in the
// repository describes the rows, and sums them in Spark.
package counter

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// Counter is a sum that every site can add to. It is a small value that holds no state of its own,
// and is safe for concurrent use.
type Counter struct {
	table   *client.Table
	key     []byte
	expires time.Time // zero = never
	invalid error     // if not nil, the result of every operation
}

// New returns the counter with a key, which is the hash key of its rows and must not be empty. A
// counter that was never added to is 0. The counter retains key.
func New(table *client.Table, key []byte) Counter { return Counter{table: table, key: key} }

// Until returns the counter of the same key that expires at t, rounded up to a whole second. It is 0
// from then on. The expiry is part of a counter's identity, so all sites agree on it: counters with
// different expiries are independent.
func (c Counter) Until(t time.Time) Counter {
	c.expires = t.Add(time.Second - 1).Truncate(time.Second)
	if c.expires.Unix() == 0 { // in a sort key, 0 names the counter that never expires
		c.expires = time.Unix(1, 0)
	}
	c.invalid = nil
	return c
}

// Window returns the counter of the same key for the current period, as in a rate limit. Periods are
// counted from 1970 by this machine's clock, and a counter expires at the end of its period. The
// length is rounded up to whole seconds. If it is not positive, the counter's operations fail with
// [client.ErrInvalid].
func (c Counter) Window(length time.Duration) Counter {
	if length <= 0 {
		c.invalid = fmt.Errorf("counter %q: %w: its Window is %s: give a positive length", c.key, client.ErrInvalid, length)
		return c
	}
	seconds := int64((length-1)/time.Second) + 1
	return c.Until(time.Unix((time.Now().Unix()/seconds+1)*seconds, 0))
}

// prefix begins the sort keys of the counter's rows.
func (c Counter) prefix() string {
	if c.expires.IsZero() {
		return "counter/0/"
	}
	return "counter/" + strconv.FormatInt(c.expires.Unix(), 10) + "/"
}

// Add adds delta, which may be negative, with one write at the current site. If the error matches
// [client.ErrOutcomeUnknown], it may have counted, and calling Add again may count it twice.
func (c Counter) Add(ctx context.Context, delta int64) error {
	if c.invalid != nil {
		return c.invalid
	}
	kind := plus
	if delta < 0 {
		kind, delta = minus, -delta
	}
	if delta < 0 {
		return fmt.Errorf("add %d to counter %q: %w: its absolute value does not fit into 64 bits", delta, c.key, client.ErrInvalid)
	}
	_, err := c.table.IncrShare(ctx, c.key, []byte(c.prefix()+kind), delta, client.WithExpiry(c.expires))
	return err
}

// Value returns the sum of the increments that the current site has, except for those that a reset
// has seen. It reads all rows atomically.
func (c Counter) Value(ctx context.Context) (int64, error) {
	if c.invalid != nil {
		return 0, c.invalid
	}
	s, err := c.read(ctx)
	if err != nil {
		return 0, err
	}
	sum, ok := s.sum()
	if !ok {
		return 0, fmt.Errorf("read counter %q: %w: its value does not fit into 64 bits; reset it", c.key, client.ErrInvalid)
	}
	return sum, nil
}

// Reset takes back the increments that the current site has. Those that other sites have not
// delivered yet still count, and so do concurrent ones. Reset also repairs a counter that ignores the
// current site's increments because one of its rows was deleted or overwritten.
func (c Counter) Reset(ctx context.Context) error {
	if c.invalid != nil {
		return c.invalid
	}
	expiry := client.WithExpiry(c.expires)
	share, err := c.table.IncrShare(ctx, c.key, []byte(c.prefix()+plus), 0, expiry) // for its name
	if err != nil {
		return err
	}
	own := []byte(c.prefix() + reset + share)
	for {
		s, err := c.read(ctx)
		if err != nil {
			return err
		}
		unchanged := client.Check{SortKey: own, Type: client.CheckAbsent}
		if old, ok := s.resets[share]; ok {
			unchanged.Type, unchanged.Operand = client.CheckBytesEqual, old
		}
		mutations := []client.Mutation{client.PutRow(own, s.copies(), expiry)}
		for _, earlier := range s.earlierResets(share) {
			mutations = append(mutations, client.DeleteRow([]byte(c.prefix()+reset+earlier)))
		}
		// A site's own share is below its copy only if its row was overwritten or deleted.
		for _, name := range []string{plus + share, minus + share} {
			if seen := s.seen[name]; s.shares[name] < seen {
				mutations = append(mutations, client.PutRow([]byte(c.prefix()+name), strconv.AppendInt(nil, seen, 10), expiry))
			}
		}
		// Each failed condition is another reset that has succeeded.
		if _, err := c.table.CheckAndMutate(ctx, c.key, unchanged, mutations); !errors.Is(err, client.ErrConditionFailed) {
			return err
		}
	}
}

func (c Counter) read(ctx context.Context) (*state, error) {
	prefix := c.prefix()
	all := client.SortKeyRange{Start: []byte(prefix), Stop: []byte(prefix + "\xff")}
	rows, complete, err := c.table.MultiGetRange(ctx, c.key, all, client.ReadOptions{})
	if err != nil {
		return nil, err
	}
	s := newState()
	if !complete {
		return nil, fmt.Errorf("read counter %q: %w: it has more rows than one request returns; continue under another key", c.key, client.ErrTooLarge)
	}
	for _, row := range rows {
		if err := s.add(string(row.SortKey[len(prefix):]), row.Value); err != nil {
			return nil, fmt.Errorf("read counter %q: %w: row %q is not a counter's: %w; delete it", c.key, client.ErrInvalid, row.SortKey, err)
		}
	}
	return s, nil
}
