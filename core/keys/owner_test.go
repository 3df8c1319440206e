package keys

import (
	"strconv"
	"testing"
)

func TestEveryStoredRowIsKeptByExactlyOneDescendant(t *testing.T) {
	const original, count = 3, 12
	for i := range 2000 {
		key := Encode([]byte(strconv.Itoa(i)), nil)
		for stored := range int32(original) { // also where the row does not belong
			keepers := 0
			for index := stored; index < count; index += original {
				o := Owner{Index: index, Count: count, Original: original}
				if o.Keeps(key) {
					keepers++
				}
				if o.Owns(RouteHash(key)) && !o.Keeps(key) {
					t.Fatalf("partition %d serves %q and hides it", index, key)
				}
			}
			if keepers != 1 {
				t.Fatalf("%q, stored in partition %d, is kept by %d partitions", key, stored, keepers)
			}
		}
	}
}

func TestCountAt(t *testing.T) {
	o := Owner{Index: 1, Count: 8, Original: 2, Splits: []LogSplit{{Index: 10, From: 2}, {Index: 20, From: 4}}}
	for index, want := range map[uint64]int32{1: 2, 10: 2, 11: 4, 20: 4, 21: 8} {
		if got := o.CountAt(index); got != want {
			t.Errorf("CountAt(%d) = %d, want %d", index, got, want)
		}
	}
}
