package logstore

import (
	"cmp"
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

// readExtents bounds one read from segments. A log that gets little of the node's traffic has each
// entry in another block, and the caller is often a raft worker.
const readExtents = 512

// errEnough ends a read at its limit.
var errEnough = errors.New("read limit reached")

// readStored reads [lo, hi) from disk. full reports whether a limit ended the read.
func (l *Log) readStored(lo, hi uint64, room *readRoom) (out []*raftpb.Entry, full bool, err error) {
	if err := l.Check(); err != nil {
		return nil, false, err
	}
	for before := *room; ; *room = before {
		retired := l.store.retired.Load()
		l.mu.RLock()
		n, settled := l.now, l.settled
		l.mu.RUnlock()
		if lo <= n.start.Index {
			return nil, false, raft.ErrCompacted
		} else if hi > n.last+1 {
			return nil, false, raft.ErrUnavailable
		}
		out, err = l.collect(&n, span{lo, hi}, room)
		l.store.counts.misses.Add(uint64(len(out)))
		switch stopped := l.store.Err(); {
		case stopped != nil:
			return nil, false, stopped // after a freeze, Pebble may show a compaction that lost rows
		case err == nil || errors.Is(err, errEnough):
			return out, err != nil, nil
		case errors.Is(err, ErrClosed):
			return nil, false, err
		case l.store.retired.Load() == retired: // else a checkpoint has moved entries
			return nil, false, l.explain(err, lo, settled)
		}
	}
}

// explain returns the error for a failed read from lo that began when changes was settled. A
// truncation or overwrite may reach the disk before it is published, and is no corruption.
func (l *Log) explain(err error, lo, settled uint64) error {
	switch {
	case l.changes.Load() == settled && errors.Is(err, ErrCorrupt):
		return l.markBroken(err)
	case l.changes.Load() == settled:
		return err
	case lo <= max(l.ahead.Load(), l.state().start.Index):
		return raft.ErrCompacted
	}
	return raft.ErrUnavailable
}

// collect reads entries of the state n, first from Pebble and then from segments.
func (l *Log) collect(n *logState, want span, room *readRoom) (out []*raftpb.Entry, err error) {
	l.store.dbMu.RLock()
	defer l.store.dbMu.RUnlock()
	if !l.store.dbOpen {
		return nil, ErrClosed
	}
	next := want.from
	missing := func() error { return fmt.Errorf("%w: entry %d is missing", ErrCorrupt, next) }
	take := func(key, value []byte) error {
		f, err := parseEntry(key, value)
		if err != nil {
			return err
		}
		if f.index != next || f.term != n.terms.at(next) {
			return missing()
		}
		e := f.entry()
		if !room.take(e) {
			return errEnough
		}
		out, next = append(out, e), next+1
		return nil
	}
	if split := min(n.split(), want.to); next < split {
		if err = l.scanTables(span{next, split}, take); err == nil && next < split {
			err = missing()
		}
	}
	if err == nil && next < want.to {
		err = l.scanSegments(n.extents, span{next, want.to}, room.left, take)
	}
	return out, err
}

// scanTables visits Pebble's records of the entries in want, up to the first error.
func (l *Log) scanTables(want span, visit func(key, value []byte) error) error {
	it, err := l.store.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(l.id, want.from), UpperBound: entryKey(l.id, want.to)})
	if err == nil {
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if err := visit(it.Key(), it.Value()); err != nil {
				return err
			}
		}
		err = it.Error()
	}
	if err != nil {
		return fmt.Errorf("read entries [%d,%d) of %s: %w", want.from, want.to, l.id, named(err))
	}
	return nil
}

// scanSegments is like scanTables, for a reader that takes about so many bytes.
func (l *Log) scanSegments(x extents, want span, bytes uint64, visit func(key, value []byte) error) error {
	x = x[x.find(want.from) : x.find(want.to-1)+1]
	var limit error
	if len(x) > readExtents {
		x, want.to, limit = x[:readExtents], x[readExtents].first, errEnough
	}
	r := l.store.newReader()
	defer r.close()
	ahead := 1
	for sum := uint64(0); ahead < len(x) && sum < bytes; ahead++ {
		sum += uint64(x[ahead].bytes)
	}
	r.prefetch(x[1:ahead])
	return cmp.Or(r.each(l, x, want, visit), limit)
}
