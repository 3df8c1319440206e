// Package wake runs background loops on a ticker, and wakes them early.
package wake

import (
	"context"
	"time"
)

// Signal wakes the receiver of c, which must have a capacity of one. It never blocks, and signals
// that are not yet received count as one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Every calls step at each interval and each signal of early, which may be nil, until ctx ends.
func Every(ctx context.Context, interval time.Duration, early <-chan struct{}, step func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	loop(ctx, tick.C, early, step)
}

// On calls step at each signal of c, until ctx ends.
func On(ctx context.Context, c <-chan struct{}, step func()) { loop(ctx, nil, c, step) }

func loop(ctx context.Context, ticks <-chan time.Time, signals <-chan struct{}, step func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		case <-signals:
		}
		step()
	}
}
