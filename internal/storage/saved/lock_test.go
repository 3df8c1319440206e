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
	late := &Row{Removed: time.Unix(2e9+10, 0), Written: time.Unix(2e9+20, 0)}
	for name, c := range map[string]struct {
		second int64
		origin uint8
		want   bool
	}{
		"before the failover":                        {5, 2, false},
		"after the failover":                         {15, 2, true},
		"of the lost cluster, whose clock was ahead": {15, 1, false},
		"after the failback":                         {25, 1, true},
	} {
		if got := late.supersededBy(hlc.NewTimetag(hlc.Of(time.Unix(2e9+c.second, 0)), c.origin, false), 2); got != c.want {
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
