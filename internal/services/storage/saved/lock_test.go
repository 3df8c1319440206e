package saved

import (
	"context"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// holding is a table with one value under every key.
type holding string

func (h holding) Replace(_ context.Context, _ *Row, allowed func([]byte) bool) (bool, error) {
	return allowed([]byte(h)), nil
}

func (holding) Skip(*Row) {}

func TestLateWritesSpareThoseOfTheNewWriter(t *testing.T) {
	at := func(second int64) hlc.Timestamp { return hlc.Of(time.Unix(2e9+second, 0)) }
	// The control plane's clock is ahead, and that of cluster 3 is behind.
	late := &Row{Removed: at(18).Time(), Written: at(20).Time(), Replaces: map[uint8]hlc.Timestamp{1: hlc.MaxTimestamp, 2: at(10), 3: at(4)}}
	for name, c := range map[string]struct {
		second int64
		origin uint8
		want   bool
	}{
		"before the failover":                        {5, 2, false},
		"after the failover":                         {15, 2, true},
		"of the lost cluster, whose clock was ahead": {15, 1, false},
		"of a third site, before":                    {4, 3, false},
		"of a third site, after":                     {5, 3, true},
		"of a site that was linked since":            {15, 4, true},
		"from before the link":                       {5, 0, false},
		"after the failback":                         {25, 1, true},
	} {
		if got := late.supersededBy(hlc.NewTimetag(at(c.second), c.origin, false), 2); got != c.want {
			t.Errorf("a write %s wins: %t", name, got)
		}
	}
}

func TestUnappliedWritesSpareTheLocksOfAnotherTable(t *testing.T) {
	r, row := &Restore{Overwrite: true, Elsewhere: true}, &Row{HashKey: []byte("report"), SortKey: []byte("lock")}
	for current, want := range map[holding]int64{`{"token":7,"holder":"A","until_us":9}`: 0, "other data": 1} {
		var report Report
		if err := r.replace(t.Context(), current, row, mutation.Value{}, &report); err != nil || report.Restored != want {
			t.Errorf("over %s: %+v, %v", current, report, err)
		}
	}
}
