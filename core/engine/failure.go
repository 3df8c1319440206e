package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	crdb "github.com/cockroachdb/errors"
	"github.com/cockroachdb/pebble"
)

// failure is the one-way switch of an engine from working to failed (E5). It is safe for concurrent use.
type failure struct {
	once  sync.Once
	cause error // set before on
	on    atomic.Bool
	done  chan struct{} // closed by the first trip
}

func newFailure() *failure { return &failure{done: make(chan struct{})} }

// trip records the first cause and says whether it was this one.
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

// tripped is err() != nil without making an error.
func (f *failure) tripped() bool { return f.on.Load() }

// fail stops the engine for good. It is called by Pebble with its mutex held, so it must not call back into Pebble, and OnFatal,
// which may, runs on a goroutine of its own.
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
	l.fail(&fatalError{message: fmt.Sprintf(format, args...), cause: firstError(args)})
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

// fatalError is a message of Pebble that wraps its cause, as %w would have.
type fatalError struct {
	message string
	cause   error
}

func (e *fatalError) Error() string { return e.message }
func (e *fatalError) Unwrap() error { return e.cause }

// pebbleCorruption equals, for errors.Is of this library, the mark that Pebble puts on every corruption it finds and does not export.
var pebbleCorruption = crdb.New("pebble: corruption")

// isCorruption says whether Pebble calls err a corruption.
func isCorruption(err error) bool { return crdb.Is(err, pebbleCorruption) }

// readError handles the outcome of a foreground read. What is corrupt stops the engine, and after a failure nothing that was read counts
// (see fence); any other error, such as too many open files, is the caller's to see and to try again.
func (e *Engine) readError(err error) error {
	if err != nil && (isCorruption(err) || errors.Is(err, ErrCorrupt)) {
		e.fail(err)
	}
	if failed := e.failure.err(); failed != nil {
		return failed
	}
	return err
}

// listener is what the engine wants to hear from Pebble. All of it but TableCreated is called with Pebble's mutex held.
func (e *Engine) listener() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			if !errors.Is(err, pebble.ErrCancelledCompaction) && !e.fence.space.Lacks(err) {
				e.fail(err)
			}
		},
		FlushBegin: func(pebble.FlushInfo) { e.flushedDeletes.Store(e.deletes.Load()) },
		FlushEnd: func(pebble.FlushInfo) {
			e.flushes.Add(1)
			e.signalRoom()
		},
		// A compaction that cannot read its input fails before it would come to the fence.
		CompactionBegin: func(c pebble.CompactionInfo) {
			e.fence.merges.begin(&c)
			e.fence.pause()
		},
		TableCreated: e.tableCreated,
		CompactionEnd: func(c pebble.CompactionInfo) {
			e.fence.merges.end(&c)
			e.fence.compaction.release()
			e.signalRoom()
		},
	}
}

// tableCreated decides what throttles a new table. A merge rests for long, so it holds no slot.
func (e *Engine) tableCreated(t pebble.TableCreateInfo) {
	e.fence.merges.created(&t)
	if merge := e.fence.merges.output.Load(); merge != nil && merge.path == t.Path {
		e.fence.compaction.release()
		return
	}
	e.fence.compaction.created(&t)
}
