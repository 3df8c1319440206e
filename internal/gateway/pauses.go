package gateway

import (
	"context"
	"sync"
)

// pauses delays this gateway's new writes to keys on which an EXPIRE has lost a race. Otherwise the
// EXPIRE of a busy counter, as in a rate limiter, would lose every race and never finish. Only progress
// depends on it, not correctness. The zero value has no pause.
type pauses struct {
	keys sync.Map // key to a channel that is closed when its pause ends
}

// begin pauses the writes to a key until end is called. It returns nil if they are paused already.
func (p *pauses) begin(key []byte) (end func()) {
	over := make(chan struct{})
	if _, paused := p.keys.LoadOrStore(string(key), over); paused {
		return nil
	}
	return func() {
		p.keys.Delete(string(key))
		close(over)
	}
}

// wait returns when the current pause of a key, if any, or ctx has ended.
func (p *pauses) wait(ctx context.Context, key []byte) {
	if over, paused := p.keys.Load(string(key)); paused {
		select {
		case <-over.(chan struct{}):
		case <-ctx.Done():
		}
	}
}
