package logstore

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Entries returns the entries [lo, hi): at least one, and otherwise at most maxBytes as raft counts
// them. The caller owns the slice, but must not modify the entries. It fails with raft.ErrCompacted
// if lo was truncated, and with raft.ErrUnavailable for entries that the log does not have yet.
// ErrCorrupt is permanent (see Check); other read errors may be transient.
func (l *Log) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	room := readRoom{left: maxBytes}
	out, before, err := l.recent(lo, hi, &room)
	if err != nil || before == lo {
		return out, err
	}
	// [lo, before) is only on disk. The cached entries after it are fetched afterwards. If they
	// were evicted meanwhile, the result ends early, which raft treats like a size limit.
	out, full, err := l.readStored(lo, before, &room)
	if err != nil || full || before == hi {
		return out, err
	}
	more, from, err := l.recent(before, hi, &room)
	if err != nil || from != before {
		return out, nil
	}
	return append(out, more...), nil
}

// recent returns the entries [lo, hi) and before = lo if all are cached. Otherwise it returns no
// entries, and [lo, before) is only on disk.
func (l *Log) recent(lo, hi uint64, room *readRoom) (out []*raftpb.Entry, before uint64, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := &l.now
	switch {
	case lo <= n.start.Index:
		return nil, lo, raft.ErrCompacted
	case hi > n.last+1 || lo > hi || n.last == n.start.Index:
		return nil, lo, raft.ErrUnavailable
	case lo == hi:
		return nil, lo, nil
	}
	first, ok := l.tail.first()
	if !ok || first >= hi {
		return nil, hi, nil
	}
	if first > lo {
		return nil, first, nil
	}
	out = make([]*raftpb.Entry, 0, min(hi-lo, 64))
	out, _ = l.tail.appendRange(out, lo, hi, room)
	l.store.counts.hits.Add(uint64(len(out)))
	return out, lo, nil
}

// readStored reads [lo, hi) from Pebble. full reports whether the byte limit ended the read.
func (l *Log) readStored(lo, hi uint64, room *readRoom) (out []*raftpb.Entry, full bool, err error) {
	if err := l.Check(); err != nil {
		return nil, false, err
	}
	changes := l.changes.Load()
	out, full, err = l.scan(lo, hi, room)
	l.store.counts.misses.Add(uint64(len(out)))
	if stopped := l.store.Err(); stopped != nil {
		return nil, false, stopped // after a freeze, Pebble may show a compaction that lost rows
	}
	if err == nil && !full && lo+uint64(len(out)) != hi {
		err = fmt.Errorf("%w: entry %d is missing", ErrCorrupt, lo+uint64(len(out)))
	}
	if err == nil || errors.Is(err, ErrClosed) {
		return out, full, err
	}
	// A truncation or overwrite reaches Pebble before it is published, and may explain the error.
	l.mu.RLock()
	defer l.mu.RUnlock()
	if now := l.changes.Load(); now != changes || now != l.settled {
		if lo <= max(l.ahead.Load(), l.now.start.Index) {
			return nil, false, raft.ErrCompacted
		}
		return nil, false, raft.ErrUnavailable
	}
	if errors.Is(err, ErrCorrupt) {
		err = l.markBroken(err)
	}
	return nil, false, err
}

// scan reads entries from lo until hi, the byte limit, or the first error.
func (l *Log) scan(lo, hi uint64, room *readRoom) (out []*raftpb.Entry, full bool, err error) {
	l.store.dbMu.RLock()
	defer l.store.dbMu.RUnlock()
	if !l.store.dbOpen {
		return nil, false, ErrClosed
	}
	it, err := l.store.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(l.id, lo), UpperBound: entryKey(l.id, hi)})
	if err != nil {
		return nil, false, fmt.Errorf("read entries [%d,%d) of %s: %w", lo, hi, l.id, named(err))
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		f, err := parseEntry(it.Key(), it.Value())
		if err != nil {
			return out, false, err
		}
		if f.index != lo+uint64(len(out)) {
			return out, false, fmt.Errorf("%w: entry %d is missing", ErrCorrupt, lo+uint64(len(out)))
		}
		e := f.entry()
		if !room.take(e) {
			return out, true, nil
		}
		out = append(out, e)
	}
	if err := it.Error(); err != nil {
		return out, false, fmt.Errorf("read entries [%d,%d) of %s: %w", lo, hi, l.id, named(err))
	}
	return out, false, nil
}
