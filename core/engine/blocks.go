package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
)

// blockSizes gives each flush and compaction the block size that its rows need.
//
// Pebble has no hook for that, but it keeps the slice of level options that it was opened with. A
// job reads the element of its output level once it has reported its start, which it does with
// Pebble's mutex held. All other reads hold that mutex, and an engine runs one flush and one
// compaction at a time.
type blockSizes struct {
	levels  []pebble.LevelOptions // guarded by Pebble's mutex
	intraL0 bool                  // likewise; a compaction shares the element of flushes

	mu sync.Mutex // guards all below
	// The rows committed since the last flush began, and in the period before. Their memtable was
	// possibly still in use then.
	recent, earlier longKeys
}

// committing counts a batch, before a flush can see it.
func (s *blockSizes) committing(rows longKeys) {
	if rows.longest > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.recent.merge(rows)
	}
}

func (s *blockSizes) beginFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	rows := s.recent
	rows.merge(s.earlier)
	s.recent, s.earlier = longKeys{}, s.recent
	if !s.intraL0 {
		s.set(0, rows)
	}
}

func (s *blockSizes) beginCompaction(c *pebble.CompactionInfo, of func(pebble.TableInfo) longKeys) {
	if s.intraL0 = c.Output.Level == 0; s.intraL0 {
		return
	}
	var rows longKeys
	for _, level := range c.Input {
		for _, t := range level.Tables {
			rows.merge(of(t))
		}
	}
	s.set(c.Output.Level, rows)
}

func (s *blockSizes) endCompaction() { s.intraL0 = false }

func (s *blockSizes) set(level int, rows longKeys) {
	size := rows.blockBytes()
	s.levels[level].BlockSize, s.levels[level].IndexBlockSize = size, size
}

// longKeysOfTable runs with Pebble's mutex held, so it reads only a table that is newer than the
// last census. It leaves a failure to the compaction, which reads the table next.
func (e *Engine) longKeysOfTable(t pebble.TableInfo) (rows longKeys) {
	if counts, known := e.census.Load().counts[t.FileNum]; known {
		return counts.longKeys
	}
	_ = withTable(e.opts.FS, tablePath(e, pebble.SSTableInfo{TableInfo: t}), func(r *sstable.Reader) error {
		rows = longKeysOf(&r.Properties)
		return nil
	}, func() bool { return true })
	return rows
}

// resizeBlocks rewrites the tables whose index is oversized: those of an earlier release, and those
// whose rows share longer prefixes than was known when they were begun. The caller has called enter.
func (e *Engine) resizeBlocks(ctx context.Context) error {
	c, err := e.currentCensus()
	if err != nil {
		return err
	}
	for _, t := range c.oversized {
		if err := e.rewriteTable(ctx, t); err != nil {
			return fmt.Errorf("rewrite table %s with larger blocks: %w", t.FileNum, err)
		}
	}
	return nil
}

var errNotRewritten = errors.New("no compaction included it")

// rewriteTable compacts a table, unless that has happened already. Pebble rewrites a table only to
// merge it with another, so the table's first and last keys are written again.
func (e *Engine) rewriteTable(ctx context.Context, t pebble.SSTableInfo) error {
	if !e.has(tablePath(e, t)) {
		return nil
	}
	if err := e.commitAgain(t.Smallest.UserKey, t.Largest.UserKey); err != nil {
		return err
	}
	if err := e.compactRange(ctx, t.Smallest.UserKey, slices.Concat(t.Largest.UserKey, []byte{0})); err != nil {
		return err
	}
	if e.has(tablePath(e, t)) {
		return errNotRewritten
	}
	return nil
}

// commitAgain commits a batch that leaves the keys and the applied record as they are.
func (e *Engine) commitAgain(keys ...[]byte) error {
	b := e.NewBatch()
	defer b.Close()
	e.flushMu.Lock() // or the commit could wait for a checkpoint that the applier has yet to finish
	defer e.flushMu.Unlock()
	e.commitMu.Lock()
	defer e.commitMu.Unlock()
	for _, key := range keys {
		value, closer, err := e.db.Get(key)
		switch {
		case errors.Is(err, pebble.ErrNotFound):
			b.fail(b.b.Delete(key, nil))
		case err != nil:
			return e.readError(err)
		default:
			b.fail(errors.Join(b.b.Set(key, value, nil), closer.Close()))
		}
	}
	b.SetApplied(e.Applied())
	return e.commit(b, true)
}
