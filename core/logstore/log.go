package logstore

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Log is one replica's raft log. It has the methods of raft.Storage except InitialState and
// Snapshot, and any goroutine may read it. A read that races with an overwrite or truncation sees
// either the old entries or the new ones.
type Log struct {
	id     keys.ReplicaID
	store  *Store
	prefix [replicaPrefixBytes]byte // key prefix of its entries
	broken atomic.Pointer[error]    // set once

	// changes counts the planned truncations, resets, removals and overwrites, committed or not,
	// and ahead is the log's start after them. A read that finds a gap uses both to tell such a
	// change from corruption.
	changes atomic.Uint64
	ahead   atomic.Uint64

	// These belong to the goroutine that steps the store.
	next                  logState // includes all planned changes
	hardDirty, startDirty bool     // the record on disk is older than next
	listed, touched       bool     // the log is in Store.dirty, and in Store.touched
	unsaved               bool     // it has changed since the last checkpoint

	kept span // contains every entry that Pebble has of this log in format 2; guarded by cleanMu

	mu      sync.RWMutex // guards what follows
	now     logState     // visible to readers: committed, and synced if requested
	settled uint64       // the value of changes that now reflects
	tail    tail
}

// logState is the in-memory summary of a log.
type logState struct {
	start   Position // just before the first entry
	last    uint64   // index of the newest entry, start.Index if there is none
	reach   uint64   // of a log that Open found broken: entries after last may exist below this index
	terms   terms
	sizes   sizes
	extents extents // the entries in segments; Pebble has those before them
	hard    hardState
	hasHard bool
	stored  bool // has records
	removed bool
}

// span is the range of indexes [from, to).
type span struct{ from, to uint64 }

// end returns an index after all stored entries.
func (n *logState) end() uint64 { return max(n.last+1, n.reach) }

// split returns the first index that is not read from Pebble.
func (n *logState) split() uint64 {
	if len(n.extents) == 0 {
		return n.end()
	}
	return max(n.extents[0].first, n.start.Index+1)
}

func newLog(s *Store, id keys.ReplicaID) *Log {
	l := &Log{id: id, store: s}
	appendReplica(l.prefix[:0], spaceEntry, id)
	l.next.sizes = startAt(0)
	l.now = l.next
	return l
}

func (l *Log) putEntryKey(key []byte, index uint64) {
	copy(key, l.prefix[:])
	putIndex(key[replicaPrefixBytes:], index)
}

// compare orders logs as their keys are ordered.
func (l *Log) compare(other *Log) int { return bytes.Compare(l.prefix[:], other.prefix[:]) }

// ID of the replica.
func (l *Log) ID() keys.ReplicaID { return l.id }

// Check returns the corruption found in this log so far, or nil. Open verifies every entry, and
// later reads may find more. A broken log rejects writes; see Intact.
func (l *Log) Check() error {
	if err := l.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// markBroken marks the log as corrupt. It keeps and returns the first reason.
func (l *Log) markBroken(err error) error {
	err = fmt.Errorf("log of %s is broken: %w", l.id, err)
	if l.broken.CompareAndSwap(nil, &err) {
		l.store.opts.Logger.Error("a raft log is damaged; its replica must be rebuilt", "replica", l.id.String(), "error", err)
	}
	return l.Check()
}

func (l *Log) state() logState {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.now
}

func (l *Log) hasRecords() bool { return l.state().stored || l.Check() != nil }

// HardState returns a copy of the stored hard state, or nil if there is none.
func (l *Log) HardState() *raftpb.HardState {
	n := l.state()
	if !n.hasHard {
		return nil
	}
	return n.hard.message()
}

// Truncated is the position just before the first entry.
func (l *Log) Truncated() (index, term uint64) {
	n := l.state()
	return n.start.Index, n.start.Term
}

// Bytes estimates the size of the stored entries, to within some 64 KiB.
func (l *Log) Bytes() uint64 {
	n := l.state()
	return n.sizes.after(n.start.Index)
}

// BytesAfter is like Bytes, for the entries after index.
func (l *Log) BytesAfter(index uint64) uint64 {
	n := l.state()
	return n.sizes.after(max(index, n.start.Index))
}

// FirstIndex returns the index after Truncated, even if the log is empty.
func (l *Log) FirstIndex() (uint64, error) { return l.state().start.Index + 1, nil }

// LastIndex returns the index of the newest entry, or that of Truncated if the log is empty.
func (l *Log) LastIndex() (uint64, error) { return l.state().last, nil }

// Term returns the term of an index, which may be that of Truncated. It fails with raft.ErrCompacted
// below that and with raft.ErrUnavailable above LastIndex. It never reads from disk.
func (l *Log) Term(index uint64) (uint64, error) {
	n := l.state()
	switch {
	case index < n.start.Index:
		return 0, raft.ErrCompacted
	case index == n.start.Index:
		return n.start.Term, nil
	case index > n.last:
		return 0, raft.ErrUnavailable
	}
	return n.terms.at(index), nil
}

// Contradicts reports whether a leader's log, which has prev and then these entries, differs from what
// this log has committed. Raft rules that out, unless a majority has lost its data.
func (l *Log) Contradicts(prev Position, entries []*raftpb.Entry) bool {
	n := l.state()
	differs := func(p Position) bool {
		switch {
		case p.Index > n.hard.commit:
			return false
		case p.Index < n.start.Index:
			return p.Term > n.start.Term
		case p.Index == n.start.Index:
			return p.Term != n.start.Term
		}
		return p.Term != n.terms.at(p.Index)
	}
	for i := 0; i < len(entries) && entries[i].GetIndex() <= n.hard.commit; i++ {
		if differs(Position{Index: entries[i].GetIndex(), Term: entries[i].GetTerm()}) {
			return true
		}
	}
	return differs(prev)
}
