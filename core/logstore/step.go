package logstore

import (
	"context"
	"fmt"
	"runtime"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/cockroachdb/pebble"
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
	if !l.touched {
		l.touched = true
		s.touched = append(s.touched, l)
	}
	if !l.listed && (l.hardDirty || l.startDirty) {
		l.listed = true
		s.dirty = append(s.dirty, l)
	}
}

func (s *Store) writeBatch(ops []op, p batchPlan) error {
	s.beginBatch(p.sync)
	if err := s.encodeDirty(); err != nil {
		return err
	}
	if err := s.encodeOps(ops); err != nil {
		return err
	}
	info := BatchInfo{Synced: p.sync, Writes: p.writes, Entries: p.entries, Bytes: s.batch.Len()}
	begun := s.now()
	s.counts.committing.Store(int64(begun) + 1)
	err := s.commit(p.sync)
	s.counts.committing.Store(0)
	if err != nil {
		return err
	}
	info.Latency = s.now() - begun
	s.counts.noteBatch(info)
	if s.opts.OnBatch != nil {
		s.opts.OnBatch(info)
	}
	return s.flushEarly(info)
}

// flushEarly flushes a memtable at a quarter of the size of all logs, so that its other pages stay
// untouched. A compaction, which follows sixteen flushes, then still finds most entries truncated.
func (s *Store) flushEarly(b BatchInfo) error {
	const leastBytes, recordBytes = 8 << 20, 64 // the latter besides the data of an entry or a hard state
	s.unflushed += uint64(b.Bytes + recordBytes*(b.Entries+b.Writes))
	if !s.opts.GrowWithLogs || s.unflushed < max(s.flushAt, leastBytes) {
		return nil
	}
	if s.flushAt < s.opts.MemTableBytes { // else Pebble has flushed by itself
		if _, err := s.db.AsyncFlush(); err != nil {
			s.disk.freeze(fmt.Errorf("flush: %w", err))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unflushed, s.flushAt = 0, 0
	for _, l := range s.logs {
		s.flushAt += l.Bytes() / 4
	}
	if s.flushAt = max(s.flushAt, leastBytes); s.flushAt > s.opts.MemTableBytes/2 {
		s.flushAt = s.opts.MemTableBytes
	}
	return s.Err()
}

func (s *Store) now() time.Duration {
	if s.opts.Monotonic == nil {
		return 0
	}
	return s.opts.Monotonic()
}

// beginBatch resets the batch and adds its numbers first, where replay.go expects them.
func (s *Store) beginBatch(sync bool) {
	s.numbers = s.numbers.next(sync)
	s.batch.Reset()
	op := s.batch.SetDeferred(len(batchKey), batchValueBytes)
	copy(op.Key, batchKey)
	putBatchNumbers(op.Value, s.numbers)
}

// encodeOps adds the ops' records, log by log in key order. Pebble's memtable searches from the
// previous key, so this halves the time for a batch of a thousand logs. Each log's ops keep their
// order.
func (s *Store) encodeOps(ops []op) error {
	for i := range ops {
		if o := &ops[i]; o.err == nil && o.batch {
			s.sorted = append(s.sorted, o)
		}
	}
	slices.SortStableFunc(s.sorted, func(a, b *op) int { return a.Log.compare(b.Log) })
	for _, o := range s.sorted {
		if err := s.encode(o); err != nil {
			return err
		}
	}
	clear(s.sorted)
	s.sorted = s.sorted[:0]
	return nil
}

func (s *Store) encode(o *op) error {
	if err := s.encodeDrop(o); err != nil {
		return s.encodeError(o.Log, err)
	}
	for _, e := range o.Entries {
		op := s.batch.SetDeferred(entryKeyBytes, entryValueBytes(e))
		o.Log.putEntryKey(op.Key, e.GetIndex())
		putEntry(op.Key, op.Value, e)
	}
	return nil
}

// encodeDrop adds the op's deletions. They must precede its entries.
func (s *Store) encodeDrop(o *op) error {
	if o.kind == opRemove {
		return s.encodeRemove(o.Log)
	}
	if o.drop[0] == o.drop[1] {
		return nil
	}
	op := s.batch.DeleteRangeDeferred(entryKeyBytes, entryKeyBytes)
	o.Log.putEntryKey(op.Key, o.drop[0])
	o.Log.putEntryKey(op.Value, o.drop[1])
	return op.Finish()
}

// encodeRemove deletes all keys of a replica, including unknown ones.
func (s *Store) encodeRemove(l *Log) error {
	for _, space := range []byte{spaceState, spaceEntry} {
		from, to := replicaBounds(space, l.id)
		if err := s.batch.DeleteRange(from, to, nil); err != nil {
			return err
		}
	}
	return nil
}

// encodeDirty adds each state record that has changed since it was last written.
func (s *Store) encodeDirty() error {
	slices.SortFunc(s.dirty, (*Log).compare)
	for _, l := range s.dirty {
		if err := s.encodeState(l); err != nil {
			return s.encodeError(l, err)
		}
		l.listed = false
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	return nil
}

func (s *Store) encodeState(l *Log) error {
	var value [checksumBytes + 3*10]byte
	if l.startDirty {
		v := appendPosition(value[:checksumBytes], l.next.start)
		if err := s.setState(l, namePosition, v); err != nil {
			return err
		}
	}
	if l.hardDirty {
		v := appendHardState(value[:checksumBytes], l.next.hard)
		if err := s.setState(l, nameHardState, v); err != nil {
			return err
		}
	}
	l.startDirty, l.hardDirty = false, false
	return nil
}

func (s *Store) setState(l *Log, name byte, value []byte) error {
	op := s.batch.SetDeferred(stateKeyBytes, len(value))
	copy(op.Key, l.prefix[:])
	op.Key[0], op.Key[replicaPrefixBytes] = spaceState, name
	seal(op.Key, value)
	copy(op.Value, value)
	return op.Finish()
}

// encodeError stops the store, because no batch may follow an incomplete one.
func (s *Store) encodeError(l *Log, err error) error {
	s.disk.freeze(fmt.Errorf("encode batch for log of %s: %w", l.id, err))
	return s.Err()
}

// commit writes the batch. After an error the store is stopped (logstore.I5).
func (s *Store) commit(sync bool) error {
	mode := pebble.NoSync
	if sync {
		mode = pebble.Sync
	}
	// gofail: var crashBeforeLogSync struct{}
	// crash()
	if err := s.db.Apply(s.batch, mode); err != nil {
		s.disk.freeze(fmt.Errorf("commit batch %d: %w", s.numbers.batch, err))
	}
	// The freezer hides failed writes and syncs from Pebble, so only this check detects them.
	if err := s.Err(); err != nil {
		return err
	}
	// gofail: var crashAfterLogSync struct{}
	// crash()
	s.counts.sequence.Store(s.numbers.synced)
	return nil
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
