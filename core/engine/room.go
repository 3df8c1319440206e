package engine

import (
	"fmt"
	"sync"

	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Commits stall when maxMemTables memtables' worth of batches is unflushed, or when level 0 has
// maxL0Sublevels sublevels, each of which a read must consult.
const (
	maxMemTables   = 4
	maxL0Sublevels = 24
)

// slowL0Sublevels is the depth of level 0 from which Pressure rises.
const slowL0Sublevels = maxL0Sublevels / 2

// minRowBytes is less than a row takes in a log entry.
const minRowBytes = 12

// HasRoom reports, without waiting, whether CommitNow may take a batch made from so many bytes of
// log. If not, Options.OnRoom is called when it is worth asking again, unless the engine has an error.
func (e *Engine) HasRoom(bytes int) bool {
	if e.opts.DisableAutomaticCompactions || e.failure.tripped() { // CommitNow waits, or fails
		return true
	}
	room := !e.stalled()
	g := e.gate.Load()
	if g != nil {
		if room = g.fits(sizeOf(bytes, bytes/minRowBytes+1, e.opts.MemTableBytes)); room {
			return true
		}
	}
	if (!room || e.events.Load() != e.settled.Load()) && e.relieving.CompareAndSwap(false, true) {
		go func() {
			err := e.relieve(g)
			e.relieving.Store(false)
			if err == nil { // else the caller's next attempt finds the failure
				e.opts.OnRoom()
			}
		}()
	}
	return room
}

func (e *Engine) memTablesFull() bool {
	return e.unflushed.size() >= maxMemTables*int64(e.opts.MemTableBytes)
}

func (e *Engine) stalled() bool { return e.memTablesFull() || e.l0Sublevels.Load() >= maxL0Sublevels }

// relieve does the waiting for HasRoom, also that for Pebble's figures: they are locked while the
// manifest is synced.
func (e *Engine) relieve(checkpoint *gate) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.users.leave()
	if checkpoint != nil {
		e.opts.FinishCheckpoints()
		return e.await(checkpoint.done, "checkpoint")
	}
	for {
		err := e.measure()
		switch {
		case err != nil || !e.stalled() || e.gate.Load() != nil:
			return err
		case e.memTablesFull():
			err = e.Flush()
		default:
			err = e.await(e.room, "compaction of level 0")
		}
		if err != nil {
			return err
		}
	}
}

// Pressure says how close level 0 is to stalling commits, from 0 to 1. Writers should slow down with it.
func (e *Engine) Pressure() float64 {
	if e.opts.DisableAutomaticCompactions {
		return 0
	}
	return min(1, max(0, float64(e.l0Sublevels.Load()-slowL0Sublevels)/(maxL0Sublevels-slowL0Sublevels)))
}

// awaitRoom waits until a batch may be applied. One that HasRoom has admitted waits at most for a
// checkpoint. The caller holds commitMu.
func (e *Engine) awaitRoom(size batchSize, admitted bool) error {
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
		if admitted {
			return nil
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
	if e.memTablesFull() {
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
	return e.measure()
}

// measure is settle, whether or not anything has happened.
func (e *Engine) measure() error {
	e.settled.Store(e.events.Load())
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
