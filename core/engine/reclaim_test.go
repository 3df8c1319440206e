package engine

import (
	"math"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

func putTombstone(b *Batch, i int) {
	b.Put(numbered(i), mutation.Value{Timetag: hlc.NewTimetag(2, 1, true)})
}

//suite:norace
func TestDeletedRowsAreCompactedAway(t *testing.T) {
	const rows = 4000
	for name, c := range map[string]struct {
		remove  func(*Batch, int)
		percent int
		flushed bool
		when    string // busy, quiet or never
	}{
		"all":            {deleteRow, 100, true, "busy"},
		"half":           {deleteRow, 50, true, "busy"},
		"tombstones":     {putTombstone, 100, true, "busy"},
		"new empty rows": {func(b *Batch, i int) { b.Put(numbered(rows+i), value(2, "")) }, 8, true, "never"},
		"in memory":      {deleteRow, 100, false, "quiet"},
		"a fifth":        {deleteRow, 20, true, "quiet"},
		"not worthwhile": {deleteRow, 8, true, "never"},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Unix(1e9, 0)
			shared := NewShared(SharedOptions{Now: func() time.Time { return now }})
			t.Cleanup(func() { must(t, shared.Close()) })
			e := mustOpen(t, testDir, Options{Shared: shared})
			change(t, e, 0, rows, putKiB)
			must(t, e.CompactRange(t.Context(), nil, nil))
			full := e.EstimateSize()
			change(t, e, 0, rows*c.percent/100, c.remove)
			if c.flushed {
				must(t, e.Flush())
			}
			when := "never"
			if shared.StepReclaim(t.Context()) {
				when = "busy"
			} else if now = now.Add(quietAfter); shared.StepReclaim(t.Context()) {
				when = "quiet"
			}
			if when != c.when {
				t.Fatalf("compacted: %s, want %s", when, c.when)
			}
			if left := e.EstimateSize(); when != "never" && left > full*uint64(105-c.percent)/100 {
				t.Errorf("%d of %d bytes are left", left, full)
			}
			before := e.Metrics().Compactions
			now = now.Add(quietAfter)
			if shared.StepReclaim(t.Context()); e.Metrics().Compactions != before {
				t.Error("compacted again")
			}
		})
	}
}

func TestForecast(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	f := e.Forecast()
	if _, complete := f.Due(0); complete {
		t.Error("the forecast of an engine that was just opened is complete")
	}
	f.Restart()
	expiring := value(1, "data")
	expiring.ExpireTS = 1000
	put(t, e, 1, row("h", "expiring"), expiring)
	put(t, e, 2, row("h", "forever"), value(1, "data"))
	change(t, e, 0, 1, putTombstone)
	for _, c := range []struct {
		now  uint32
		want int64
	}{{999, rowOverheadBytes}, {1063, 2*rowOverheadBytes + 4}, {math.MaxUint32, 2*rowOverheadBytes + 4}} {
		if got, complete := f.Due(c.now); got != c.want || !complete {
			t.Errorf("at %d: %d bytes, complete %v; want %d", c.now, got, complete, c.want)
		}
	}
}

func TestForecastIsBounded(t *testing.T) {
	var f Forecast
	for now := uint32(1); now < 100_000; now++ {
		f.Add(mutation.Value{ExpireTS: now + now*7919%(1<<(now%31))}, now)
	}
	if due, _ := f.Due(0); len(f.bytes) > forecastBuckets || due != 0 {
		t.Errorf("%d buckets, %d bytes due", len(f.bytes), due)
	}
	if due, _ := f.Due(math.MaxUint32); due != 99_999*rowOverheadBytes {
		t.Errorf("%d bytes in all", due)
	}
}
