package retention

import (
	"slices"
	"testing"
)

func TestAFolderRepairsNoGapOfTheClusterBeforeItsWindow(t *testing.T) {
	for start, want := range map[int64]bool{10: true, 30: false} {
		w := Window{Start: at(start), Since: at(start)}
		if _, got := w.Shortens(&Gap{From: at(20), To: at(31), Table: 1}, at(100)); got != want {
			t.Errorf("with a window from second %d on: %t", start, got)
		}
	}
}

func TestEachStopOfAnArchiveIsRemembered(t *testing.T) {
	var seen []int64
	for i, c := range []struct {
		tails   []Tail
		stopped bool
		lost    []Span
		ends    int
	}{
		{tails: []Tail{{Base: at(10), Reach: at(15)}}},
		{tails: []Tail{{Base: at(10), Reach: at(18)}}, stopped: true, ends: 1},
		{tails: []Tail{{Base: at(10), Reach: at(20)}}, stopped: true, ends: 1}, // a mirror has caught up
		{tails: []Tail{{Base: at(10), Reach: at(20)}}, ends: 1},
		{ends: 1}, // the backup is away
		{tails: []Tail{{at(10), at(20), at(30)}, {Base: at(40), Reach: at(50)}}, stopped: true, ends: 2},
		{tails: []Tail{{at(10), at(12), at(30)}, {Base: at(40), Reach: at(50)}}, stopped: true, lost: []Span{{at(12), at(20)}}, ends: 2},
		{tails: []Tail{{at(10), at(12), at(30)}, {Base: at(40), Reach: at(40)}}, lost: []Span{{at(12), at(20)}, {at(40), at(50)}}, ends: 2},
		{tails: []Tail{{at(10), at(20), at(30)}, {Base: at(40), Reach: at(50)}}, stopped: true, ends: 2},
	} {
		var lost []Span
		if lost, seen = (Window{Tails: c.tails}).CheckTails(seen, c.stopped); !slices.Equal(lost, c.lost) || len(seen) != c.ends {
			t.Errorf("reading %d: lost %v, with the ends %v", i, lost, seen)
		}
	}
	if _, seen = (Window{Start: at(45)}).CheckTails(seen, false); len(seen) != 1 {
		t.Errorf("after the window has passed the first stop: %v", seen)
	}
}
