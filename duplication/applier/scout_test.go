package applier_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
)

// fullQueue returns the rig of a consistent link that has no room to read on, and a disk image of
// its source from before the queued records. Timeline 0 stands for a source without timelines.
func fullQueue(t *testing.T, timeline stream.TimelineID) (r *rig, image script) {
	r = seeded(t, square, func(o *applier.Options) { o.Points, o.MaxBytes = true, 1 })
	if timeline != 0 {
		r.script.elect(timeline)
	}
	r.script.write(1)
	image = *r.script
	r.script.write(3)
	r.publish()
	r.steps()
	return r, image
}

// runFor steps all parts of the applier once a second.
func (r *rig) runFor(seconds int) {
	r.publish()
	for range seconds {
		r.steps()
		r.StepScout(r.t.Context())
		r.clock.advance(time.Second)
	}
}

func (s *script) validCut(id string) stream.Position {
	s.cutRecord(id, false, false, 0)
	barrier := s.prev
	s.cutRecord(id, true, true, 0)
	return barrier
}

// detour writes from a disk image, and then returns to the right disks.
func (s *script) detour(image script) {
	right := *s
	s.prev, s.timelines = image.prev, image.timelines
	if !s.timelines.IsZero() {
		s.elect(2)
	}
	s.write(1)
	s.prev, s.timelines = right.prev, right.timelines
}

func TestScoutReportsWhatWouldStopTheReader(t *testing.T) {
	for name, c := range map[string]struct {
		timeline stream.TimelineID
		plant    func(s *script, image script)
		want     applier.State
	}{
		"wrong disks, then the right ones": {1, (*script).detour, applier.Regression},
		"a rollback without timelines":     {0, func(s *script, image script) { s.prev = image.prev; s.write(5) }, applier.Regression},
		"missing records":                  {1, func(s *script, _ script) { s.prev.Index += 5 }, applier.Gap},
		"a bulk load":                      {1, func(s *script, _ script) { s.next().Kind = stream.KindLoad }, applier.Gap},
		"a new generation":                 {1, func(s *script, _ script) { s.prev.Generation++ }, applier.Recreated},
	} {
		t.Run(name, func(t *testing.T) {
			r, image := fullQueue(t, c.timeline)
			c.plant(r.script, image)
			r.script.validCut("unreachable")
			r.runFor(20)
			if s := r.want(c.want); len(s.Cuts) > 0 || !s.WantsSeed(r.clock.Now()) {
				t.Errorf("cuts %v, wants a resync: %t", s.Cuts, s.WantsSeed(r.clock.Now()))
			}

			r.table.seed(square, r.script.of(), r.script.prev)
			resynced := len(r.topic.records)
			r.topic.begin = func(stream.Position) int { return resynced }
			r.script.validCut("next")
			r.runFor(7)
			if s := r.want(applier.Running); len(s.Cuts) != 1 || s.Cuts[0].ID != "next" {
				t.Errorf("after the resync: cuts %v", s.Cuts)
			}
		})
	}
}

func TestCutBeforeAForkStaysReachable(t *testing.T) {
	r, image := fullQueue(t, 1)
	place := r.script.validCut("last")
	r.script.detour(image)
	r.runFor(3)
	r.want(applier.Running) // the backlog comes first
	r.runFor(20)
	r.want(applier.Regression)
	r.Reach("last", place)
	r.runFor(7)
	if s := r.want(applier.Regression); s.Point != "last" {
		t.Errorf("at %s, want %s", s.Position, place)
	}
}

// A search by position may pass the records of a detour, so a scout may report a cut after them.
func TestGoalAfterADetour(t *testing.T) {
	for name, c := range map[string]struct {
		timeline stream.TimelineID
		restart  bool
		want     applier.State
	}{
		"known before the detour is read":                {1, false, applier.Running},
		"known afterwards":                               {1, true, applier.Running},
		"without timelines it may be of another history": {0, false, applier.Regression},
	} {
		t.Run(name, func(t *testing.T) {
			r, image := fullQueue(t, c.timeline)
			r.script.detour(image)
			place := r.script.validCut("goal")
			if c.restart {
				r.Applier = applier.New(r.opts)
				r.runFor(7)
				r.want(applier.Regression)
			}
			r.Reach("goal", place)
			r.runFor(7)
			if s := r.want(c.want); (s.Point == "goal") != (c.want == applier.Running) || s.Mutations != 4 {
				t.Errorf("point %q, %d rows", s.Point, s.Mutations)
			}
		})
	}
}

func TestFullQueueHidesNoOutage(t *testing.T) {
	r, _ := fullQueue(t, 1)
	busy := func() {
		for range 20 {
			r.script.close()
			r.runFor(1)
		}
	}
	busy()
	r.want(applier.Running)
	r.topic.fail = errors.New("no route")
	busy()
	r.want(applier.SourceUnreachable)
	r.topic.fail = nil
	busy()
	r.want(applier.Running)
	r.runFor(20)
	r.want(applier.Silent)
}

// The search begins again after each obstacle. A failover must not take that for progress.
func TestRepeatedSearchIsNoProgress(t *testing.T) {
	r, _ := fullQueue(t, 1)
	r.topic.chunk = func() int { return 50 }
	r.script.write(200)
	last := r.script.prev
	r.script.next().Kind = stream.KindLoad
	r.runFor(300)
	for range 300 {
		if r.runFor(1); r.Status().Scanned != last {
			t.Fatalf("searched up to %s, want %s", r.Status().Scanned, last)
		}
	}
}
