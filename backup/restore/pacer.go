package restore

import (
	"context"
	"time"

	"github.com/pegasuskv/pegasus/core/pace"
)

const (
	// pieceBytes of rows are processed between two rests. A row counts rowBytes more than its size.
	pieceBytes = 128 << 10
	rowBytes   = 256
)

// pacer keeps one pass over rows within a share of the CPU.
type pacer struct {
	share *pace.Share
	bytes int // since began
	began time.Time
}

func newPacer(share *pace.Share) *pacer { return &pacer{share: share, began: time.Now()} }

// did counts a row, and rests after each piece. The error is why ctx ended.
func (p *pacer) did(ctx context.Context, bytes int) error {
	if p.bytes += rowBytes + bytes; p.bytes < pieceBytes {
		return nil
	}
	err := p.share.RestWork(ctx, time.Since(p.began))
	p.bytes, p.began = 0, time.Now()
	return err
}
