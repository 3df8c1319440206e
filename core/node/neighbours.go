package node

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/pace"
)

// Long reads that use all processors would delay every other request by the scheduler's time slices.
// So while several tables are in use, those of one table get half of the processors (N10).

const (
	// neighbourFor is how long after its last request a table counts as in use.
	neighbourFor = 2 * time.Second
	// walkPercent is the share of the processors for one table's long reads.
	walkPercent = 50
	// longestStretch is what counts at most between two looks at the clock, a hundred rows or so. The
	// rest was spent waiting for the disk.
	longestStretch = 250 * time.Microsecond
)

// neighbours notices whether several tables are in use. It is safe for concurrent use.
type neighbours struct {
	table   atomic.Int32 // of the last request
	changed atomic.Int64 // when that last changed, in Unix nanoseconds
}

// note writes at most ten times a second, because every request calls it.
func (n *neighbours) note(table int32, now time.Time) {
	last := n.table.Load()
	if last == table || time.Duration(now.UnixNano()-n.changed.Load()).Abs() < 100*time.Millisecond {
		return
	}
	n.table.Store(table)
	if last != 0 {
		n.changed.Store(now.UnixNano())
	}
}

func (n *neighbours) present(now time.Time) bool {
	return time.Duration(now.UnixNano()-n.changed.Load()).Abs() < neighbourFor
}

func newWalkShare() *pace.Share { return pace.Steady(walkPercent, runtime.GOMAXPROCS(0)) }

// pacedClock is the clock of a long read, which looks at it every hundred rows or so. It first
// rests, if its table has used more than its share.
func (c *call) pacedClock() time.Time {
	now := c.h.opts.Clock()
	if c.h.running.Load() && c.h.neighbours.present(now) { // simulations step the handler, and never sleep
		if pause := c.policy.shared.walks.Pause(min(now.Sub(c.paced), longestStretch)); pause > 0 {
			time.Sleep(pause)
			now = c.h.opts.Clock()
		}
	}
	c.paced = now
	return now
}
