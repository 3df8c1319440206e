package engine

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble"
)

// durable caches the result of durableApplied, which only a flush can change.
type durable struct {
	mu      sync.Mutex // guards all
	known   bool
	flushes uint64 // Engine.flushes when applied was read
	applied Applied
}

// DurableApplied returns the position that would survive a crash now (engine.E3). The result is
// cached until the next flush.
func (e *Engine) DurableApplied() (Applied, error) {
	if err := e.enter(); err != nil {
		return Applied{}, err
	}
	defer e.users.leave()
	a, err := e.durableApplied()
	if err != nil {
		return Applied{}, fmt.Errorf("read durable position: %w", err)
	}
	return a, nil
}

func (e *Engine) durableApplied() (Applied, error) {
	d := &e.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	flushes := e.flushes.Load() // load first: a concurrent flush then only invalidates the cache
	if d.known && d.flushes == flushes {
		return d.applied, nil
	}
	now, err := e.readApplied(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	if err = e.readError(err); err != nil {
		return Applied{}, err
	}
	if d.applied.after(now) {
		return Applied{}, e.readError(fmt.Errorf("%w: durable position ran backwards from %+v to %+v", ErrCorrupt, d.applied, now))
	}
	d.known = true
	d.flushes = flushes
	d.applied = now
	return now, nil
}

// readApplied reads the applied record with opts, which it modifies. nil reads the visible state.
func (e *Engine) readApplied(opts *pebble.IterOptions) (Applied, error) {
	if opts == nil {
		opts = &pebble.IterOptions{}
	}
	opts.LowerBound = appliedKey
	it, err := e.db.NewIter(opts)
	if err != nil {
		return Applied{}, err
	}
	defer it.Close()
	if !it.First() || !bytes.Equal(it.Key(), appliedKey) {
		return Applied{}, it.Error()
	}
	return parseApplied(it.Value())
}
