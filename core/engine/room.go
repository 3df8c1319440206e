package engine

import (
	"fmt"
	"sync"

	"github.com/pegasuskv/pegasus/internal/wake"
)

// Commits stall when maxMemTables memtables' worth of batches is unflushed, or when level 0 has
// maxL0Sublevels sublevels, each of which a read must consult.
const (
	maxMemTables   = 4
	maxL0Sublevels = 24
)

// awaitRoom waits until a batch may be applied. The caller holds commitMu.
func (e *Engine) awaitRoom(size batchSize) error {
	for {
		if err := e.failure.err(); err != nil {
			return err
		}
		if g := e.gate.Load(); g != nil {
			if g.take(size) {
				return nil
			}
			if err := e.await(g.done, "checkpoint"); err != nil {
				return err
			}
			continue
		}
		if ok, err := e.makeRoom(); ok || err != nil {
			return err
		}
	}
}

// makeRoom reports whether a commit may proceed. If not, it first waits for a flush or compaction.
func (e *Engine) makeRoom() (bool, error) {
	if err := e.settle(); err != nil {
		return false, err
	}
	if e.unflushed.size() >= maxMemTables*int64(e.opts.MemTableBytes) {
		r, err := e.rotateLocked()
		if err != nil {
			return false, err
		}
		return false, e.finish(r)
	}
	if !e.opts.DisableAutomaticCompactions && e.l0Sublevels.Load() >= maxL0Sublevels {
		return false, e.await(e.room, "compaction of level 0")
	}
	return true, nil
}

// settle updates unflushed and l0Sublevels after Pebble's own flushes and compactions.
func (e *Engine) settle() error {
	if events := e.events.Load(); e.settled.Swap(events) == events {
		return nil
	}
	e.l0Sublevels.Store(e.db.Metrics().Levels[0].Sublevels)
	durable, err := e.durableApplied()
	if err != nil {
		return err
	}
	e.unflushed.durable(durable.Index)
	return nil
}

// await waits for done, a failure or Close.
func (e *Engine) await(done <-chan struct{}, what string) error {
	select {
	case <-done:
		return nil
	case <-e.failure.done:
		return e.failure.err()
	case <-e.closing:
		return fmt.Errorf("wait for %s: %w", what, ErrClosed)
	}
}

// signalRoom wakes a commit that waits for a flush or compaction. It must not block: Pebble's mutex is held.
func (e *Engine) signalRoom() {
	e.events.Add(1)
	wake.Signal(e.room)
}

// gate limits commits during a checkpoint to the capacity of the new memtable, so that none of them
// is flushed into the checkpoint's tables.
type gate struct {
	done chan struct{} // closed when the checkpoint ends

	mu   sync.Mutex // guards room
	room int64      // bytes that are certain to fit
}

func (g *gate) fits(size batchSize) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !size.large && size.worst <= g.room
}

// take reserves space for the batch, and reports whether it fits.
func (g *gate) take(size batchSize) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if size.large || size.worst > g.room {
		return false
	}
	g.room -= size.worst
	return true
}
