package stream

import (
	"sync"
	"time"
)

// Beat makes publishers poll their logs at the same times, so that the records of several
// partitions share one request, and are synced and replicated together at the target. Ticks are
// multiples of the interval on the wall clock, so other nodes keep roughly the same ones. Only
// efficiency depends on this. A Beat is safe for concurrent use, and its zero value is ready.
type Beat struct {
	mu   sync.Mutex // guards last
	last time.Time  // the latest tick that a publisher was given
}

// Wait returns the time until the next tick, or 0 if there was no tick for a whole interval.
func (b *Beat) Wait(now time.Time, every time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.last) >= every {
		b.last = now
		return 0
	}
	wait := every - time.Duration(now.UnixNano()%int64(every))
	if next := now.Add(wait); next.After(b.last) {
		b.last = next
	}
	return wait
}
