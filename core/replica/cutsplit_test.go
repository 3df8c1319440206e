package replica

import (
	"errors"
	"testing"
)

func TestABarrierKnowsOfSplits(t *testing.T) {
	s := newSplitting(t)
	g := s.parent.leader()
	resume := running.stop() // the leader stays paused
	place, err := logBarrier(g, Barrier{Cut: "before", Hold: MaxHold})
	if err != nil || place.Partitions != 0 || confirmed(g, "before") != nil {
		t.Fatalf("barrier at %+v: %v", place, err)
	}
	g.ProposeSplit(2, s.members, func(error) {})
	if err := confirmed(g, "before"); !errors.Is(err, ErrNotStanding) {
		t.Errorf("confirmed although followers may start the child: %v", err)
	}
	resume()
	if err := release(g, "before", false); err != nil {
		t.Fatal(err)
	}
	if place, err = logBarrier(g, Barrier{Cut: "after", Hold: MaxHold}); err != nil || place.Partitions != 2 {
		t.Errorf("barrier at %+v: %v", place, err)
	}
}
