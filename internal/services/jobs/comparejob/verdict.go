package comparejob

import (
	"bytes"
	"slices"
)

// sides has, for each voter, the position of the first voter that has agreed with it on every range.
type sides []int

// after returns the sides once another range has been read.
func (s sides) after(read []Response) sides {
	next := make(sides, len(s))
	for i := range s {
		for s[next[i]] != s[i] || read[next[i]].Digest != read[i].Digest {
			next[i]++
		}
	}
	return next
}

func (s sides) equal() bool { return slices.Max(s) == 0 }

// outvoted returns the positions of the voters outside a strict majority, and none without one.
func (s sides) outvoted() []int {
	for side := range s {
		var others []int
		for i := range s {
			if s[i] != side {
				others = append(others, i)
			}
		}
		if 2*len(others) < len(s) {
			return others
		}
	}
	return nil
}

// commonEnd returns the key up to which all voters have read, nil if they have read everything.
func commonEnd(read []Response) (end []byte) {
	for _, r := range read {
		if r.Next != nil && (end == nil || bytes.Compare(r.Next, end) < 0) {
			end = r.Next
		}
	}
	return end
}
