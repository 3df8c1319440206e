package checkpoint

import (
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
)

func TestACutNeedsOneCountPerTable(t *testing.T) {
	partitions := []keys.PartitionID{{Table: 1}, {Table: 1, Index: 1}, {Table: 2}}
	for counts, valid := range map[[3]int32]bool{
		{0, 0, 0}: true, {2, 2, 0}: true,
		{4, 0, 0}: false, // partition 0 has a child that is not listed
		{4, 4, 0}: false,
		{0, 2, 0}: false, // the parent was recovered to before its split
		{2, 2, 2}: false,
	} {
		places := []Place{{Partitions: counts[0]}, {Partitions: counts[1]}, {Partitions: counts[2]}}
		if err := checkCounts(partitions, places); errors.Is(err, ErrSplit) == valid {
			t.Errorf("%v: %v", counts, err)
		}
	}
}
