package governor

import (
	"math"
	"time"
)

// Window is the interval between two decisions.
const Window = 100 * time.Millisecond

// Speeds are multiples of a limiter's base rate.
const (
	Floor   = 0.25
	Ceiling = 5.0 // while there is foreground work
)

const (
	// The factors are per window. Harm shows seconds late, when written data reaches the disk, so a
	// speed that is new must rise slowly enough not to be far too high by then.
	speedUp  = 1.01
	resume   = 1.1 // up to a speed that did no harm
	slowDown = 0.5

	// maxCPU is the CPU use of the process above which background work slows down. Requests then wait
	// in their sockets, where no latency measurement sees them.
	maxCPU = 0.8
	// unusedFor is how long a speed is kept that no work needs. The next job starts at the floor.
	unusedFor = 2 * time.Second
	// settleFor is how long the effects of faster work, such as disk queues, are expected to last.
	settleFor = 300 * time.Millisecond
)

// reading describes one window.
type reading struct {
	elapsed time.Duration
	latency [sources]histogram
	cpu     float64 // used by the process, from 0 to 1
	limited bool    // background work is waiting for a limiter
}

// verdict is what a source allows. The strictest one, which is the largest, decides.
type verdict int

const (
	idle verdict = iota
	faster
	hold
	slower
	relearn
)

// controller turns readings into speeds. It is not safe for concurrent use.
type controller struct {
	sources  [sources]source
	noise    noise
	speed    float64
	harmless float64       // the highest speed since latency last rose
	unused   time.Duration // since background work last waited
	atFloor  time.Duration
	starved  time.Duration // see Governor.Starved
}

func newController() *controller {
	c := &controller{speed: math.Inf(1), unused: unusedFor}
	for i := range c.sources {
		c.sources[i].minRate = minRates[i]
	}
	return c
}

// step returns the speed for the next window.
func (c *controller) step(r *reading) float64 {
	c.unused += r.elapsed
	if r.limited {
		c.unused = 0
	}
	c.atFloor += r.elapsed
	if c.speed > Floor {
		c.atFloor = 0
	}
	if c.speed == Floor && c.unused <= unusedFor {
		c.starved += r.elapsed
	}
	strictest := idle
	for i := range c.sources {
		strictest = max(strictest, c.sources[i].judge(&r.latency[i], r.elapsed, c.atFloor > settleFor))
	}
	c.noise.observe(r, strictest, c.speed)
	switch {
	case strictest == idle:
		c.speed = math.Inf(1)
	case c.unused > unusedFor, math.IsInf(c.speed, 1):
		c.speed = Floor
		c.harmless = Floor
		c.noise.steps = 0
	case strictest == relearn:
		c.speed = Floor
	case strictest == slower:
		c.harmless = max(c.speed*slowDown, c.noise.least())
		c.speed = min(c.speed, c.harmless)
	case r.cpu > maxCPU: // shows at once, and is often a garbage collection
		c.speed = max(c.speed*slowDown, Floor)
	case strictest == faster && r.limited:
		c.speed = min(max(c.speed*speedUp, min(c.speed*resume, c.harmless), c.noise.least()), Ceiling)
		c.harmless = max(c.harmless, c.speed)
	default:
		c.speed = max(c.speed, c.noise.least())
	}
	return c.speed
}
