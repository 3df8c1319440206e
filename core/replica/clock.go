package replica

import "sync/atomic"

// overlookedNanos is how much suspended time the lease clock may miss. The margin between the lease
// and the election timeout covers it.
const overlookedNanos = int64(20e6)

// sleepless returns a clock that keeps running while the machine is suspended. The monotonic clock
// stops then, so a leader would wake with its lease intact; the wall clock jumps forwards instead,
// and sleepless adds such jumps. A jump with another cause only ends a lease early, which costs one
// round trip to the quorum. The clock never goes back, but can run fast: do not use it to wait.
//
// look reads both clocks at once. It is normally called once per reading, which must be cheap
// because every client read checks the time twice.
func sleepless(look func() (wall, mono int64)) func() int64 {
	type gap struct {
		ahead int64 // wall clock minus monotonic clock
		slept int64 // sum of the increases of ahead
	}
	var last atomic.Pointer[gap]
	wall, mono := look()
	last.Store(&gap{ahead: wall - mono})
	return func() int64 {
		for {
			known := last.Load() // before look, or a jump that another caller just added could count twice
			wall, mono := look()
			grown := wall - mono - known.ahead
			if -overlookedNanos < grown && grown < overlookedNanos {
				return mono + known.slept
			}
			if next := (&gap{ahead: wall - mono, slept: known.slept + max(grown, 0)}); last.CompareAndSwap(known, next) {
				return mono + next.slept
			}
		}
	}
}
