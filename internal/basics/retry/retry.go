// Package retry has the waits between attempts: exponential backoff, jitter and a sleep that a
// context interrupts. Callers keep their own loop, because each has its own rule for which errors
// to retry, and the ones that simulations step must not block.
package retry

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// Sleep waits for d. If ctx ends first, it returns context.Cause(ctx).
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
			return nil
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// Backoff yields the delays after consecutive failures. It is deterministic, and not safe for
// concurrent use. The zero value has seen no failure.
type Backoff struct{ exp backoff.ExponentialBackOff }

// Next records a failure and returns the delay before the next attempt: first, and then twice the
// previous delay, up to limit.
func (b *Backoff) Next(first, limit time.Duration) time.Duration {
	b.exp.InitialInterval = first
	b.exp.MaxInterval = limit
	b.exp.Multiplier = 2
	return min(b.exp.NextBackOff(), limit)
}

// Reset forgets the failures, after a success.
func (b *Backoff) Reset() { *b = Backoff{} }

// Nth returns the delay after the nth consecutive failure, for callers that count failures anyway.
func Nth(n int, first, limit time.Duration) time.Duration {
	var b Backoff
	d := b.Next(first, limit)
	for ; n > 1 && d < limit; n-- {
		d = b.Next(first, limit)
	}
	return d
}

// Jitter returns a random delay from d/2 to d, so that callers that failed together do not retry
// together.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }
