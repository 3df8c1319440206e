package build

import (
	"math/bits"
	"slices"
)

// radixFrom is the number of refs from which a pass over one byte is cheaper than comparisons.
const radixFrom = 128

// sortRefs orders refs as chunk.compare does. It distributes them by the first byte in which their
// heads differ, and so on for each part. scratch has the length of refs.
func (c *chunk) sortRefs(refs, scratch []ref) {
	var differ [2]uint64
	for i := 0; len(refs) >= radixFrom && i < len(refs); i++ {
		differ[0] |= refs[i].head[0] ^ refs[0].head[0]
		differ[1] |= refs[i].head[1] ^ refs[0].head[1]
	}
	if differ == [2]uint64{} || slices.IsSortedFunc(refs, c.compare) {
		slices.SortFunc(refs, c.compare)
		return
	}
	word := 0
	if differ[0] == 0 {
		word = 1
	}
	shift := max(bits.Len64(differ[word])-8, 0)
	var ends [256]int
	for i := range refs {
		ends[byte(refs[i].head[word]>>shift)]++
	}
	from := 0
	for b, n := range ends {
		ends[b], from = from, from+n
	}
	for _, r := range refs {
		b := byte(r.head[word] >> shift)
		scratch[ends[b]] = r
		ends[b]++
	}
	copy(refs, scratch)
	from = 0
	for _, end := range ends {
		if end-from > 1 {
			c.sortRefs(refs[from:end], scratch[from:end])
		}
		from = end
	}
}
