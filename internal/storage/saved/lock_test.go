package saved

import (
	"context"
	"testing"

	"github.com/pegasuskv/pegasus/core/mutation"
)

// holding is a table with one value under every key.
type holding string

func (h holding) Replace(_ context.Context, _ *Row, allowed func([]byte) bool) (bool, error) {
	return allowed([]byte(h)), nil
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
