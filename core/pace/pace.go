// Package pace throttles background work to a share of the CPU, so that clients do not notice it.
//
// This package is not meant for applications, which use package core/client.
//
// A byte rate does not bound cost: the same rate can saturate a small or busy machine. Instead,
// work is split into small pieces, with pauses proportional to the time that each took. Pieces take
// longer when the CPU or disk is contended, so the work backs off.
package pace

import (
	"context"
	"time"

	"golang.org/x/time/rate"
)

// Share is what all work of one kind may take together. nil is no bound. It is safe for concurrent use.
type Share struct {
	limit *rate.Limiter // of microseconds of work
	most  time.Duration // that counts of one piece
}

const (
	// longest is what counts of a piece of work at most that may have waited: it should take about a millisecond, and where it took much longer it has
	// waited for something that costs others nothing, such as a server far away.
	longest = 3 * time.Millisecond
	// longestWork is what counts at most of one that waits for nothing but the processor and the disk. Where it takes more, the process stood still.
	longestWork = 50 * time.Millisecond
	// longestSteady is what counts at most of any piece in a Steady share.
	longestSteady = time.Millisecond
)

// New returns a share of so many percent of so many processors. 100 percent and more are no bound.
func New(percent float64, processors int) *Share {
	if percent >= 100 {
		return nil
	}
	perSecond := percent / 100 * float64(processors) * float64(time.Second/time.Microsecond)
	return &Share{rate.NewLimiter(rate.Limit(perSecond), int(longest/time.Microsecond)), longestWork}
}

// Steady is New for an owner that backs off by itself, through Limiter. A piece counts a millisecond at
// most, so contention cannot slow the work further, and the share guarantees a rate of pieces.
func Steady(percent float64, processors int) *Share {
	s := New(percent, processors)
	if s != nil {
		s.most = longestSteady
	}
	return s
}

// Limiter returns the limiter of a share that is not nil. Its unit is a microsecond of work, and its
// limit may be changed at any time.
func (s *Share) Limiter() *rate.Limiter { return s.limit }

// Bounded reports whether the share limits work at present.
func (s *Share) Bounded() bool { return s != nil && s.limit.Limit() != rate.Inf }

// Pause is Rest for who waits in a way of its own: it says for how long.
func (s *Share) Pause(worked time.Duration) time.Duration {
	if s == nil {
		return 0
	}
	return s.limit.ReserveN(time.Now(), s.counted(worked)).Delay()
}

func (s *Share) counted(worked time.Duration) int {
	return int(min(max(worked, 0), longest, s.most) / time.Microsecond)
}

// Rest is called behind each piece of work with the time that it took, and waits until there may be another one. The error is why ctx has ended.
func (s *Share) Rest(ctx context.Context, worked time.Duration) error {
	if ctx.Err() != nil || s == nil {
		return context.Cause(ctx)
	}
	if err := s.limit.WaitN(ctx, s.counted(worked)); err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil { // the wait would be longer than ctx lasts
		return err
	}
	return nil
}

// RestWork is Rest for work that waits for nothing but the processor and the disk. It counts in full: where others want them as well, it makes way.
func (s *Share) RestWork(ctx context.Context, worked time.Duration) error {
	if s == nil {
		return context.Cause(ctx)
	}
	for worked = min(worked, s.most); worked > longest; worked -= longest {
		if err := s.Rest(ctx, longest); err != nil {
			return err
		}
	}
	return s.Rest(ctx, worked)
}
