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

// Log is one replica's raft log. It has the methods of raft.Storage but for InitialState and Snapshot. Readers may be on any
// goroutine; after an overwritten or truncated range they see either what was there before or what is there now.
type Log struct {
	id     keys.ReplicaID
	store  *Store
	prefix [replicaPrefixBytes]byte // of the keys of its entries
	broken atomic.Pointer[error]    // set once

	// changes counts the truncations, resets, removals and overwrites that were planned, whether or not they are committed yet;
	// ahead is where the log will start after them. A read that finds a gap is told by them whether one of them made it.
	changes atomic.Uint64
	ahead   atomic.Uint64

	// These belong to the goroutine that steps the store.
	next                  logState // after everything that was planned
	hardDirty, startDirty bool     // the record in Pebble is older than next
	listed, touched       bool     // in the store's lists of that name

	mu      sync.RWMutex // guards what follows
	now     logState     // what readers see: committed, and synced where that was asked for
	settled uint64       // changes that now includes
	tail    tail
}

// logState is what is known about a log without reading it.
type logState struct {
	start   Position // just before the first entry
	last    uint64   // index of the newest entry, start.Index if there is none
	terms   terms
	sizes   sizes
	hard    hardState
	hasHard bool
	stored  bool // has records
	removed bool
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

// Check says what is wrong with the stored bytes of this log, nil when nothing is known to be. Open reads and checks every
// entry; later reads may find more. A log that is broken takes no writes any more, only Remove helps.
func (l *Log) Check() error {
	if err := l.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// markBroken keeps the first reason, and returns it.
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

// HardState is a copy of what was stored, nil when nothing was.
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

// BytesAfter is Bytes of the entries behind index.
func (l *Log) BytesAfter(index uint64) uint64 {
	n := l.state()
	return n.sizes.after(max(index, n.start.Index))
}

// FirstIndex is the index behind Truncated, whether or not there is an entry.
func (l *Log) FirstIndex() (uint64, error) { return l.state().start.Index + 1, nil }

// LastIndex is the index of the newest entry, that of Truncated when there is none.
func (l *Log) LastIndex() (uint64, error) { return l.state().last, nil }

// Term of an index, which may be the one of Truncated. It fails with raft.ErrCompacted below that and with raft.ErrUnavailable
// above LastIndex, and never reads from disk.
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
