package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"

	"github.com/pegasuskv/pegasus/core/keys"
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
	// compacting is the block size of the running compaction, for its tables' properties. A collector
	// cannot tell its job, so those of a flush may be wrong.
	compacting atomic.Int64

	mu sync.Mutex // guards all below
	// The rows committed since the last flush began, and in the period before. Their memtable was
	// possibly still in use then.
	recent, earlier longKeys
}

// committing counts a batch, before a flush can see it.
func (s *blockSizes) committing(rows longKeys) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent.merge(rows)
}

func (s *blockSizes) beginFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	rows := s.earlier
	rows.merge(s.recent)
	s.recent, s.earlier = nil, s.recent
	if !s.intraL0 {
		s.set(0, rows.blockBytes())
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
	size := rows.blockBytes()
	s.set(c.Output.Level, size)
	s.compacting.Store(int64(size))
}

func (s *blockSizes) endCompaction() {
	s.intraL0 = false
	s.compacting.Store(0)
}

// attach lets s change the options with which Pebble is about to be opened.
func (s *blockSizes) attach(p *pebble.Options) {
	s.levels = p.Levels
	p.TablePropertyCollectors = append(p.TablePropertyCollectors, func() pebble.TablePropertyCollector {
		return &layoutCollector{enlargedTo: int(s.compacting.Load())}
	})
}

func (s *blockSizes) set(level, size int) {
	s.levels[level].BlockSize, s.levels[level].IndexBlockSize = size, size
}

// longKeysOfTable runs with Pebble's mutex held, so it reads only a table that is newer than the
// last census. It leaves a failure to the compaction, which reads the table next.
func (e *Engine) longKeysOfTable(t pebble.TableInfo) (rows longKeys) {
	if counts, known := e.census.Load().counts[t.FileNum]; known {
		return counts.layout.longKeys
	}
	_ = withTable(e.opts.FS, tablePath(e, pebble.SSTableInfo{TableInfo: t}), func(r *sstable.Reader) error {
		rows = layoutOf(&r.Properties).longKeys
		return nil
	}, func() bool { return true })
	return rows
}

// findMisfits returns the tables whose block size is wrong. It is too small in those of an earlier
// release, and where rows share longer prefixes than was known when the table was begun. It is too
// large once the rows that needed it are gone. A compaction may include any of the engine's rows, so
// that is judged by all of them.
func (c census) findMisfits() (misfits []pebble.SSTableInfo) {
	var all longKeys
	for _, counts := range c.counts {
		all.merge(counts.layout.longKeys)
	}
	largest := 2 * all.blockBytes() // a smaller gain is not worth a rewrite
	for level, tables := range c.levels {
		for _, t := range tables {
			l := c.counts[t.FileNum].layout
			if hasRowRange(&t) && (l.tooSmall() || level > 0 && l.writtenBlockBytes > largest) {
				misfits = append(misfits, t)
			}
		}
	}
	return misfits
}

// hasRowRange reports whether CompactRange can select a table; see pushDown.
func hasRowRange(t *pebble.SSTableInfo) bool {
	return !keys.IsOwn(t.Smallest.UserKey) && !bytes.Equal(t.Smallest.UserKey, t.Largest.UserKey)
}

// resizeBlocks rewrites the tables whose block size is wrong. The caller has called enter.
func (e *Engine) resizeBlocks(ctx context.Context) error {
	c, err := e.currentCensus()
	if err != nil {
		return err
	}
	for _, t := range c.misfits {
		if err := e.rewriteTable(ctx, t); err != nil {
			return fmt.Errorf("rewrite table %s with another block size: %w", t.FileNum, err)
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
func (e *Engine) commitAgain(rawKeys ...[]byte) error {
	b := e.NewBatch()
	defer b.Close()
	e.flushMu.Lock() // or the commit could wait for a checkpoint that the applier has yet to finish
	defer e.flushMu.Unlock()
	e.commitMu.Lock()
	defer e.commitMu.Unlock()
	for _, key := range rawKeys {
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
