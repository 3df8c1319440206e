package linker

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestDecisionNeedsEveryPartition(t *testing.T) {
	record := func(cluster uint8, partition int32, number, resolved int64) stream.Seeding {
		return stream.Seeding{
			Source: stream.PartitionOf{Cluster: cluster, Partition: partition}, Partitions: 2, Begun: hlc.Timestamp(number),
			Number: number, Done: true, Lineage: stream.Lineage{Resolved: resolved},
		}
	}
	running := record(1, 1, 9, 0)
	running.Done = false
	const unknown = -1
	for name, c := range map[string]struct {
		seeds []stream.Seeding
		want  int64
	}{
		"finished":         {[]stream.Seeding{record(1, 0, 9, 9), record(1, 1, 9, 9), record(2, 0, 10, 0)}, 9},
		"a later resync":   {[]stream.Seeding{record(1, 0, 9, 7), record(1, 1, 9, 7)}, 7},
		"cancelled":        {[]stream.Seeding{record(1, 0, 9, 7), record(1, 1, 9, 0)}, 0},
		"a replaced table": {[]stream.Seeding{record(1, 0, 3, 0), record(1, 0, 9, 9), record(1, 1, 9, 9)}, 9},
		"not begun":        {[]stream.Seeding{record(1, 0, 9, 9), record(1, 1, 3, 0)}, unknown},
		"running":          {[]stream.Seeding{record(1, 0, 9, 9), running}, unknown},
		"another source":   {[]stream.Seeding{record(2, 0, 9, 9)}, unknown},
	} {
		got, err := resolved(&admin.Link{RemoteID: 1, Seed: 9}, []export.Header{{Partitions: 1, Seeds: c.seeds}})
		if err != nil {
			got = unknown
		}
		if got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
