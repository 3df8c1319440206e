package archive

import (
	"os"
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
	_, path, content := f.written(f.record(11, 12))
	must(t, os.WriteFile(path, content[:len(content)-1], 0o644))
	want("a damaged segment", 11, true)

	if !c.Overlaps(f.stamp(10).Time(), f.stamp(12).Time()) || c.Overlaps(f.stamp(14).Time(), f.stamp(99).Time()) {
		t.Error("Overlaps is wrong")
	}
}

func TestJoinedKeepsEpochsAndSplits(t *testing.T) {
	at := func(epoch uint32, index uint64) place { return place{Epoch: epoch, Index: index} }
	got := joined([]run{
		{Prev: at(1, 9), Last: at(2, 3), To: 40},
		{Prev: at(1, 5), Last: at(1, 9), To: 30, Splits: []splitMark{{Place: at(1, 7), Partitions: 2}}},
		{Prev: at(1, 0), Last: at(1, 5), To: 20},
	})
	if len(got) != 2 || got[0].Prev != at(1, 0) || got[0].Last != at(1, 9) || got[0].To != 30 || len(got[0].Splits) != 1 {
		t.Errorf("got %+v", got)
	}
}
