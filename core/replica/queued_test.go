package replica

import (
	"runtime"
	"testing"

	"github.com/pegasuskv/pegasus/core/mutation"
)

// A write that waits for the entry in flight is proposed in the round in which that commits. A quiet
// group might have no other round for a second.
func TestQueuedWriteIsProposedWithTheCommit(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	queued := func() bool {
		g.prop.mu.Lock()
		defer g.prop.mu.Unlock()
		return g.prop.writes > 0
	}
	done := make(chan Result, 2)
	for round := range 2000 {
		for i := range cap(done) {
			row := mutation.Mutation{Op: mutation.OpPut, Key: key(i)}
			g.Propose(&Write{RouteKey: key(i), Mutations: []mutation.Mutation{row}, Done: func(r Result) { done <- r }})
			for i == 0 && queued() { // so that the next write begins another entry
				runtime.Gosched()
			}
		}
		first, second := <-done, <-done
		if first.Err != nil || second.Err != nil {
			t.Fatal(first.Err, second.Err)
		}
		if second.Times.Start < first.Times.Commit && second.Times.Queue > first.Times.Commit {
			t.Fatalf("round %d: the first write has the times %+v, and the second %+v", round, first.Times, second.Times)
		}
	}
}
