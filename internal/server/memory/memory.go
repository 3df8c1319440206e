// Package memory keeps a node within its memory budget, and returns what an idle one does not need.
//
// Most of a large node's memory is Pebble's, outside the Go heap. The controller measures that part,
// and leaves the rest of the budget to Go. The variables GOGC and GOMEMLIMIT take precedence.
package memory

import (
	"context"
	"log/slog"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

const (
	// The heap may grow between two collections by headroomPercent of what is live, or by
	// headroomPerCore, since requests make garbage at the speed of the processors.
	headroomPercent = 40
	headroomPerCore = 24 << 20
	// idlePercent replaces both on an idle node, and leastHeadroom where the budget has no room for
	// them. Less would turn a shortage of memory into one of CPU.
	idlePercent   = 20
	leastHeadroom = 16 << 20
	maxGCPercent  = 400

	// A step is a second. A busy node checks its budget more often.
	checksPerStep = 4
	// idleSteps is how many steps in a row must have found few allocations.
	idleSteps = 5
	// warnSteps is after how many steps over the budget a warning is logged, and again.
	warnSteps = 60
)

// Options configure a Controller.
type Options struct {
	// BudgetBytes bounds the resident memory of the process. 0 = no bound, as where nodes share one.
	BudgetBytes int64
	// SpareCacheBytes is how much of the block cache may be given up for the budget.
	SpareCacheBytes int64
	// WithholdCache makes the block cache smaller than its size by so many bytes.
	WithholdCache func(bytes int64)
	// CacheRoom returns by how much the block cache is below its size.
	CacheRoom func() int64
	// ReleaseC returns the C allocator's free memory to the operating system.
	ReleaseC func()
	Cores    int
	Logger   *slog.Logger
}

// usage is the memory of a process, in bytes.
type usage struct {
	live      int64 // on the heap, at the last collection
	runtime   int64 // of Go besides heap objects: stacks, fragmentation and its own structures
	outside   int64 // resident, and not Go's: Pebble's caches and memtables, and the program
	allocated int64 // on the heap since the start
}

// need is the least that Go can work with.
func (u usage) need() int64 { return u.runtime + u.live + max(leastHeadroom, u.live/8) }

// process is what a Controller reads and sets.
type process interface {
	usage() usage
	setGCPercent(percent int)
	setLimit(bytes int64)
	collectAndRelease()
}

// Controller sizes the Go heap, and the block cache if that is not enough.
type Controller struct {
	opts    Options
	process process

	percent   int
	limit     int64
	withheld  int64
	allocated int64
	quiet     int // steps in a row with few allocations
	over      int // steps in a row over the budget
}

// New returns the controller of this process.
func New(opts Options) *Controller { return &Controller{opts: opts, process: newGoProcess()} }

// Run adjusts until ctx ends.
func (c *Controller) Run(ctx context.Context) {
	c.step()
	checks := 0
	wake.Every(ctx, time.Second/checksPerStep, nil, func() {
		checks++
		if checks%checksPerStep == 0 {
			c.step()
		} else if c.opts.BudgetBytes > 0 && c.quiet == 0 {
			c.keepBudget(c.process.usage())
		}
	})
}

func (c *Controller) step() {
	u := c.process.usage()
	c.quiet++
	if u.allocated-c.allocated > max(2<<20, u.live/32) {
		c.quiet = 0
	}
	c.allocated = u.allocated
	if c.quiet == idleSteps {
		c.process.collectAndRelease()
		c.opts.ReleaseC()
		u = c.process.usage()
	}
	// Each change stops the process for a moment, so small ones are left out.
	if want := c.gcPercent(u.live); abs(int64(want-c.percent)) > int64(c.percent/4) {
		c.percent = want
		c.process.setGCPercent(want)
	}
	if c.opts.BudgetBytes == 0 {
		return
	}
	c.keepBudget(u)
	c.over++
	if u.outside+u.need() <= c.opts.BudgetBytes {
		c.over = 0
	} else if c.over%warnSteps == 0 {
		c.opts.Logger.Warn("this node needs more memory than its budget: raise storage.memory_bytes, or give it fewer replicas",
			"needs_bytes", u.outside+u.need(), "budget_bytes", c.opts.BudgetBytes, "heap_bytes", u.live)
	}
}

func (c *Controller) gcPercent(live int64) int {
	percent, headroom := int64(headroomPercent), int64(c.opts.Cores)*headroomPerCore
	if c.quiet >= idleSteps {
		percent, headroom = idlePercent, leastHeadroom
	}
	return int(min(max(percent, headroom*100/max(live, 1)), maxGCPercent))
}

// keepBudget gives Go what the rest of the process leaves. If that is too little, the cache yields.
func (c *Controller) keepBudget(u usage) {
	// An eighth is for growth until the next check. The cache counts as full, since a scan fills it at once.
	room := c.opts.BudgetBytes - c.opts.BudgetBytes/8 - u.outside - max(0, c.opts.CacheRoom()-c.withheld)
	if limit := max(room, u.need()); abs(limit-c.limit) > c.limit/64 {
		c.limit = limit
		c.process.setLimit(limit)
	}
	excess := u.need() - room
	if excess < 0 {
		excess /= 8 // the need may return sooner than the cache could yield again
	}
	if withheld := min(max(c.withheld+excess, 0), c.opts.SpareCacheBytes); withheld != c.withheld {
		c.opts.WithholdCache(withheld)
		c.withheld = withheld
		if excess > 0 {
			c.opts.ReleaseC()
		}
	}
}

func abs(n int64) int64 { return max(n, -n) }
