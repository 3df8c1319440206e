package replica

import (
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
)

// sizePatience bounds the wait for an engine's size.
const sizePatience = 100 * time.Millisecond

// sizeReader keeps Group.Status, and so a node's heartbeats, from waiting for a hung disk: Pebble's
// figures are locked while it writes its manifest.
type sizeReader struct {
	last    atomic.Pointer[sizeReading]
	reading atomic.Bool
}

type sizeReading struct{ reshapes, bytes uint64 }

// read returns the size of an engine, or the last one if that takes too long. Only a host that is
// running starts goroutines.
func (r *sizeReader) read(eng *engine.Engine, running bool) uint64 {
	last, reshapes := r.last.Load(), eng.Reshapes()
	refresh := func() { r.last.Store(&sizeReading{reshapes, eng.EstimateSize()}) }
	switch {
	case last == nil || !running || last.reshapes == reshapes: // in the last case Pebble is not asked
		refresh()
	case r.reading.CompareAndSwap(false, true):
		done := make(chan struct{})
		go func() {
			refresh()
			r.reading.Store(false)
			close(done)
		}()
		select {
		case <-done:
		case <-time.After(sizePatience):
		}
	}
	return r.last.Load().bytes
}
