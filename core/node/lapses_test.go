package node

import (
	"maps"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestLapsesAreReportedOnce(t *testing.T) {
	ps := &partitions{roles: map[int32]*role{}, tables: map[int32]metaapi.Table{1: {NeedsRole: true}, 2: {NeedsRole: true, ReadOnly: "a standby"}}}
	for _, beat := range []struct {
		second int64
		want   map[int32]int64
	}{{0, nil}, {9, nil}, {25, map[int32]int64{1: 6000}}, {26, nil}} {
		ps.setRoles(time.Unix(beat.second, 0), map[int32]int64{1: 10_000, 2: 10_000})
		if got := ps.lapses(); !maps.Equal(got, beat.want) {
			t.Errorf("second %d: %v, want %v", beat.second, got, beat.want)
		}
	}
}
