package replica

import (
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// guardedEngine is a replica's engine, which a snapshot or a split may replace.
type guardedEngine struct {
	mu      sync.RWMutex                  // guards current
	current *engine.Engine                // nil once it is closed
	opened  atomic.Pointer[engine.Engine] // the newest one, for callers that must not wait for mu
}

// with runs fn while the engine can be neither replaced nor closed.
func (e *guardedEngine) with[T any](fn func(*engine.Engine) (T, error)) (zero T, _ error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.current == nil {
		return zero, ErrClosed
	}
	return fn(e.current)
}

// use is like with, for a function without a result.
func (e *guardedEngine) use(fn func(*engine.Engine) error) error {
	_, err := e.with(func(eng *engine.Engine) (struct{}, error) { return struct{}{}, fn(eng) })
	return err
}

func (e *guardedEngine) get(key []byte) (mutation.Value, bool, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.current == nil {
		return mutation.Value{}, false, ErrClosed
	}
	return e.current.Get(key)
}

// flush makes the applied state durable.
func (e *guardedEngine) flush() error { return e.use((*engine.Engine).Flush) }

// durableApplied returns the applied state that would survive a crash.
func (e *guardedEngine) durableApplied() (engine.Applied, error) {
	return e.with((*engine.Engine).DurableApplied)
}

// hasRoom reports whether the engine takes the tasks without a write stall, which would hold up all
// groups of this applier. The engine wakes the applier when the stall ends. Meanwhile raft hands out
// no more than MaxCommittedSizePerReady.
func (e *guardedEngine) hasRoom(tasks []applyTask) bool {
	bytes := 0
	for i := range tasks {
		bytes += tasks[i].bytes()
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.current.HasRoom(bytes)
}
