package logstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
)

// load reads every record once. Corruption in the records of one log breaks only that log. Corruption
// that cannot be attributed to a log, such as an unreadable state record, fails the store.
func (s *Store) load(segments []uint64) error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{spaceState}, UpperBound: []byte{spaceEnd}})
	if err != nil {
		return fmt.Errorf("read logs: %w", err)
	}
	defer it.Close()
	if err := s.loadStates(it); err != nil {
		return err
	}
	r := &recovery{store: s, limits: map[*Log]uint64{}}
	if s.segmented.Load() {
		if err := r.replay(segments); err != nil {
			return err
		}
	}
	ends := map[*Log]uint64{} // of the extents
	for _, l := range s.logs {
		n := &l.next
		n.extents = n.extents.dropTo(n.start.Index, n.last)
		ends[l] = n.last + 1
		n.last = n.start.Index
		n.sizes = startAt(n.start.Index)
	}
	if err := s.loadEntries(it, r); err != nil {
		return err
	}
	reader := s.newReader()
	defer reader.close()
	for id, l := range s.logs {
		if l.next.removed {
			delete(s.logs, id)
		} else if err := l.finishLoading(r, reader, ends[l]); err != nil {
			return err
		}
	}
	return nil
}

// finishLoading adds the entries in segments, which end before end, and publishes the log's state.
func (l *Log) finishLoading(r *recovery, reader *segmentReader, end uint64) error {
	n := &l.next
	l.kept = span{n.start.Index + 1, n.last + 1}
	if _, l.unsaved = r.limits[l]; l.unsaved {
		l.kept = span{0, math.MaxUint64}
	}
	err := l.Check()
	if err == nil && len(n.extents) > 0 {
		err = reader.each(l, n.extents, span{n.split(), end}, n.loadEntry)
	}
	if err = cmp.Or(err, n.check()); errors.Is(err, ErrCorrupt) {
		_ = l.markBroken(err)
		n.reach, err = end, nil
		if len(n.extents) == 0 {
			n.reach = r.limit(l)
		}
	}
	l.now = *n
	return err
}

// check verifies the loaded state against logstore.I1.
func (n *logState) check() error {
	switch {
	case !n.stored:
		return fmt.Errorf("%w: there are records but no position", ErrCorrupt)
	case n.hasHard && (n.hard.commit < n.start.Index || n.hard.commit > n.last):
		return fmt.Errorf("%w: commit index %d is outside [%d,%d]", ErrCorrupt, n.hard.commit, n.start.Index, n.last)
	}
	return nil
}

func (s *Store) loadStates(it *pebble.Iterator) error {
	for ok := it.First(); ok && it.Key()[0] == spaceState; ok = it.Next() {
		key := it.Key()
		if len(key) != stateKeyBytes {
			return fmt.Errorf("%w: state key %x", ErrCorrupt, key)
		}
		l := s.loadLog(replicaOf(key))
		if err := l.loadState(key, it.Value()); err != nil {
			l.markBroken(err)
		}
	}
	if err := it.Error(); err != nil {
		return fmt.Errorf("read state records: %w", err)
	}
	return nil
}

func (s *Store) loadLog(id keys.ReplicaID) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logLocked(id)
}

func (l *Log) loadState(key, value []byte) (err error) {
	n := &l.next
	switch name := key[replicaPrefixBytes]; name {
	case nameHardState:
		n.hard, err = decodeHardState(key, value)
		n.hasHard = err == nil
	case namePosition:
		n.start, err = decodePosition(key, value)
		n.stored = err == nil
	case nameBroken:
		err = fmt.Errorf("%w: it was found damaged before this start", ErrCorrupt)
	default:
		err = fmt.Errorf("%w: state record of unknown name %q", ErrCorrupt, name)
	}
	return err
}

// loadEntries loads the entries of all logs, seeking from one log to the next.
func (s *Store) loadEntries(it *pebble.Iterator, r *recovery) error {
	known := slices.SortedFunc(maps.Values(s.logs), (*Log).compare)
	for at := []byte{spaceEntry}; ; {
		l, err := s.seekLog(it, at, known)
		if l == nil {
			return err
		}
		if limit := r.limit(l); limit <= l.next.last+1 {
			err = nil // nothing of it is needed
		} else if err == nil {
			err = l.loadEntries(it, limit)
		}
		if err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
		if err != nil {
			l.markBroken(err)
		}
		_, at = replicaBounds(spaceEntry, l.id)
	}
}

// seekLog seeks to the first entry at or after a key and returns its log, or nil at the end. An
// unreadable block is attributed to the first known log at or after the key.
func (s *Store) seekLog(it *pebble.Iterator, at []byte, known []*Log) (*Log, error) {
	if it.SeekGE(at) {
		if len(it.Key()) < replicaPrefixBytes {
			return nil, fmt.Errorf("%w: entry key %x", ErrCorrupt, it.Key())
		}
		return s.loadLog(replicaOf(it.Key())), nil
	}
	if it.Error() == nil {
		return nil, nil
	}
	err := fmt.Errorf("read entries: %w", named(it.Error()))
	i := slices.IndexFunc(known, func(l *Log) bool { return bytes.Compare(l.prefix[:], at) >= 0 })
	if i < 0 {
		return nil, err
	}
	return known[i], err
}

// loadEntries reads the log's entries below limit, starting at the iterator's position.
func (l *Log) loadEntries(it *pebble.Iterator, limit uint64) error {
	n, ok := &l.next, it.Valid()
	if l.store.segmented.Load() { // truncated entries stay until a checkpoint
		ok = it.SeekGE(entryKey(l.id, n.last+1))
	}
	for ; ok && bytes.HasPrefix(it.Key(), l.prefix[:]); ok = it.Next() {
		if err := n.loadEntry(it.Key(), it.Value()); err != nil || n.last+1 >= limit {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return fmt.Errorf("read entries after %d of %s: %w", n.last, l.id, named(err))
	}
	return nil
}

// loadEntry verifies the record of the next entry, and adds it.
func (n *logState) loadEntry(key, value []byte) error {
	f, err := parseEntry(key, value)
	if err != nil {
		return err
	}
	if before := n.terms.last(n.start.Term); f.index != n.last+1 || f.term < before {
		return fmt.Errorf("%w: entry %d of term %d follows entry %d of term %d", ErrCorrupt, f.index, f.term, n.last, before)
	}
	n.last = f.index
	n.terms = n.terms.push(f.index, f.term)
	n.sizes = n.sizes.push(f.index, len(key)+len(value))
	return nil
}
