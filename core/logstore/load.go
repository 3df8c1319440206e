package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
)

// load reads every record once. Corruption in the records of one log breaks only that log. Corruption
// that cannot be attributed to a log, such as an unreadable state record, fails the store.
func (s *Store) load() error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{spaceState}, UpperBound: []byte{spaceEnd}})
	if err != nil {
		return fmt.Errorf("read logs: %w", err)
	}
	defer it.Close()
	if err := s.loadStates(it); err != nil {
		return err
	}
	if err := s.loadEntries(it); err != nil {
		return err
	}
	for _, l := range s.logs {
		if err := l.next.check(); err != nil && l.Check() == nil {
			l.markBroken(err)
		}
		l.now = l.next
	}
	return nil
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
		if n.start, err = decodePosition(key, value); err == nil {
			n.last, n.sizes, n.stored = n.start.Index, startAt(n.start.Index), true
		}
	default:
		err = fmt.Errorf("%w: state record of unknown name %q", ErrCorrupt, name)
	}
	return err
}

// loadEntries loads the entries of all logs, seeking from one log to the next.
func (s *Store) loadEntries(it *pebble.Iterator) error {
	known := s.knownReplicas()
	for at := []byte{spaceEntry}; ; {
		l, err := s.seekLog(it, at, known)
		if l == nil {
			return err
		}
		if err == nil {
			err = l.loadEntries(it)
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

// knownReplicas returns the logs that have a state record, in key order.
func (s *Store) knownReplicas() []*Log {
	var logs []*Log
	for _, l := range s.logs {
		logs = append(logs, l)
	}
	slices.SortFunc(logs, (*Log).compare)
	return logs
}

// loadEntries reads the log's entries, starting at the iterator's position.
func (l *Log) loadEntries(it *pebble.Iterator) error {
	n := &l.next
	for ok := it.Valid(); ok && string(it.Key()[:min(replicaPrefixBytes, len(it.Key()))]) == string(l.prefix[:]); ok = it.Next() {
		f, err := parseEntry(it.Key(), it.Value())
		if err != nil {
			return err
		}
		if before := n.terms.last(n.start.Term); f.index != n.last+1 || f.term < before {
			return fmt.Errorf("%w: entry %d of term %d follows entry %d of term %d", ErrCorrupt, f.index, f.term, n.last, before)
		}
		n.last = f.index
		n.terms = n.terms.push(f.index, f.term)
		n.sizes = n.sizes.push(f.index, len(it.Key())+len(it.Value()))
	}
	if err := it.Error(); err != nil {
		return fmt.Errorf("read entries after %d of %s: %w", n.last, l.id, named(err))
	}
	return nil
}
