package logstore

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// plan validates an op against the log's state after all earlier ops (logstore.I1), records its
// effects in the op, and advances that state. A rejected op changes nothing.
func (l *Log) plan(o *op) error {
	if l.next.removed {
		return ErrRemoved
	}
	switch o.kind {
	case opRemove:
		l.planRemove(o)
		return nil
	case opEvict:
		return nil
	case opTruncate:
		return l.planTruncate(o)
	}
	return l.planWrite(o)
}

func (l *Log) planRemove(o *op) {
	l.next = logState{sizes: startAt(0), removed: true}
	l.hardDirty, l.startDirty = false, false
	o.batch, o.sync = true, true
	l.noteChange()
}

func (l *Log) planTruncate(o *op) error {
	if err := l.Check(); err != nil {
		return err
	}
	n := &l.next
	index := min(o.index, n.last)
	if n.hasHard {
		index = min(index, n.hard.commit)
	}
	if index <= n.start.Index {
		return nil
	}
	o.batch = !l.store.segmented.Load() // there it would cost a sync, and frees nothing before a checkpoint
	o.drop = [2]uint64{n.start.Index + 1, index + 1}
	n.start = Position{Index: index, Term: n.terms.at(index)}
	n.terms, n.sizes = n.terms.dropTo(index), n.sizes.dropTo(index)
	l.startDirty = true
	l.noteChange()
	return nil
}

func (l *Log) planWrite(o *op) error {
	if err := l.Check(); err != nil {
		return err
	}
	n := l.next
	if o.Reset != nil {
		o.drop = [2]uint64{n.start.Index + 1, n.last + 1}
		n.start, n.last = *o.Reset, o.Reset.Index
		n.terms, n.sizes = nil, startAt(o.Reset.Index)
	}
	if err := n.takeEntries(l, o); err != nil {
		return err
	}
	n.takeHardState(o)
	if n.hasHard && (n.hard.commit < n.start.Index || n.hard.commit > n.last) {
		return fmt.Errorf("%w: commit index %d of %s, which would hold (%d, %d]", ErrRefused, n.hard.commit, l.id, n.start.Index, n.last)
	}
	l.accept(o, n)
	return nil
}

// takeEntries appends the op's entries, and marks old entries after them for deletion (logstore.I4).
func (n *logState) takeEntries(l *Log, o *op) error {
	if len(o.Entries) == 0 {
		return nil
	}
	first, oldLast := o.Entries[0].GetIndex(), n.last
	if first <= n.start.Index || first > n.last+1 || (o.Reset == nil && n.hasHard && first <= n.hard.commit) {
		return fmt.Errorf("%w: entries from %d for the log of %s, which holds (%d, %d], committed to %d",
			ErrRefused, first, l.id, n.start.Index, n.last, n.hard.commit)
	}
	if first <= n.last {
		n.cutFrom(first)
	}
	for _, e := range o.Entries {
		if err := n.push(l, e); err != nil {
			return err
		}
	}
	if n.last < oldLast {
		o.drop = [2]uint64{n.last + 1, oldLast + 1}
	}
	return nil
}

func (n *logState) push(l *Log, e *raftpb.Entry) error {
	index := e.GetIndex()
	term := e.GetTerm()
	before := n.terms.last(n.start.Term)
	if index != n.last+1 || term < before {
		return fmt.Errorf("%w: entry %d of term %d for the log of %s, after entry %d of term %d", ErrRefused, index, term, l.id, n.last, before)
	}
	n.last = index
	n.terms = n.terms.push(index, term)
	n.sizes = n.sizes.push(index, storedBytes(e))
	return nil
}

func (n *logState) cutFrom(index uint64) {
	n.terms = n.terms.keepBelow(index)
	n.last = index - 1
	if n.last == n.start.Index {
		n.sizes = startAt(n.last)
	} else {
		n.sizes = n.sizes.keepBelow(index)
	}
}

func (n *logState) takeHardState(o *op) {
	if o.HardState == nil {
		return
	}
	hs := hardStateOf(o.HardState)
	o.sync = hs.term != n.hard.term || hs.vote != n.hard.vote
	n.hard, n.hasHard = hs, true
}

// accept makes n the log's planned state. Its terms and sizes share memory with earlier states, but
// were appended beyond the part that those can see, so a rejected op needs no undo.
func (l *Log) accept(o *op, n logState) {
	o.sync = o.sync || o.Sync
	// A commit index alone may wait for the next batch.
	o.batch = o.sync || len(o.Entries) > 0 || o.Reset != nil || !n.stored
	l.startDirty = l.startDirty || o.Reset != nil || !n.stored
	l.hardDirty = l.hardDirty || o.HardState != nil
	n.stored = true
	changed := o.Reset != nil || (len(o.Entries) > 0 && o.Entries[0].GetIndex() <= l.next.last)
	l.next = n
	if changed {
		l.noteChange()
	}
}

// noteChange tells readers that Pebble may be ahead of the published state.
func (l *Log) noteChange() {
	l.ahead.Store(l.next.start.Index)
	l.changes.Add(1)
}
