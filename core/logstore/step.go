package logstore

import (
	"context"
	"runtime"
	"runtime/pprof"
	"sync"
	"time"
)

const (
	// maxBatchBytes is the largest batch whose buffer Pebble reuses. Such a batch syncs at disk speed.
	maxBatchBytes = 1 << 20
	// takeBytes bounds the writes in one batch, unless a single one is larger. The remainder is for
	// state records of other logs.
	takeBytes = maxBatchBytes - 64<<10
)

// Run steps the store whenever something is queued. It returns nil once ctx has ended and the queue
// is empty, or the error that stopped the store.
func (s *Store) Run(ctx context.Context) (err error) {
	pprof.Do(ctx, pprof.Labels("loop", "logstore"), func(ctx context.Context) { err = s.run(ctx) })
	return err
}

func (s *Store) run(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.disk.space.End)() // shutdown must not wait for disk space
	cleaning, stop := context.WithCancel(ctx)
	var cleaner sync.WaitGroup
	defer cleaner.Wait()
	defer stop()
	s.cleaner.running.Store(true)
	cleaner.Go(func() { s.runCleaner(cleaning) })
	for {
		// Yielding lets runnable workers add their writes to this sync. With an idle CPU it takes no time.
		for runtime.Gosched(); s.Step(); runtime.Gosched() {
		}
		if err := s.Err(); err != nil {
			for s.Step() { // fails the writes that were queued meanwhile
			}
			return err
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			for s.Step() {
			}
			return nil
		}
	}
}

// Step commits up to about 1 MiB of queued writes as one batch with at most one sync, and calls
// their Done. It reports whether the queue had any.
func (s *Store) Step() (worked bool) {
	if may := s.opts.MayUpgrade; !s.segmented.Load() && may != nil && may() {
		_ = s.upgrade() // fails only if the store is closed or has stopped, which step reports
	}
	if !s.step() {
		return false
	}
	s.helpCleaner()
	return true
}

func (s *Store) step() (worked bool) {
	s.stepMu.Lock()
	defer s.stepMu.Unlock()
	s.mu.Lock()
	ops := s.queue.take(s.spare, takeBytes)
	s.mu.Unlock()
	if len(ops) == 0 {
		s.spare = ops // the queue now owns the previous spare
		return false
	}
	err := s.Err()
	if err == nil {
		err = s.write(ops)
	}
	for i := range ops {
		o := &ops[i]
		if o.err != nil {
			o.done(o.err)
		} else {
			o.done(err)
		}
	}
	clear(ops)
	s.spare = ops
	return true
}

// write executes the valid ops, and sets err in the others.
func (s *Store) write(ops []op) error {
	p := s.plan(ops)
	if p.batch {
		if err := s.writeBatch(ops, p); err != nil {
			return err
		}
	}
	s.publish(ops)
	s.cache.evict()
	s.counts.noteCache(&s.cache)
	return nil
}

// batchPlan summarizes the planned ops of one step.
type batchPlan struct {
	batch, sync     bool
	writes, entries int
}

// plan validates each op against its log's planned state, and advances that state.
func (s *Store) plan(ops []op) batchPlan {
	s.touched = s.touched[:0]
	var p batchPlan
	for i := range ops {
		o := &ops[i]
		if o.err = o.Log.plan(o); o.err != nil {
			continue
		}
		s.touch(o.Log)
		p.batch = p.batch || o.batch
		p.sync = p.sync || o.sync
		if o.kind != opEvict {
			p.writes++
		}
		p.entries += len(o.Entries)
	}
	return p
}

// touch notes that a log changes with this step, and that its state records may have to be written.
func (s *Store) touch(l *Log) {
	l.unsaved = true
	if !l.touched {
		l.touched = true
		s.touched = append(s.touched, l)
	}
	if !l.listed && (l.hardDirty || l.startDirty) {
		l.listed = true
		s.dirty = append(s.dirty, l)
	}
}

// clearDirty notes that all state records are in a batch.
func (s *Store) clearDirty() {
	for _, l := range s.dirty {
		l.startDirty = false
		l.hardDirty = false
		l.listed = false
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
}

func (s *Store) writeBatch(ops []op, p batchPlan) error {
	info := BatchInfo{Synced: p.sync, Writes: p.writes, Entries: p.entries}
	// gofail: var crashBeforeLogSync struct{}
	// crash()
	if err := s.persist(ops, &info); err != nil {
		return err
	}
	// gofail: var crashAfterLogSync struct{}
	// crash()
	s.counts.noteBatch(info)
	if s.opts.OnBatch != nil {
		s.opts.OnBatch(info)
	}
	return nil
}

// persist writes the ops and the changed state records as one batch, and completes info.
func (s *Store) persist(ops []op, info *BatchInfo) error {
	begun := s.now()
	s.counts.committing.Store(int64(begun) + 1)
	defer func() {
		s.counts.committing.Store(0)
		info.Latency = s.now() - begun
	}()
	if s.segmented.Load() {
		return s.writeSegment(ops, info)
	}
	return s.writeTables(ops, info)
}

// writeDirty writes the state records that waited for a batch.
func (s *Store) writeDirty() error {
	if len(s.dirty) == 0 || s.Err() != nil {
		return s.Err()
	}
	return s.persist(nil, &BatchInfo{})
}

func (s *Store) now() time.Duration {
	if s.opts.Monotonic == nil {
		return 0
	}
	return s.opts.Monotonic()
}

// publish makes the committed changes visible to readers, atomically for each log.
func (s *Store) publish(ops []op) {
	for _, l := range s.touched {
		l.mu.Lock()
	}
	for i := range ops {
		if o := &ops[i]; o.err == nil {
			s.publishTail(o)
		}
	}
	for _, l := range s.touched {
		l.next.extents = l.next.extents.dropTo(l.next.start.Index, l.next.end()-1)
		l.now = l.next
		l.settled = l.changes.Load()
		l.touched = false
		l.mu.Unlock()
	}
	s.forgetRemoved(ops)
	clear(s.touched)
}

func (s *Store) publishTail(o *op) {
	switch {
	case o.kind == opTruncate:
		// gofail: var crashAfterTruncation struct{}
		// crash()
		s.cache.dropTo(o.Log, o.Log.next.start.Index)
	case o.kind == opEvict:
		s.cache.dropTo(o.Log, o.index)
	case o.kind == opRemove, o.Reset != nil:
		s.cache.dropAll(o.Log)
	case len(o.Entries) > 0:
		s.cache.cut(o.Log, o.Entries[0].GetIndex())
	}
	s.cache.append(o.Log, o.Entries)
}

// forgetRemoved drops the handles of removed logs.
func (s *Store) forgetRemoved(ops []op) {
	for i := range ops {
		if o := &ops[i]; o.err == nil && o.kind == opRemove {
			s.mu.Lock()
			delete(s.logs, o.Log.id)
			s.mu.Unlock()
		}
	}
}
