package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
)

// putRows commits n rows of 100 bytes.
func putRows(r *fakeReplica, hashKey string, n int, expiry uint32) {
	putRowsOf(r, hashKey, n, 100, expiry)
}

func putRowsOf(r *fakeReplica, hashKey string, n, bytes int, expiry uint32) {
	b := r.eng.NewBatch()
	defer b.Close()
	for i := range n {
		b.Put(enc(hashKey, fmt.Sprintf("%06d", i)), mutation.Value{ExpireTS: expiry, Data: make([]byte, bytes)})
	}
	b.SetApplied(engine.Applied{Index: r.eng.Applied().Index + 1, HLC: hlc.Of(r.clock())})
	if err := r.eng.Commit(b); err != nil {
		panic(err)
	}
}

// drain runs the sweep as Run does, until it has nothing to do, and counts its chunks.
func drain(s *sweeper) (routine, hurried int) {
	s.selective, s.idle = true, time.Time{}
	s.startRound()
	for idle := 0; idle < 3; idle++ {
		s.assess()
		for worked, _ := s.hurry(); worked; worked, _ = s.hurry() {
			hurried++
		}
		if s.idle = (time.Time{}); s.step() > 0 {
			routine, idle = routine+1, 0
		}
	}
	return routine, hurried
}

func sweptRows(r *fakeReplica) (n int) {
	for _, chunk := range r.swept {
		n += len(chunk) - 1
	}
	return n
}

func TestSweepReadsLiveRowsOncePerLeader(t *testing.T) {
	w := newWorld(t)
	r := w.add(1)
	putRows(r, "live", 3*sweepChunkTouched, 0)
	for i, want := range []int{3, 0} {
		if routine, hurried := drain(&w.sweeper); routine != want || hurried != 0 {
			t.Errorf("time %d: %d routine and %d hurried chunks, want %d and 0", i, routine, hurried, want)
		}
		w.clock.Advance(time.Hour)
	}
	r.refusal = &replica.NotLeaderError{}
	drain(&w.sweeper)
	r.refusal = nil
	if routine, _ := drain(&w.sweeper); routine != 3 {
		t.Errorf("%d chunks after leading again", routine)
	}
}

func TestSweepHurriesWhenMuchHasExpired(t *testing.T) {
	for name, c := range map[string]struct {
		rows  int
		known bool // a pass has read the rows before they expire
		hurry bool
	}{"new rows": {10_000, false, true}, "old rows": {10_000, true, true}, "few rows": {100, false, false}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.add(1)
			putRows(r, "a-live", 10_000, 0)
			if !c.known {
				drain(&w.sweeper)
				w.sweeper.survey() // the last chunk of the first pass
			}
			putRows(r, "z-ttl-", c.rows, w.clock.seconds()+60)
			if c.known {
				drain(&w.sweeper)
			}
			w.clock.Advance(time.Minute)
			if drain(&w.sweeper); sweptRows(r) != 0 {
				t.Fatal("rows were removed within the grace period")
			}
			w.clock.Advance(70 * time.Second)
			if routine, _ := drain(&w.sweeper); routine != 0 || c.hurry != (sweptRows(r) == c.rows) {
				t.Fatalf("%d rows were removed, with %d routine chunks", sweptRows(r), routine)
			}
			w.clock.Advance(10 * time.Minute)
			if drain(&w.sweeper); sweptRows(r) != c.rows {
				t.Errorf("%d rows were removed after the pause", sweptRows(r))
			}
		})
	}
}

// After a restart there is no forecast, so the first chunk has to tell.
func TestSweepHurriesThroughExpiredRows(t *testing.T) {
	w := newWorld(t)
	r := w.add(1)
	putRows(r, "h", sweepChunkRows+5*sweepHurryRows, 1)
	if routine, hurried := drain(&w.sweeper); routine != 1 || hurried != 5 {
		t.Errorf("%d routine and %d hurried chunks", routine, hurried)
	}
}

func TestRoutineSweepKeepsItsRateOfRows(t *testing.T) {
	for _, bytes := range []int{100, 2000} {
		w := newWorld(t)
		putRowsOf(w.add(1), "live", 3*sweepChunkTouched, bytes, 0)
		if w.sweeper.routine(); w.sweeper.touched < sweepChunkTouched || w.sweeper.touched >= 2*sweepChunkTouched {
			t.Errorf("one tick read %d rows of %d bytes", w.sweeper.touched, bytes)
		}
	}
}
