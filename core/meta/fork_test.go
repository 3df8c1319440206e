package meta

import (
	"math"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

func TestForkedReplicaIsFound(t *testing.T) {
	of := func(pairs ...uint64) []byte {
		var list stream.Timelines
		for i := 0; i < len(pairs); i += 2 {
			list = list.Add(stream.Timeline{ID: stream.TimelineID(pairs[i]), From: pairs[i+1]})
		}
		return list.Bytes()
	}
	leader := &metaapi.ReplicaReport{Applied: 100, Timelines: of(2, 10, 3, 50, 4, 80, math.MaxUint64, 95)}
	for what, c := range map[string]struct {
		history []byte
		want    bool
	}{
		"behind, and older than the leader's list": {of(1, 1, 2, 10), false},
		"ahead of the leader's report":             {of(4, 80, 5, 95, 6, 101), false},
		"another timeline at the same place":       {of(2, 10, 9, 50), true},
		"at another place":                         {of(2, 10, 9, 60), true},
		"followed by a common one":                 {of(9, 50, 4, 80), true},
	} {
		if got := forks(&metaapi.ReplicaReport{History: c.history}, leader); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
	if forks(&metaapi.ReplicaReport{History: of(9, 50), Epoch: 1}, leader) {
		t.Error("a forced recovery counts as a fork")
	}
}
