// Package wake runs background loops on a ticker, and wakes them early.
package wake

import (
	"context"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Signal wakes the receiver of c, which must have a capacity of one. It never blocks, and signals
// that are not yet received count as one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Every calls step at each interval and each signal of early, which may be nil, until ctx ends. Like a
// ticker, it drops the intervals that a slow step has missed.
func Every(ctx context.Context, interval time.Duration, early <-chan struct{}, step func()) {
	next := onGrid(time.Now().Add(interval), interval)
	timer := time.NewTimer(time.Until(next))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			next = next.Add((max(0, time.Since(next))/interval + 1) * interval)
			timer.Reset(time.Until(next))
		case <-early:
		}
		step()
	}
}

// Pause sleeps between two steps of a loop, for d give or take half of the grid. It fails if ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	return retry.Sleep(ctx, time.Until(onGrid(time.Now().Add(d), d)))
}

// PauseBetween is a Pause for longest, which a signal of early shortens, but not below shortest.
func PauseBetween(ctx context.Context, shortest, longest time.Duration, early <-chan struct{}) error {
	due := onGrid(time.Now().Add(longest), longest)
	if err := Pause(ctx, shortest); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-early:
	case <-time.After(time.Until(due)):
	}
	return ctx.Err()
}

// grid is the period of the raft tick. Loops whose interval is a multiple of it run at the same
// instants, because waking an idle process costs more than most steps do.
const grid = 50 * time.Millisecond

// phase differs between processes, so that the nodes on a machine do not all wake at once.
var phase = time.Now()

// onGrid returns the instant of the grid that is nearest to t.
func onGrid(t time.Time, interval time.Duration) time.Time {
	since := t.Sub(phase)
	if interval%grid != 0 || since < 0 { // the latter is a test's clock
		return t
	}
	return t.Add(since.Round(grid) - since)
}

// On calls step at each signal of c, until ctx ends.
func On(ctx context.Context, c <-chan struct{}, step func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c:
		}
		step()
	}
}
