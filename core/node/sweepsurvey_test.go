package node

import (
	"testing"
	"time"
)

// addSurveyed adds a partition with about four chunks of rows that never expire.
func (w *world) addSurveyed(index int32) *fakeReplica {
	r := w.add(index)
	putRowsOf(r, "live", 4000, 1000, 0)
	return r
}

func TestSurveysFindExpiredRowsOnePartitionAtATime(t *testing.T) {
	w := newWorld(t)
	a, b := w.addSurveyed(1), w.addSurveyed(2)
	for _, r := range []*fakeReplica{a, b} {
		putRows(r, "z-ttl", 1, 1)
		r.eng.Forecast().Restart() // a restarted node does not know of that row
	}
	if routine, _ := drain(&w.sweeper); routine != 2 {
		t.Fatalf("%d routine chunks, want one of each partition", routine)
	}
	for chunk, want := range []int{0, 0, 1, 1, 1, 2} {
		w.sweeper.survey()
		if got := sweptRows(a) + sweptRows(b); got != want {
			t.Fatalf("chunk %d: %d rows were removed, want %d", chunk, got, want)
		}
	}
}

func TestSignOfExpiryEndsASurvey(t *testing.T) {
	for name, sign := range map[string]func(*world, *fakeReplica){
		"written before the pass": func(w *world, r *fakeReplica) { putRows(r, "z-ttl", 1, w.clock.seconds()+60) },
		"written during the pass": func(w *world, r *fakeReplica) {
			drain(&w.sweeper)
			putRows(r, "z-ttl", 1, w.clock.seconds()+60)
		},
		"read by the pass": func(w *world, r *fakeReplica) {
			putRows(r, "a", 1, w.clock.seconds()+1e6)
			putRows(r, "z-ttl", 1, 1)
			r.eng.Forecast().Restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.addSurveyed(1)
			sign(w, r)
			drain(&w.sweeper)
			w.clock.Advance(time.Hour)
			if drain(&w.sweeper); sweptRows(r) == 0 {
				t.Error("routine passes left the expired row")
			}
		})
	}
}
