package logstore

import "sort"

// terms is the run-length encoding of a log's terms. Terms rarely change, so a log of any length
// has only a few runs.
//
// A terms value may be read while another goroutine derives a longer or shorter one from it: no
// element that a value can see is ever written again.
type terms []termRun

type termRun struct{ from, term uint64 }

// at returns the term of index, which must be in the log.
func (t terms) at(index uint64) uint64 {
	i := sort.Search(len(t), func(i int) bool { return t[i].from > index })
	if i == 0 {
		return 0
	}
	return t[i-1].term
}

// last is the term of the newest index, fallback when there is none.
func (t terms) last(fallback uint64) uint64 {
	if len(t) == 0 {
		return fallback
	}
	return t[len(t)-1].term
}

// push records that index, the next one, has term.
func (t terms) push(index, term uint64) terms {
	if n := len(t); n > 0 && t[n-1].term == term {
		return t
	}
	return append(t, termRun{from: index, term: term})
}

// keepBelow drops index and all later entries. The result has no spare capacity, so a push copies.
func (t terms) keepBelow(index uint64) terms {
	i := sort.Search(len(t), func(i int) bool { return t[i].from >= index })
	return t[:i:i]
}

// dropTo forgets the runs that end at or before index.
func (t terms) dropTo(index uint64) terms {
	i := sort.Search(len(t), func(i int) bool { return t[i].from > index+1 })
	if i == 0 {
		return t
	}
	return t[i-1:]
}
