package engine

import "fmt"

// Flush writes everything that was committed before the call to disk and returns when it is durable.
func (e *Engine) Flush() error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.users.leave()
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	if err := e.flush(); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	return nil
}

// flush is Flush with flushMu held.
func (e *Engine) flush() error {
	e.commitMu.Lock()
	r, err := e.rotateLocked()
	e.commitMu.Unlock()
	if err != nil {
		return err
	}
	return e.finish(r)
}

// rotation is a flush in progress. The zero value means that there was nothing to flush.
type rotation struct {
	done <-chan struct{}
	mark uint64 // from unflushed.seal
}

// rotateLocked starts flushing everything committed so far. The caller holds commitMu, so no batch
// is in flight, and the flush cannot drop the newest visible version of a key.
func (e *Engine) rotateLocked() (rotation, error) {
	if _, dirty := e.unflushed.oldest(); !dirty {
		return rotation{}, nil
	}
	// gofail: var crashBeforeFlush struct{}
	// crash()
	done, err := e.db.AsyncFlush()
	if err != nil {
		return rotation{}, err
	}
	return rotation{done: done, mark: e.unflushed.seal()}, nil
}

// finish waits for a rotation's flush. A failed flush never ends, and one that Pebble reports as
// done may have failed (see fence), so finish checks for a failure while waiting and afterwards.
func (e *Engine) finish(r rotation) error {
	if r.done == nil {
		return nil
	}
	select {
	case <-r.done:
	case <-e.failure.done:
	case <-e.closing: // on a full disk it may never end
		return ErrClosed
	}
	if err := e.failure.err(); err != nil {
		return err
	}
	// gofail: var crashAfterFlush struct{}
	// crash()
	e.unflushed.flushed(r.mark)
	return nil
}
