package engine

import (
	"context"
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Pebble compacts a level when it has grown. Deletes are small, so the rows that they hide could stay
// on disk forever. Shared therefore compacts ranges by their share of dead bytes.
const (
	// While deletes keep arriving, waiting makes a compaction cheaper: at busyShare it rewrites two
	// live bytes for each that it frees. After quietAfter without any, quietShare is enough.
	busyShare  = 1.0 / 3
	quietShare = 1.0 / 10
	quietAfter = 15 * time.Second

	reclaimInterval = 2 * time.Second
	reclaimBackoff  = time.Minute // after an error
)

// reclaimer is the state of one engine's automatic compaction. Only StepReclaim uses it.
type reclaimer struct {
	events  uint64    // census.events, when last seen
	deletes uint64    // Engine.deletes, when last seen
	changed time.Time // when deletes last grew
	clean   bool      // nothing was due, and nothing has changed since
	after   time.Time // backoff
}

// runReclaim repeats StepReclaim until ctx ends.
func (s *Shared) runReclaim(ctx context.Context) {
	for retry.Sleep(ctx, reclaimInterval) == nil {
		for s.StepReclaim(ctx) {
		}
	}
}

// StepReclaim compacts one range in each engine where that frees enough space, and reports whether
// any shrank. It also rewrites the tables whose block size is wrong. It is for one goroutine; Run calls it.
func (s *Shared) StepReclaim(ctx context.Context) (shrank bool) {
	for _, e := range s.list() {
		if e.opts.DisableAutomaticCompactions || s.opts.Now().Before(e.reclaimer.after) {
			continue
		}
		freed, err := e.reclaim(ctx)
		switch {
		case ctx.Err() != nil:
			return false
		case err == nil:
			s.reclaimed.Add(freed)
			shrank = shrank || freed > 0
		case !errors.Is(err, ErrClosed) && !errors.Is(err, ErrFailed):
			e.opts.Logger.Warn("cannot compact tables; retrying later", "error", err)
			e.reclaimer.after = s.opts.Now().Add(reclaimBackoff)
		}
	}
	return shrank
}

// reclaim compacts the engine's worst range, if one is due, and returns by how much that shrank it.
func (e *Engine) reclaim(ctx context.Context) (freed uint64, err error) {
	if err := e.enter(); err != nil {
		return 0, err
	}
	defer e.users.leave()
	failed := e.resizeBlocks(ctx) // if it lacks space, the rest may free some
	defer func() { err = errors.Join(err, failed) }()
	g, due, err := e.dueGarbage()
	if err != nil || !due {
		return 0, err
	}
	before := e.EstimateSize()
	if err := e.CompactRange(ctx, g.lower, g.upper); err != nil {
		return 0, err
	}
	return before - min(before, e.EstimateSize()), nil
}

func (e *Engine) dueGarbage() (g garbage, due bool, err error) {
	r, now := &e.reclaimer, e.shared.opts.Now()
	deletes := e.deletes.Load()
	if deletes != r.deletes {
		r.deletes = deletes
		r.changed = now
		r.clean = false
	}
	c, err := e.currentCensus()
	if err != nil {
		return g, false, err
	}
	if c.events != r.events {
		r.events, r.clean = c.events, false
	}
	if r.clean {
		return g, false, nil
	}
	if now.Sub(r.changed) < quietAfter {
		g = c.worst(0)
		return g, g.share() >= busyShare, nil
	}
	g = c.worst(deletes - min(deletes, e.flushedDeletes.Load()))
	r.clean = g.share() < quietShare
	return g, !r.clean, nil
}
