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
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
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

func TestAbsentKeyMayHaveBeenDeleted(t *testing.T) {
	at := func(d time.Duration) hlc.Timestamp { return hlc.Of(time.Unix(1_800_000_000, 0).Add(d)) }
	row := &Row{Written: at(time.Second).Time(), Replaces: map[uint8]hlc.Timestamp{2: at(time.Minute)}}
	const kept = "before the failback"
	for when, change := range map[string]func(*export.Header){
		kept:                  func(*export.Header) {},
		"after the failback":  func(h *export.Header) { h.Inbound[0].Position, h.Inbound[0].Closed = stream.Position{}, h.HLC },
		"at a later failover": func(h *export.Header) { h.Inbound[0].Closed = h.HLC },
		"after a week":        func(h *export.Header) { h.HLC = at(sourceCountsFor) },
		"once unlinked":       func(h *export.Header) { h.Linked = false },
	} {
		h := &export.Header{Linked: true, HLC: at(time.Hour), Inbound: []export.Inbound{
			{Source: stream.PartitionOf{Cluster: 1, Table: 1}, Position: stream.Position{}.End(), Closed: at(0)},
		}}
		change(h)
		if got := row.mayUndoDelete(keyState{cluster: 2, collected: collectedUpTo(h)}); got != (when != kept) {
			t.Errorf("%s: %t", when, got)
		}
	}
	if row.mayUndoDelete(keyState{}) {
		t.Error("another table has no deletes to undo")
	}
}
