package replica

import (
	"time"
)

// brake slows a leader's proposals as its engine nears a write stall, so that writes slow down
// gradually instead of stopping. They wait in the proposer's bounded queue until the next round,
// which is a tick away at most.
type brake struct {
	paid int64 // monotonic ns at which the entries so far are paid for
}

const (
	// The rate falls from the first to the second, in bytes per second, as the pressure rises.
	brakeFastest, brakeSlowest = 64 << 20, 1 << 20
	// brakeCredit exceeds a tick, so that writes below the rate never wait.
	brakeCredit = 100 * time.Millisecond
)

// admits reports whether an entry may be proposed now, and charges it if so.
func (b *brake) admits(now int64, bytes int, pressure float64) bool {
	if pressure == 0 {
		return true
	}
	if b.paid > now+int64(brakeCredit) {
		return false
	}
	rate := brakeSlowest + (brakeFastest-brakeSlowest)*(1-pressure)*(1-pressure)
	b.paid = max(b.paid, now) + int64(float64(bytes)/rate*float64(time.Second))
	return true
}
