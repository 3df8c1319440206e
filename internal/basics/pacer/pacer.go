// Package pacer divides a pass over rows into pieces, and rests after each. Package core/pace
// decides how long a rest is.
package pacer

import (
	"context"
	"io"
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
	p.bytes += bytes
	if p.bytes < p.pieceBytes {
		return nil
	}
	err := p.rest(ctx, p.bytes, time.Since(p.began))
	p.bytes, p.began = 0, time.Now()
	return err
}

// Reader rests before each read, for the time since the previous one began. That includes what the
// caller did with the bytes.
type Reader struct {
	ctx   context.Context
	from  io.Reader
	rest  func(ctx context.Context, took time.Duration) error
	began time.Time
}

// NewReader returns a Reader, which never rests if rest is nil.
func NewReader(ctx context.Context, from io.Reader, rest func(context.Context, time.Duration) error) *Reader {
	return &Reader{ctx: ctx, from: from, rest: rest}
}

func (r *Reader) Read(p []byte) (int, error) {
	if r.rest != nil && !r.began.IsZero() {
		if err := r.rest(r.ctx, time.Since(r.began)); err != nil {
			return 0, err
		}
	}
	r.began = time.Now()
	return r.from.Read(p)
}

// Waited excludes d from the time of the current piece.
func (r *Reader) Waited(d time.Duration) { r.began = r.began.Add(d) }
