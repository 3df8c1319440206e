package rows

import (
	"bytes"
	"context"
	"errors"

	"github.com/pegasuskv/pegasus/core/engine"
)

// Cursor walks over the rows of several partitions as if they were one, in the order of their keys. It is for one goroutine.
type Cursor struct {
	ctx   context.Context
	rng   Range
	iters []*source // those that are not at their end
	at    *source   // whose row is the current one
	seen  int
	err   error
}

type source struct {
	*engine.Iter
	row Row
}

// Merge returns a cursor that stands before the first row. No key may be in two of the partitions. The caller closes it before them.
func Merge(ctx context.Context, parts []*Partition, r Range) *Cursor {
	c := &Cursor{ctx: ctx, rng: r}
	for _, p := range parts {
		it, err := p.engine.NewIter(engine.IterOptions{Lower: r.Lower, Upper: r.Upper})
		if err != nil {
			c.err = errors.Join(c.err, err)
			continue
		}
		next := &source{Iter: it}
		c.iters = append(c.iters, next)
		c.settle(next, it.First())
	}
	return c
}

// settle moves an iterator on to a row that is wanted, and leaves it out at its end.
func (c *Cursor) settle(it *source, valid bool) {
	for ; valid; valid = it.Next() {
		c.seen++
		if c.seen%checkEvery == 0 && c.ctx.Err() != nil {
			c.err = errors.Join(c.err, context.Cause(c.ctx))
			return
		}
		v, err := it.Value()
		if err != nil {
			c.err = errors.Join(c.err, err)
			return
		}
		if c.rng.Stored || v.Live(c.rng.AtSeconds) {
			it.row = Row{it.Key(), v}
			return
		}
	}
	c.err = errors.Join(c.err, it.Close())
	for i := range c.iters {
		if c.iters[i] == it {
			c.iters = append(c.iters[:i], c.iters[i+1:]...)
			return
		}
	}
}

// Next moves to the next row and says whether there is one. Without one, Err says whether that is the end.
func (c *Cursor) Next() bool {
	if c.at != nil {
		at := c.at
		c.at = nil
		c.settle(at, at.Iter.Next())
	}
	if c.err != nil {
		return false
	}
	for _, it := range c.iters {
		if c.at == nil || bytes.Compare(it.row.Key, c.at.row.Key) < 0 {
			c.at = it
		}
	}
	return c.at != nil
}

// Row is the current row, valid until the next move.
func (c *Cursor) Row() Row { return c.at.row }

// Err is why the walk ended early, nil if it did not.
func (c *Cursor) Err() error { return c.err }

// Close releases the cursor.
func (c *Cursor) Close() error {
	var errs []error
	for _, it := range c.iters {
		errs = append(errs, it.Close())
	}
	c.iters = nil
	return errors.Join(errs...)
}
