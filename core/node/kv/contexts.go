package kv

import (
	"container/list"
	"math"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

// ContextLifetime is how long a scan waits for its next call.
const ContextLifetime = 5 * time.Minute

// Context is a scan between two calls, with the rows that it walks over: those of one moment, which it holds until Close.
type Context struct {
	Partition keys.PartitionID
	Scan      *Scan
	Rows      Rows
	// Source says where Rows came from; a replica whose storage was replaced answers no scan that began before.
	Source any
	Close  func()
	// Uncounted marks a full scan whose client has not said how many partitions it reads.
	Uncounted bool
}

// ContextOptions bounds a Contexts. Clock and Rand are required.
type ContextOptions struct {
	MaxContexts int // at the bound the oldest is dropped: its client starts again from the last row it has
	MaxBytes    int // of what the scans remember, in memory; the same at the bound
	Clock       func() time.Time
	Rand        func() uint64
}

// Contexts holds the scans that wait for their next call. It is safe for concurrent use.
type Contexts struct {
	opts ContextOptions

	mu    sync.Mutex // guards what follows
	byID  map[int64]*list.Element
	order list.List // of *heldContext, the oldest in front; lifetimes are equal, so that is also the order of expiry
	bytes int
}

type heldContext struct {
	Context
	id      int64
	bytes   int
	expires time.Time
}

// NewContexts returns an empty table of contexts.
func NewContexts(opts ContextOptions) *Contexts {
	return &Contexts{opts: opts, byID: map[int64]*list.Element{}}
}

// Put keeps a context and returns its id (K6).
func (c *Contexts) Put(ctx Context) (id int64) {
	h := &heldContext{Context: ctx, bytes: ctx.Scan.Bytes(), expires: c.opts.Clock().Add(ContextLifetime)}
	c.mu.Lock()
	h.id = c.freshID()
	c.byID[h.id] = c.order.PushBack(h)
	c.bytes += h.bytes
	dropped := c.trim()
	c.mu.Unlock()
	closeAll(dropped)
	return h.id
}

// freshID is a random positive number that is not in use; the caller holds mu.
func (c *Contexts) freshID() int64 {
	for {
		id := int64(c.opts.Rand() & math.MaxInt64)
		if _, used := c.byID[id]; !used && id != 0 {
			return id
		}
	}
}

// trim takes out the oldest contexts until the bounds hold, but leaves the newest; the caller holds mu.
func (c *Contexts) trim() (dropped []*heldContext) {
	for c.order.Len() > 1 && (c.order.Len() > c.opts.MaxContexts || c.bytes > c.opts.MaxBytes) {
		dropped = append(dropped, c.takeOut(c.order.Front()))
	}
	return dropped
}

// takeOut removes an element; the caller holds mu.
func (c *Contexts) takeOut(e *list.Element) *heldContext {
	h := c.order.Remove(e).(*heldContext)
	delete(c.byID, h.id)
	c.bytes -= h.bytes
	return h
}

// Take hands the context over to the caller, who puts it back or closes it. ok is false when there is none of that id for the
// partition, or its time is over.
func (c *Contexts) Take(partition keys.PartitionID, id int64) (_ Context, ok bool) {
	now := c.opts.Clock()
	c.mu.Lock()
	e := c.byID[id]
	if e == nil || e.Value.(*heldContext).Partition != partition {
		c.mu.Unlock()
		return Context{}, false
	}
	h := c.takeOut(e)
	c.mu.Unlock()
	if !now.Before(h.expires) {
		h.Close()
		return Context{}, false
	}
	return h.Context, true
}

// Expire closes the contexts whose time is over. Whoever owns the table calls it now and then.
func (c *Contexts) Expire() {
	now := c.opts.Clock()
	c.closeWhere(func(h *heldContext) (drop, stop bool) {
		over := !now.Before(h.expires)
		return over, !over
	})
}

// DropPartition closes the contexts of a partition: its storage is about to go away.
func (c *Contexts) DropPartition(partition keys.PartitionID) {
	c.closeWhere(func(h *heldContext) (drop, stop bool) { return h.Partition == partition, false })
}

// Close closes every context.
func (c *Contexts) Close() {
	c.closeWhere(func(*heldContext) (drop, stop bool) { return true, false })
}

// closeWhere closes what choose says, from the oldest on, until it says stop.
func (c *Contexts) closeWhere(choose func(*heldContext) (drop, stop bool)) {
	var dropped []*heldContext
	c.mu.Lock()
	for e := c.order.Front(); e != nil; {
		next := e.Next()
		drop, stop := choose(e.Value.(*heldContext))
		if stop {
			break
		}
		if drop {
			dropped = append(dropped, c.takeOut(e))
		}
		e = next
	}
	c.mu.Unlock()
	closeAll(dropped)
}

// closeAll runs without the mutex: closing reaches into storage.
func closeAll(contexts []*heldContext) {
	for _, h := range contexts {
		h.Close()
	}
}

// Len is the number of contexts held.
func (c *Contexts) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.order.Len()
}
