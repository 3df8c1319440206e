package logstore

import (
	"sort"
	"unsafe"
)

// extent locates a run of entries of one log in a segment. The run ends where the next extent
// begins, or with the log; the record may have more entries, which were overwritten.
type extent struct {
	first         uint64 // index
	segment       uint64
	offset, bytes uint32
	sum           uint32 // of those bytes
}

// extentBytes is the memory that an extent takes.
const extentBytes = uint64(unsafe.Sizeof(extent{}))

// extents is the index of a log's entries in segments, ascending by both index and segment. As with
// terms, a value may be read while another one is derived from it.
type extents []extent

// find returns the place of the extent that has index, or 0 if index is before all.
func (x extents) find(index uint64) int {
	return max(0, sort.Search(len(x), func(i int) bool { return x[i].first > index })-1)
}

// push adds an extent, which replaces all entries from its first on.
func (x extents) push(e extent) extents {
	if n := len(x); n > 0 && x[n-1].first >= e.first {
		n = sort.Search(n, func(i int) bool { return x[i].first >= e.first })
		x = x[:n:n]
	}
	return append(x, e)
}

// dropTo forgets the extents that end at or before index, of a log that ends with last.
func (x extents) dropTo(index, last uint64) extents {
	switch {
	case index >= last:
		return nil
	case len(x) < 2 || x[1].first > index+1:
		return x
	}
	return x[x.find(index+1):]
}

// through returns how many extents are in segments up to and including this one.
func (x extents) through(segment uint64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].segment > segment })
}
