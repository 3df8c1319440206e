package cluster

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
)

func TestUnknownTableIsSavedOnlyWithAllItsPartitions(t *testing.T) {
	for count, absent := range map[int32]int{0: 1, 1: 0, 4: 3} {
		read := savedList{{Node: 1, Differences: saved.Differences{Partitions: count}}}
		if got := read.absent(7, []int32{0}); len(got) != absent || (got.missed() != nil) != (absent > 0) {
			t.Errorf("one of %d partitions: %+v", count, got)
		}
	}
}
