package saved

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Parent 0 and child 1 both have all rows in their files.
func TestRowsOfASplitAreSavedOnce(t *testing.T) {
	const rows = 20
	for _, saving := range [][]int32{{0, 1}, {0}} {
		var saved int64
		for _, index := range saving {
			var all []salvage.Row
			for i := range rows {
				all = append(all, salvage.Row{Key: fmt.Appendf([]byte{0, 2}, "%02d", i), Value: mutation.AppendValue(nil, mutation.Value{Timetag: 2})})
			}
			if index == 0 {
				all = append(all, salvage.Row{Key: keys.Own("birth"), Value: []byte(`{"count":2}`)})
			}
			all = append(all, salvage.Row{Key: keys.Own("owner"), Value: fmt.Appendf(nil, `{"index":%d,"count":2,"original":1}`, index)})
			ask := func(_ context.Context, q *salvage.Query) (*salvage.Answer, error) {
				a := new(salvage.Answer)
				for _, row := range all {
					if q.Rows != nil && q.Rows.Contains(row.Key) {
						a.Page.Range, a.Page.Rows = *q.Rows, append(a.Page.Rows, row)
					}
				}
				return a, nil
			}
			d, err := Differing(t.Context(), []salvage.Copy{{Ask: ask}}, saving, nil, filepath.Join(t.TempDir(), "rows"), func(int64) {})
			testenv.Must(t, err)
			saved += d.Saved
		}
		if saved != rows {
			t.Errorf("partitions %v: %d of %d rows are saved", saving, saved, rows)
		}
	}
}
