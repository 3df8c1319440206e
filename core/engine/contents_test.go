package engine

import (
	"errors"
	"testing"
)

func TestContentsFollowRowsThroughFlushAndCompaction(t *testing.T) {
	e := mustOpen(t, testDir, Options{DisableAutomaticCompactions: true})
	expect := func(when string, rows uint64, indexed bool) {
		t.Helper()
		c, err := e.Contents()
		if err != nil || c.Rows != rows || (c.IndexBytes > 0) != indexed {
			t.Errorf("%s: %+v, %v; want %d rows", when, c, err, rows)
		}
	}
	expect("empty", 0, false)
	change(t, e, 0, 1, func(b *Batch, _ int) { b.PutOwn("a", nil); b.DeleteOwn("b"); b.DeleteOwnRange("c") })
	must(t, e.Flush())
	expect("only metadata keys", 0, true)
	change(t, e, 0, 1000, putKiB)
	expect("in the memtable", 1000, true)
	must(t, e.Flush())
	expect("flushed", 1000, true)
	change(t, e, 0, 300, deleteRow)
	expect("deletes in the memtable", 700, true)
	must(t, e.Flush())
	expect("deletes flushed", 700, true)
	change(t, e, 300, 400, putKiB)
	must(t, e.CompactRange(t.Context(), nil, nil))
	expect("overwritten and compacted", 700, true)
	must(t, e.Close())
	if _, err := e.Contents(); !errors.Is(err, ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}
