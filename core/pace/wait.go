package pace

import (
	"context"
	"time"

	"golang.org/x/time/rate"
)

// waitPiece is about the longest that Wait reserves ahead for one caller.
const waitPiece = 100 * time.Millisecond

// Wait is Limiter.WaitN for any n, and follows a limit that is raised meanwhile. WaitN keeps the delay
// that it has calculated, which is hours at a mistyped rate.
func Wait(ctx context.Context, l *rate.Limiter, n int) error {
	for n > 0 {
		limit := l.Limit()
		if limit == rate.Inf { // such a limiter may have no burst
			return ctx.Err()
		}
		piece := max(1, int(min(float64(n), float64(l.Burst()), float64(limit)*waitPiece.Seconds())))
		if err := l.WaitN(ctx, piece); err != nil {
			return err
		}
		n -= piece
	}
	return nil
}
