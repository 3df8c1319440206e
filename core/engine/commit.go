package engine

import (
	"fmt"

	"github.com/cockroachdb/pebble"
)

// Commit applies the batch and returns when it is visible; it is durable once flushed. Commit waits
// while flushes or compactions lag, and publishes Applied last (engine.E2). The batch cannot be
// reused, even after an error.
func (e *Engine) Commit(b *Batch) error { return e.lockAndCommit(b, false) }

// CommitNow is Commit for a caller that has asked HasRoom. It does not wait for flushes or
// compactions, unless Options.DisableAutomaticCompactions is set.
func (e *Engine) CommitNow(b *Batch) error {
	return e.lockAndCommit(b, !e.opts.DisableAutomaticCompactions)
}

func (e *Engine) lockAndCommit(b *Batch, admitted bool) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.users.leave()
	e.commitMu.Lock()
	defer e.commitMu.Unlock()
	if err := e.commit(b, admitted); err != nil {
		return fmt.Errorf("commit batch at index %d: %w", b.applied.Index, err)
	}
	return nil
}

func (e *Engine) commit(b *Batch, admitted bool) error {
	if e.opts.ReadOnly {
		return ErrReadOnly
	}
	if err := b.seal(); err != nil {
		return err
	}
	if now := e.Applied(); now.after(b.applied) {
		return fmt.Errorf("%w from %+v to %+v", errBackwards, now, b.applied)
	}
	size := sizeOf(b.b.Len(), int(b.b.Count()), e.opts.MemTableBytes)
	if err := e.awaitRoom(size, admitted); err != nil {
		return err
	}
	if b.longKeys != nil {
		e.blocks.committing(*b.longKeys)
	}
	if err := e.apply(b, size); err != nil {
		return err
	}
	applied := b.applied
	e.applied.Store(&applied)
	e.forecast.addBatch(b)
	e.deletes.Add(b.deletes)
	e.lookups.unchanged.Store(0)
	e.unflushed.add(applied.Index, size.likely, b.netRows, e.shared.opts.Now())
	return nil
}

// apply makes the batch visible. Pebble reports a failed commit to its logger and returns nil, so
// apply checks for a failure afterwards.
func (e *Engine) apply(b *Batch, size batchSize) error {
	if size.large {
		e.fence.tables.Lock()
		defer e.fence.tables.Unlock()
	}
	if b.owner != nil {
		e.ownerMu.Lock()
		defer e.ownerMu.Unlock()
	}
	if err := e.skips.Change(b.rows, func() error { return e.db.Apply(b.b, pebble.NoSync) }); err != nil {
		return err
	}
	if b.owner != nil {
		e.owner.Store(b.owner)
	}
	return e.failure.err()
}

// batchSize estimates a batch's size in a memtable. Pebble does not export its own figure.
type batchSize struct {
	likely int64 // for memory accounting
	worst  int64 // upper bound, to check that the batch fits
	large  bool  // Pebble may treat it as a large batch, which rotates the memtable
}

const (
	likelyEntryBytes = 48  // a skip list node of average height
	worstEntryBytes  = 200 // a node of full height, with padding and trailer
	emptyTableBytes  = 8 << 10
)

func sizeOf(data, count int, memTableBytes uint64) batchSize {
	size := batchSize{likely: int64(data + count*likelyEntryBytes), worst: int64(data + count*worstEntryBytes)}
	size.large = size.worst >= (int64(memTableBytes)-emptyTableBytes)/2
	return size
}
