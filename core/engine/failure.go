package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	crdb "github.com/cockroachdb/errors"
	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/internal/basics/errtext"
)

// failure records irreversibly that an engine has failed (engine.E5). It is safe for concurrent
// use.
type failure struct {
	once  sync.Once
	cause error // written before on is set
	on    atomic.Bool
	done  chan struct{} // closed by the first trip
}

func newFailure() *failure { return &failure{done: make(chan struct{})} }

// trip records cause if it is the first failure, and reports whether it was.
func (f *failure) trip(cause error) (first bool) {
	f.once.Do(func() {
		f.cause, first = cause, true
		f.on.Store(true)
		close(f.done)
	})
	return first
}

// err is nil until the first trip. It wraps ErrFailed and the cause.
func (f *failure) err() error {
	if !f.on.Load() {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrFailed, f.cause)
}

// tripped is err() != nil without the allocation.
func (f *failure) tripped() bool { return f.on.Load() }

// Err returns the failure that has stopped the engine (engine.E5), or nil.
func (e *Engine) Err() error { return e.failure.err() }

// fail stops the engine permanently. Pebble calls it with its mutex held, so it must not call into
// Pebble. OnFatal may do so, and therefore runs on its own goroutine.
func (e *Engine) fail(cause error) {
	e.openMu.Lock()
	notify := e.failure.trip(cause) && e.opened && e.opts.OnFatal != nil
	e.openMu.Unlock()
	if notify {
		go e.opts.OnFatal(e.failure.err())
	}
}

// pebbleLogger hands Pebble's messages to the engine. Fatalf returns: see DESIGN.md, "Fatalf".
type pebbleLogger struct {
	log  *slog.Logger
	fail func(error)
}

func (l pebbleLogger) Infof(format string, args ...any) {
	l.log.Debug("pebble: " + fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.fail(errtext.Reword(fmt.Sprintf(format, args...), firstError(args)))
}

// firstError finds the error among the arguments of a message.
func firstError(args []any) error {
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			return err
		}
	}
	return nil
}

// pebbleCorruption matches, under crdb.Is, the unexported marker on Pebble's corruption errors.
var pebbleCorruption = crdb.New("pebble: corruption")

// isCorruption reports whether Pebble has marked err as corruption.
func isCorruption(err error) bool { return crdb.Is(err, pebbleCorruption) }

// readError handles the result of a foreground read. Corruption stops the engine, and after a
// failure no read result is valid (see fence). Any other error, such as too many open files, is
// returned, and the caller may retry.
func (e *Engine) readError(err error) error {
	if err != nil && (isCorruption(err) || errors.Is(err, ErrCorrupt)) {
		e.fail(err)
	}
	if failed := e.failure.err(); failed != nil {
		return failed
	}
	return err
}

// listener returns the engine's event handlers. All but TableCreated run with Pebble's mutex held.
func (e *Engine) listener() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			if !errors.Is(err, pebble.ErrCancelledCompaction) && !e.fence.space.Lacks(err) {
				e.fail(err)
			}
		},
		FlushBegin: func(pebble.FlushInfo) {
			e.flushedDeletes.Store(e.deletes.Load())
			e.blocks.beginFlush()
		},
		FlushEnd: func(pebble.FlushInfo) {
			e.flushes.Add(1)
			e.signalRoom()
		},
		// Pause here too: a compaction that cannot read its input fails before it reaches the fence.
		CompactionBegin: func(c pebble.CompactionInfo) {
			e.shared.compactions.begun.Add(1)
			e.fence.compaction.refused.Store(0)
			e.fence.merges.begin(&c)
			e.blocks.beginCompaction(&c, e.longKeysOfTable)
			e.fence.pause()
		},
		TableCreated: e.tableCreated,
		CompactionEnd: func(c pebble.CompactionInfo) {
			e.shared.compactions.begun.Add(-1)
			e.fence.merges.end(&c)
			e.blocks.endCompaction()
			e.fence.compaction.release()
			e.signalRoom()
		},
	}
}

// tableCreated selects the throttle for a new table. A merge sleeps for long, so it holds no slot.
func (e *Engine) tableCreated(t pebble.TableCreateInfo) {
	e.fence.merges.created(&t)
	if merge := e.fence.merges.output.Load(); merge != nil && merge.path == t.Path {
		e.fence.compaction.release()
		return
	}
	e.fence.compaction.created(&t)
}
