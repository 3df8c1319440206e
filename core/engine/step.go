package engine

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/engine/space"
)

const (
	// A step checks the free space whenever it has written stepCheckBytes, and stops below
	// stepFloorBytes, which leaves room for the raft log and flushes. So a step that drops nearly
	// everything succeeds even on a disk that is fuller than that.
	stepCheckBytes = 2 << 20
	stepFloorBytes = 64 << 20

	maxStepRest = time.Second // Close may wait this long
)

// step is a manual compaction in progress. Pebble cannot cancel one, so its writes are refused.
type step struct {
	abandoned chan struct{} // closed when the caller no longer waits
	free      func() uint64
	written   atomic.Int64 // bytes
	starved   atomic.Bool
}

// ended reports whether the caller has stopped waiting. It is false for nil.
func (s *step) ended() bool {
	if s == nil {
		return false
	}
	select {
	case <-s.abandoned:
		return true
	default:
		return false
	}
}

// admit returns an error unless the step may write n more bytes.
func (s *step) admit(n int) error {
	if s.ended() {
		return pebble.ErrCancelledCompaction
	}
	if written := s.written.Add(int64(n)); written/stepCheckBytes == (written-int64(n))/stepCheckBytes {
		return nil
	}
	if s.free() < stepFloorBytes {
		s.starved.Store(true)
		return pebble.ErrCancelledCompaction
	}
	return nil
}

// freeBytes is the available space on the engine's disk, unlimited if that is unknown.
func (e *Engine) freeBytes() uint64 {
	usage, err := e.fence.GetDiskUsage(e.dir)
	if err != nil {
		return math.MaxUint64
	}
	return usage.AvailBytes
}

// stepError translates the result of a step.
func (e *Engine) stepError(s *step, err error) error {
	if failed := e.failure.err(); failed != nil {
		return failed
	}
	if err != nil && (s.starved.Load() || space.IsFull(err)) {
		return fmt.Errorf("%w: %d MiB are free", ErrNoSpace, e.freeBytes()>>20)
	}
	return err
}
