package logstore

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
)

// writeTables commits the ops and the changed state records to Pebble, as format 1 does for every step.
func (s *Store) writeTables(ops []op, info *BatchInfo) error {
	s.beginBatch(info.Synced)
	if err := s.encodeDirty(); err != nil {
		return err
	}
	if err := s.encodeOps(ops); err != nil {
		return err
	}
	info.Bytes = s.batch.Len()
	if err := s.commit(info.Synced); err != nil {
		return err
	}
	s.counts.sequence.Store(s.numbers.synced)
	return nil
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
		return s.encodeRemove(o.Log.id)
	}
	return s.deleteEntries(o.Log, o.drop[0], o.drop[1])
}

// deleteEntries deletes the entries [from, to), if that range is not empty.
func (s *Store) deleteEntries(l *Log, from, to uint64) error {
	if from >= to {
		return nil
	}
	op := s.batch.DeleteRangeDeferred(entryKeyBytes, entryKeyBytes)
	l.putEntryKey(op.Key, from)
	l.putEntryKey(op.Value, to)
	return op.Finish()
}

// encodeRemove deletes all keys of a replica, including unknown ones.
func (s *Store) encodeRemove(id keys.ReplicaID) error {
	for _, space := range []byte{spaceState, spaceEntry} {
		from, to := replicaBounds(space, id)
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
		if err := s.encodeState(l, &l.next, l.startDirty, l.hardDirty); err != nil {
			return s.encodeError(l, err)
		}
	}
	s.clearDirty()
	return nil
}

// encodeState adds the position, the hard state, or both.
func (s *Store) encodeState(l *Log, n *logState, start, hard bool) error {
	var value [checksumBytes + 3*10]byte
	if start {
		v := appendPosition(value[:checksumBytes], n.start)
		if err := s.setState(l, namePosition, v); err != nil {
			return err
		}
	}
	if hard {
		v := appendHardState(value[:checksumBytes], n.hard)
		if err := s.setState(l, nameHardState, v); err != nil {
			return err
		}
	}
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
	if err := s.db.Apply(s.batch, mode); err != nil {
		s.disk.freeze(fmt.Errorf("commit batch %d: %w", s.numbers.batch, err))
	}
	// The freezer hides failed writes and syncs from Pebble, so only this check detects them.
	if err := s.Err(); err != nil {
		return err
	}
	return s.flushEarly()
}

// flushEarly flushes a memtable at a quarter of the size of all logs, so that its other pages stay
// untouched. A compaction, which follows sixteen flushes, then still finds most entries truncated.
func (s *Store) flushEarly() error {
	const leastBytes, recordBytes = 8 << 20, 64 // the latter besides the data of an entry or a hard state
	s.unflushed += uint64(s.batch.Len()) + recordBytes*uint64(s.batch.Count())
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

// setNumbers adds a record of the store that consists of uvarints.
func (s *Store) setNumbers(key []byte, numbers ...uint64) error {
	value := make([]byte, checksumBytes)
	for _, n := range numbers {
		value = binary.AppendUvarint(value, n)
	}
	seal(key, value)
	return s.batch.Set(key, value, nil)
}
