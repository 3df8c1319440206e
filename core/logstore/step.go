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
	// maxBatchBytes is the largest batch whose memory Pebble lets a caller use again, and one that syncs at the speed of the disk.
	maxBatchBytes = 1 << 20
	// takeBytes of writes go into one batch, unless a single one is larger. The rest is for state records of other logs.
	takeBytes = maxBatchBytes - 64<<10
)

// Run steps the store whenever something is queued. It returns nil once ctx has ended and the queue is empty, or the error that
// stopped the store.
func (s *Store) Run(ctx context.Context) (err error) {
	pprof.Do(ctx, pprof.Labels("loop", "logstore"), func(ctx context.Context) { err = s.run(ctx) })
	return err
}

func (s *Store) run(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.disk.space.End)() // who stops the store does not wait for room on the disk
	for {
		// Yielding lets runnable workers add their writes to this sync. With an idle CPU it takes no time.
		for runtime.Gosched(); s.Step(); runtime.Gosched() {
		}
		if err := s.Err(); err != nil {
			for s.Step() { // what was queued while the store failed gets the error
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

// Step commits what is queued, up to about a MiB, as one batch with at most one sync, and calls Done of each write in it. It
// says whether anything was queued.
func (s *Store) Step() (worked bool) {
	s.stepMu.Lock()
	defer s.stepMu.Unlock()
	s.mu.Lock()
	ops := s.queue.take(s.spare, takeBytes)
	s.mu.Unlock()
	if len(ops) == 0 {
		s.spare = ops // the queue has taken the other one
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

// write carries out the ops that fit their logs; the others have err set.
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

// batchPlan is what plan found out about a batch.
type batchPlan struct {
	batch, sync     bool
	writes, entries int
}

// plan checks every op against the state that its log will be in by then, and moves that state forward.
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
		p.writes++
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
	return nil
}

func (s *Store) now() time.Duration {
	if s.opts.Monotonic == nil {
		return 0
	}
	return s.opts.Monotonic()
}

// beginBatch empties the batch and puts its numbers in front: replay.go looks for them at the start of a record.
func (s *Store) beginBatch(sync bool) {
	s.numbers = s.numbers.next(sync)
	s.batch.Reset()
	op := s.batch.SetDeferred(len(batchKey), batchValueBytes)
	copy(op.Key, batchKey)
	putBatchNumbers(op.Value, s.numbers)
}

// encodeOps adds the records of the ops, log by log in the order of keys: Pebble's memtable looks for the place of a key from that
// of the one before, which halves the time of a batch of a thousand logs. The ops of one log stay in their order.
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

// encodeDrop deletes what the op removes. It comes before the entries of the op.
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

// encodeRemove deletes whatever there is under a replica's name, known or not.
func (s *Store) encodeRemove(l *Log) error {
	for _, space := range []byte{spaceState, spaceEntry} {
		from, to := replicaBounds(space, l.id)
		if err := s.batch.DeleteRange(from, to, nil); err != nil {
			return err
		}
	}
	return nil
}

// encodeDirty adds the state records that have changed since they were written last, each once.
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

// encodeError stops the store: a batch of which a part is missing must not be followed by another one.
func (s *Store) encodeError(l *Log, err error) error {
	s.disk.freeze(fmt.Errorf("encode batch for log of %s: %w", l.id, err))
	return s.Err()
}

// commit writes the batch. An error has stopped the store (I5).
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
	// A write or sync that failed shows here, and only here.
	if err := s.Err(); err != nil {
		return err
	}
	// gofail: var crashAfterLogSync struct{}
	// crash()
	s.counts.sequence.Store(s.numbers.synced)
	return nil
}

// publish makes what was committed visible to readers, all changes of a log at once.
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
	case o.kind == opRemove, o.Reset != nil:
		s.cache.dropAll(o.Log)
	case len(o.Entries) > 0:
		s.cache.cut(o.Log, o.Entries[0].GetIndex())
	}
	s.cache.append(o.Log, o.Entries)
}

// forgetRemoved lets go of the handles of removed logs.
func (s *Store) forgetRemoved(ops []op) {
	for i := range ops {
		if o := &ops[i]; o.err == nil && o.kind == opRemove {
			s.mu.Lock()
			delete(s.logs, o.Log.id)
			s.mu.Unlock()
		}
	}
}
