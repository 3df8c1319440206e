package build

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRadixSortEqualsComparisons(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, shape := range []struct{ prefix, length, values int }{{0, 3, 256}, {0, 20, 2}, {7, 4, 3}, {15, 3, 200}, {20, 2, 5}} {
		var c chunk
		for range 5000 {
			key := make([]byte, shape.prefix)
			for range 1 + rnd.IntN(shape.length) {
				key = append(key, byte(rnd.IntN(shape.values)))
			}
			c.add(0, record{key: key})
		}
		want := slices.SortedFunc(slices.Values(c.refs), c.compare)
		if c.sort(1); !slices.Equal(c.refs, want) {
			t.Errorf("keys of shape %+v are not in order", shape)
		}
	}
}
