package replica

import (
	"fmt"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMarksShowOneStateAndChangeNothing(t *testing.T) {
	c := newCluster(t, 3)
	c.create(3)
	g := c.leader()
	mark := func(id string) {
		done := make(chan error, 1)
		g.ProposeMark(id, func(err error) { done <- err })
		testenv.Must(t, <-done)
	}
	snaps := make(chan *engine.Snapshot, 3)
	for _, m := range c.groups() {
		m.ExpectMark("wanted", func(s *engine.Snapshot) { snaps <- s })
		mark("other")
	}
	c.mustPut(g, 1)
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := range 50 {
			put(g, key(0), fmt.Sprint(i))
		}
	})
	mark("wanted")
	writer.Wait()
	states := map[string]bool{}
	for range 3 {
		s := <-snaps
		applied, err := s.Applied()
		testenv.Must(t, err)
		if _, found, err := s.Get(key(1)); !found {
			t.Errorf("a write before the mark is missing: %v", err)
		}
		v, _, err := s.Get(key(0))
		states[fmt.Sprint(applied, v, err, s.Close())] = true
	}
	if len(states) != 1 {
		t.Errorf("states at the mark: %v", states)
	}
	mark("wanted")
	g.applyMu.Lock()
	defer g.applyMu.Unlock()
	if _, stored, _ := g.eng.opened.Load().Own(ownMark); stored || len(snaps) > 0 || g.rowsAt == g.applied.Load() {
		t.Errorf("a repeated mark: stored %v, %d snapshots, rows changed at %d", stored, len(snaps), g.rowsAt)
	}
}
