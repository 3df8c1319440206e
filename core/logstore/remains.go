package logstore

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
)

// remains writes the readable records of a damaged store to a new one, as broken logs. A lost record may have
// overwritten any entry that was not committed yet, so such entries stay only with a proof (logstore.I9).
type remains struct {
	to   *Store
	logs map[keys.ReplicaID]*remnant
	err  error // the first, after which nothing is committed
}

// remnant is what is known of one log. Its state is in Log.next.
type remnant struct {
	*Log
	settled  uint64 // the entries up to here are committed
	lastTerm uint64
	// doubts are ascending. The entries within each were in the log at the same time.
	doubts []span
}

func newRemains(to *Store) *remains {
	to.beginBatch(false)
	return &remains{to: to, logs: map[keys.ReplicaID]*remnant{}}
}

func (r *remains) of(id keys.ReplicaID) *remnant {
	if r.logs[id] == nil {
		r.logs[id] = &remnant{Log: newLog(r.to, id)}
	}
	return r.logs[id]
}

func (r *remains) note(err error) { r.err = cmp.Or(r.err, err) }

// nextBatch commits a batch, and begins one.
func (r *remains) nextBatch(sync bool) {
	if r.err == nil {
		r.err = r.to.commit(r.to.numbers.sync)
	}
	r.to.beginBatch(sync)
}

// state takes a record other than entries. It may be older than one before it: see recovery.
func (r *remains) state(id keys.ReplicaID, kind byte, v [4]uint64) {
	l := r.of(id)
	switch n := &l.next; kind {
	case nameHardState:
		n.hard = hardState{term: max(n.hard.term, v[0]), commit: max(n.hard.commit, v[2])}
		n.hasHard = true
		l.settled = v[2]
	case namePosition:
		if v[0] >= n.start.Index {
			n.start = Position{Index: v[0], Term: v[1]}
		}
	case kindReset:
		r.overwrite(id, 1)
		n.start = Position{}
	case kindRemove:
		r.overwrite(id, 1)
		delete(r.logs, id)
	}
}

// overwrite discards the entries from an index on, whose successors are not known to be committed.
func (r *remains) overwrite(id keys.ReplicaID, from uint64) *Log {
	l := r.of(id)
	l.settled = min(l.settled, from-1)
	r.discard(id, span{from, math.MaxUint64})
	return l.Log
}

func (r *remains) discard(id keys.ReplicaID, gone span) {
	l := r.of(id)
	if gone.from > l.next.last {
		return
	}
	r.note(r.to.deleteEntries(l.Log, gone.from, gone.to))
	if gone.to <= l.next.last {
		return
	}
	l.next.last = max(gone.from, 1) - 1
	l.doubts = slices.DeleteFunc(l.doubts, func(d span) bool { return d.from >= gone.from })
	if n := len(l.doubts); n > 0 {
		l.doubts[n-1].to = min(l.doubts[n-1].to, gone.from)
	}
}

// entry takes the record of an entry, unless it is damaged. unsure says that it may have been overwritten.
func (r *remains) entry(key, value []byte, unsure bool) {
	e, err := parseEntry(key, value)
	if err != nil {
		return
	}
	l := r.of(replicaOf(key))
	r.discard(l.id, span{e.index, math.MaxUint64})
	switch n := len(l.doubts); {
	case !unsure:
	case n > 0 && l.doubts[n-1].to == e.index && l.lastTerm == e.term:
		l.doubts[n-1].to++
	default:
		l.doubts = append(l.doubts, span{e.index, e.index + 1})
	}
	l.next.last, l.lastTerm = e.index, e.term
	r.note(r.to.batch.Set(key, value, nil))
	if r.to.batch.Len() >= takeBytes {
		r.nextBatch(false)
	}
}

// gap says that records are lost here, which may belong to any log.
func (r *remains) gap() {
	for _, l := range r.logs {
		from := l.settled + 1
		for _, d := range append(slices.Clone(l.doubts), span{l.next.last + 1, l.next.last + 1}) {
			if from < d.from {
				l.doubts = append(l.doubts, span{from, d.from})
			}
			from = max(from, d.to)
		}
		slices.SortFunc(l.doubts, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	}
}

// finish decides the doubts, and makes the store durable.
func (r *remains) finish() error {
	r.gap() // the end may be lost too
	r.nextBatch(true)
	it, err := r.to.db.NewIter(nil)
	if err != nil {
		return err
	}
	for _, l := range slices.SortedFunc(maps.Values(r.logs), func(a, b *remnant) int { return a.compare(b.Log) }) {
		for _, gone := range append(l.unproven(l.termsIn(it, r.note)), span{0, l.next.start.Index + 1}) {
			r.note(r.to.deleteEntries(l.Log, gone.from, gone.to))
		}
		r.note(errors.Join(r.to.encodeState(l.Log, &l.next, true, l.next.hasHard), r.to.saveBroken(l.Log)))
	}
	r.note(it.Close())
	if r.err != nil {
		return r.err
	}
	return r.to.commit(true)
}

// termsIn returns a function that gives the terms of the first and the last entry in a span, 0 if it has none.
func (l *remnant) termsIn(it *pebble.Iterator, fail func(error)) func(span) (first, last uint64) {
	term := func(found bool) uint64 {
		fail(it.Error())
		if !found {
			return 0
		}
		e, err := parseEntry(it.Key(), it.Value())
		fail(err)
		return e.term
	}
	return func(s span) (first, last uint64) {
		it.SetBounds(entryKey(l.id, s.from), entryKey(l.id, s.to))
		return term(it.First()), term(it.Last())
	}
}

// unproven returns the doubts whose entries may not be those of the log. A leader never overwrites its own
// entries, so an entry is proven by a later one of its term, or by the log's being still in that term.
// An uncommitted end needs no proof.
func (l *remnant) unproven(terms func(span) (first, last uint64)) (gone []span) {
	var next uint64 // the term of the first entry that stays after a doubt, 0 = none
	proven, end := false, uint64(math.MaxUint64)
	for _, d := range slices.Backward(l.doubts) {
		if first, _ := terms(span{d.to, end}); first != 0 {
			next, proven = first, true
		}
		first, last := terms(d)
		current := proven || last >= l.next.hard.term
		end = d.from
		if last != 0 && (next == 0 || next == last) && (current || l.next.hard.commit < d.from) {
			next, proven = first, current
		} else {
			gone = append(gone, d)
		}
	}
	return gone
}
