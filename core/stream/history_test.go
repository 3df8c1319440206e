package stream

import (
	"math/rand/v2"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// However many terms there are, no hole is forgotten and no entry is said to be lost.
func TestHolesStayBoundedAndSafe(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var all, kept Holes
	for at := hlc.Timestamp(0); len(all) < 1000; at += 10 + hlc.Timestamp(random.IntN(1000)) {
		hole := Hole{After: at, Before: at + 5}
		all, kept = append(all, hole), kept.Add(hole)
	}
	if len(kept) != maxHoles {
		t.Errorf("%d holes", len(kept))
	}
	for i, h := range all {
		if !kept.Contain(h.After+1) || kept.Exclude(h.After) || kept.Exclude(h.Before) {
			t.Errorf("hole %d, %v, is wrong in %v", i, h, kept)
		}
		if i >= len(all)-exactHoles && !kept.Exclude(h.After+1) {
			t.Errorf("recent hole %d was merged", i)
		}
	}
}
