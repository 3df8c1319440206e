package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// After a split, each replica deletes its foreign rows, those of the other half, by itself. No
// reader sees them, so the purge needs no log entries, and leaves no trace in streams and archives.

const (
	// purgeRows and purgeBytes bound what one step reads.
	purgeRows  = 4096
	purgeBytes = 4 << 20
	// purgeRest is the ratio of the pause after a step to the step's duration. It throttles the
	// purge to a quarter of a core and of the disk's time, at any size and on any hardware.
	purgeRest = 3
)

// purger deletes the foreign rows of a replica.
type purger struct {
	eng      *guardedEngine
	applyMu  *sync.Mutex // the group's; keeps entries from being applied while a step commits
	meta     *atomic.Pointer[metadata]
	logger   *slog.Logger
	owner    func() keys.Owner
	closed   func() bool
	partial  func() bool // see ingestState
	finished func()

	verified atomic.Int32 // the partition count at the last verifyHalves
}

// Purge deletes the foreign rows among the next maxRows stored ones. It returns the bytes that it
// read, and whether it can continue now.
func (g *Group) Purge(maxRows int) (bytes int, more bool, err error) {
	return g.purger.step(maxRows)
}

func (p *purger) step(maxRows int) (bytes int, more bool, err error) {
	if !p.mayRun() {
		return 0, false, nil
	}
	eng := p.eng.opened.Load()
	owner, _ := eng.Owner()
	rows, err := eng.ScanForeign(owner, maxRows, purgeBytes) // without locks: foreign rows never change
	if err != nil {
		return 0, false, err
	}
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	more, err = p.eng.with(func(e *engine.Engine) (bool, error) {
		if now, _ := e.Owner(); e != eng || now.Count != owner.Count || !p.mayRun() {
			return false, nil
		}
		b := e.NewBatch()
		defer b.Close()
		for _, key := range rows.Keys {
			b.Delete(key)
		}
		owner.PurgeFrom, owner.Foreign = rows.Next, rows.Next != nil
		b.SetOwner(owner)
		b.SetApplied(e.Applied())
		if !e.Fits(b) { // Commit would block on a pending checkpoint
			return false, nil
		}
		// gofail: var crashInPurge struct{}
		// crash()
		return owner.Foreign, e.Commit(b)
	})
	if err == nil && !p.owner().Foreign {
		p.logger.Info("rows of other partitions purged")
		p.finished()
	}
	return rows.Bytes, more, err
}

// mayRun enforces replica.P7. The purge also waits while other partitions split, which need the disk.
func (p *purger) mayRun() bool {
	meta := p.meta.Load()
	return !p.closed() && p.owner().Foreign && meta.birth == nil && !meta.table.Dividing() && !p.partial()
}

// StepPurge does one step of the first replica that has foreign rows to delete, and reports whether
// there was one. Finishing one replica after the other frees shared files early.
func (h *Host) StepPurge() bool { return h.stepPurge(damage.Unpaced) }

func (h *Host) stepPurge(wait damage.Wait) bool {
	for _, g := range h.all() {
		if !g.purger.mayRun() { // if that changes now, the next step verifies first
			continue
		}
		if h.verifyHalves(g, wait) != nil {
			return false
		}
		bytes, more, err := g.Purge(purgeRows)
		switch {
		case errors.Is(err, ErrClosed), errors.Is(err, engine.ErrClosed): // removed, or replaced by a snapshot
		case err != nil:
			g.quarantine(fmt.Errorf("purge after a split: %w", err))
		case more || bytes > 0:
			return true
		}
	}
	return false
}

// verifyHalves verifies a replica and the other half of its split, once. They have shared their files
// unread, so that one bad block counts twice; clients could not wait for this at the birth. Its error is wait's.
func (h *Host) verifyHalves(g *Group, wait damage.Wait) error {
	count, other := g.Owner().Count, g.id.Partition
	other.Index = (other.Index + count/2) % count
	for _, half := range []*Group{h.Group(other), g} {
		if half != nil && !half.Unborn() && half.purger.verified.Swap(count) != count && half.Verify(wait) != nil && wait(0) != nil {
			return wait(0)
		}
	}
	return nil
}

func (h *Host) runPurge(ctx context.Context) error {
	for {
		began, rest := time.Now(), maintainEvery
		if h.stepPurge(resting(ctx)) {
			rest = min(purgeRest*time.Since(began), maintainEvery)
		}
		if retry.Sleep(ctx, rest) != nil {
			return nil
		}
	}
}
