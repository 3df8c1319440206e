// Package pacer divides a pass over rows into pieces, and rests after each. Package core/pace
// decides how long a rest is.
package pacer

import (
	"context"
	"time"
)

// Pacer paces one pass. It is not safe for concurrent use.
type Pacer struct {
	pieceBytes int
	rest       func(ctx context.Context, bytes int, took time.Duration) error
	bytes      int // since began
	began      time.Time
}

// New returns a Pacer whose first piece begins now. rest waits after a piece.
func New(pieceBytes int, rest func(ctx context.Context, bytes int, took time.Duration) error) *Pacer {
	return &Pacer{pieceBytes: pieceBytes, rest: rest, began: time.Now()}
}

// Did counts bytes, and rests if they complete a piece.
func (p *Pacer) Did(ctx context.Context, bytes int) error {
	if p.bytes += bytes; p.bytes < p.pieceBytes {
		return nil
	}
	err := p.rest(ctx, p.bytes, time.Since(p.began))
	p.bytes, p.began = 0, time.Now()
	return err
}
