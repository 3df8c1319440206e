package saved

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/storage/putback"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// observed is a table that accepts every row.
type observed func(*Row)

func (o observed) Replace(_ context.Context, row *Row, _ func([]byte) bool) (bool, error) {
	o(row)
	return true, nil
}

func (observed) Skip(*Row) {}

func TestResetsAreReadAgainAfterAllOtherRows(t *testing.T) {
	const counters = 2*batchRows + 1
	var reads, shares, early atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q export.SavedQuery
		out := json.NewEncoder(w)
		if _ = json.NewDecoder(r.Body).Decode(&q); q.File.IsZero() {
			_ = out.Encode(export.SavedFiles{Unapplied: []time.Time{time.Now()}})
			return
		}
		reads.Add(1)
		for i := range 2 * counters {
			_ = out.Encode(Row{HashKey: fmt.Append(nil, i/2), SortKey: fmt.Appendf(nil, "counter/0/%c1.1.a", "=+"[i%2]), Written: time.Unix(2e9, 0)})
		}
	}))
	defer node.Close()
	r := &Restore{Client: export.NewClient(export.Options{HTTP: node.Client()}), Nodes: []string{node.Listener.Addr().String()}, Elsewhere: true}
	var report Report
	testenv.Must(t, r.restoreUnapplied(t.Context(), observed(func(row *Row) {
		if !putback.IsReset(row.SortKey) {
			shares.Add(1)
		} else if shares.Load() < counters || reads.Load() < 3 {
			early.Add(1)
		}
	}), &report))
	if report.Restored != 2*counters || early.Load() > 0 {
		t.Errorf("%d resets were kept in memory or came early: %+v", early.Load(), report)
	}
}
