package archive

import (
	"os"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// Coverage agrees with Locate while segments arrive, are merged, get damaged and disappear.
func TestCoverageFollowsTheFolder(t *testing.T) {
	f := newFixture(t)
	c := Coverage{Table: 1}
	want := func(what string, index uint64, wantBroken bool) {
		t.Helper()
		must(t, c.Update(t.Context(), f.store, f.cut.Time()))
		until, broken := c.Reach(users(f.base).Sources(0, 1))
		if reached := max(hlc.Of(until), f.cut); reached != f.stamp(index) || broken != wantBroken {
			t.Fatalf("%s: reaches %s, broken %t; want %s, %t", what, reached, broken, f.stamp(index), wantBroken)
		}
		if f.locate(f.stamp(index)+1) == nil {
			t.Errorf("%s: Locate reaches further", what)
		}
	}
	want("no log", 0, false)
	first := f.segment(f.record(7, 8), f.record(8, 9))
	f.segment(f.record(8, 9), f.record(9, 11))
	want("overlapping segments", 11, false)
	must(t, f.locate(f.stamp(11)))
	f.segment(f.record(12, 13), f.record(13, 14))
	want("a gap", 11, true)
	late := f.segment(f.record(11, 12))
	want("the gap is filled", 14, false)
	must(t, f.locate(f.stamp(14)))

	f.segment(f.record(7, 8), f.record(8, 9), f.record(9, 11))
	must(t, f.files.Remove(t.Context(), first))
	want("a merge", 14, false)
	must(t, f.files.Remove(t.Context(), late))
	want("a deleted segment", 11, true)

	if !c.Overlaps(f.stamp(10).Time(), f.stamp(12).Time()) || c.Overlaps(f.stamp(14).Time(), f.stamp(99).Time()) {
		t.Error("Overlaps is wrong")
	}
}

// A segment that changes its size after it was read ends the range where restores begin to fail.
func TestCoverageNoticesChangedSizes(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{
		"truncated":      func(b []byte) []byte { return b[:10] },
		"one byte short": func(b []byte) []byte { return b[:len(b)-1] },
		"appended to":    func(b []byte) []byte { return slices.Concat(b, []byte{0}) },
		"prepended to":   func(b []byte) []byte { return slices.Concat([]byte{0}, b) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.segment(f.record(7, 8))
			f.segment(f.record(1000, 1001))
			_, path, content := f.written(f.record(8, 1000))
			c := Coverage{Table: 1}
			reach := func() (hlc.Timestamp, bool) {
				must(t, c.Update(t.Context(), f.store, f.cut.Time()))
				until, broken := c.Reach(users(f.base).Sources(0, 1))
				return hlc.Of(until), broken
			}
			reach()
			must(t, os.WriteFile(path, change(content), 0o644))
			until, broken := reach()
			if until != f.stamp(8) || !broken {
				t.Fatalf("reaches %s, broken %t", until, broken)
			}
			must(t, f.locate(until))
			must(t, os.WriteFile(path, content, 0o644))
			if until, broken := reach(); until != f.stamp(1001) || broken {
				t.Errorf("after the repair: reaches %s, broken %t", until, broken)
			}
		})
	}
}

func TestJoinedKeepsEpochsAndSplits(t *testing.T) {
	at := func(epoch uint32, index uint64) place { return place{Epoch: epoch, Index: index} }
	got := joined([]piece{
		{run: run{Prev: at(1, 9), Last: at(2, 3), To: 40}},
		{run: run{Prev: at(1, 5), Last: at(1, 9), To: 30, Splits: []splitMark{{Place: at(1, 7), Partitions: 2}}}},
		{run: run{Prev: at(1, 0), Last: at(1, 5), To: 20}},
	})
	if len(got) != 2 || got[0].Prev != at(1, 0) || got[0].Last != at(1, 9) || got[0].To != 30 || len(got[0].Splits) != 1 {
		t.Errorf("got %+v", got)
	}
}
