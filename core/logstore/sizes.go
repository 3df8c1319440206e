package logstore

import "sort"

// markEveryBytes is the distance between marks. It bounds the error of an estimate, and the memory
// at 16 bytes per mark.
const markEveryBytes = 64 << 10

// sizes estimates the bytes in a range of a log from periodic marks. As with terms, a value may be
// read while another one is derived from it.
type sizes struct {
	marks []sizeMark // ascending
	end   sizeMark   // the newest index, and all bytes up to it since the log was last empty
}

// sizeMark records the total bytes of the entries up to and including index.
type sizeMark struct{ index, total uint64 }

// startAt is the state of a log that is empty after index.
func startAt(index uint64) sizes {
	m := sizeMark{index: index}
	return sizes{marks: []sizeMark{m}, end: m}
}

// push adds the next entry.
func (s sizes) push(index uint64, bytes int) sizes {
	s.end = sizeMark{index: index, total: s.end.total + uint64(bytes)}
	if s.end.total-s.marks[len(s.marks)-1].total >= markEveryBytes {
		s.marks = append(s.marks, s.end)
	}
	return s
}

// upTo estimates the total up to index: exact at a mark, interpolated between marks.
func (s sizes) upTo(index uint64) uint64 {
	if index >= s.end.index {
		return s.end.total
	}
	i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > index })
	if i == 0 {
		return s.marks[0].total
	}
	lo, hi := s.marks[i-1], s.end
	if i < len(s.marks) {
		hi = s.marks[i]
	}
	return lo.total + (hi.total-lo.total)*(index-lo.index)/(hi.index-lo.index)
}

// after estimates the bytes of the entries after index.
func (s sizes) after(index uint64) uint64 { return s.end.total - s.upTo(index) }

// keepBelow drops index and all later entries. index must be above the first mark.
func (s sizes) keepBelow(index uint64) sizes {
	s.end = sizeMark{index: index - 1, total: s.upTo(index - 1)}
	i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index >= index })
	s.marks = s.marks[:i:i]
	return s
}

// dropTo forgets the marks below the last one at or before index.
func (s sizes) dropTo(index uint64) sizes {
	if index >= s.end.index {
		return startAt(index)
	}
	if i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > index }); i > 1 {
		s.marks = s.marks[i-1:]
	}
	return s
}
