package engine

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// joinAt queues the compaction of an engine whose level 0 is so deep.
func joinAt(node *compactions, depth int32) *compaction {
	c := &compaction{node: node, depth: new(atomic.Int32), turn: make(chan struct{}, 1)}
	c.depth.Store(depth)
	node.join(c)
	return c
}

func TestCompactionSlots(t *testing.T) {
	node := &compactions{slots: 1}
	expect := func(what string, running ...*compaction) {
		t.Helper()
		if !slices.Equal(node.running, running) {
			t.Fatalf("%s: %d run and %d wait", what, len(node.running), len(node.waiting))
		}
	}
	first, second, third, deeper := joinAt(node, 4), joinAt(node, 4), joinAt(node, 4), joinAt(node, 6)
	expect("one slot", first)
	node.leave(first)
	expect("the deepest is next", deeper)
	node.leave(deeper)
	expect("then the oldest", second)
	third.depth.Store(behindDepth)
	node.admit()
	expect("one that falls behind gets a second slot", second, third)
	joinAt(node, behindDepth)
	urgent := joinAt(node, urgentDepth)
	expect("only an urgent one needs none", second, third, urgent)
}

func TestShallowEngineGetsASlotAmongBusyOnes(t *testing.T) {
	for _, busy := range []int32{relaxedDepth, behindDepth} {
		node := &compactions{slots: 1}
		for range 4 {
			joinAt(node, busy)
		}
		shallow := joinAt(node, 0)
		for turns := 0; !slices.Contains(node.running, shallow); turns++ {
			if turns > 4*(maxOvertaken+1) {
				t.Fatalf("no slot after %d compactions of engines at depth %d", turns, busy)
			}
			joinAt(node, busy)
			node.leave(node.running[0])
		}
	}
}

func TestCompactionRest(t *testing.T) {
	const ms = time.Millisecond
	for depth, want := range map[int32]time.Duration{0: 8 * ms, relaxedDepth: 8 * ms, 6: 4 * ms, busyDepth: 0, urgentDepth: 0} {
		if got := restAfter(8*ms, depth); got != want {
			t.Errorf("depth %d: rests %s, want %s", depth, got, want)
		}
	}
	if got := restAfter(time.Minute, 0); got != longestRest {
		t.Errorf("rests %s after a stall", got)
	}
}

func TestCompactionsQueueForASlot(t *testing.T) {
	shared := sharedWith(t, SharedOptions{CompactionsAtOnce: 1})
	holder := joinAt(&shared.compactions, 0)
	var engines []*Engine
	for i := range 3 {
		e := mustOpen(t, fmt.Sprint("engine", i), Options{Shared: shared})
		for range flushesPerMerge {
			change(t, e, 0, 100, putKiB)
			must(t, e.Flush())
		}
		engines = append(engines, e)
	}
	testenv.Await(t, "three compactions to queue", func() bool { return shared.Metrics().QueuedCompactions == 3 })
	must(t, engines[0].Close())
	if got := shared.Metrics().QueuedCompactions; got != 2 {
		t.Errorf("%d compactions are queued after one of three engines was closed", got)
	}
	shared.compactions.leave(holder)
	testenv.Await(t, "level 0 to be compacted", func() bool { return engines[1].Metrics().L0Files+engines[2].Metrics().L0Files == 0 })
}

func TestWaitingCompactionsAreBounded(t *testing.T) {
	shared := sharedWith(t, SharedOptions{CompactionsAtOnce: 1})
	shared.compactions.mostBegun = 1
	holder := joinAt(&shared.compactions, 0)
	fill := func(e *Engine, flushes int) *Engine {
		for range flushes {
			change(t, e, 0, 100, putKiB)
			must(t, e.Flush())
		}
		return e
	}
	fill(mustOpen(t, "first", Options{Shared: shared}), flushesPerMerge)
	testenv.Await(t, "a compaction to queue", func() bool { return shared.Metrics().QueuedCompactions == 1 })
	second := fill(mustOpen(t, "second", Options{Shared: shared}), flushesPerMerge)
	if n := second.db.Metrics().Compact.NumInProgress; n != 0 {
		t.Errorf("%d more compactions have begun", n)
	}
	fill(second, behindDepth-flushesPerMerge)
	testenv.Await(t, "an engine that is behind to compact", func() bool { m := second.db.Metrics().Compact; return m.Count+m.NumInProgress > 0 })
	shared.compactions.leave(holder)
	testenv.Await(t, "both to end", func() bool { return shared.compactions.begun.Load() == 0 })
}

func TestMemTablesShareTheBudget(t *testing.T) {
	shared := sharedWith(t, SharedOptions{MemTableBudgetBytes: 256 << 20})
	for engines, want := range map[int]uint64{0: 32 << 20, 17: 32 << 20, 33: 16 << 20, 1000: DefaultMemTableBytes} {
		if got := shared.MemTableBytes(engines); got != want {
			t.Errorf("%d engines: %d MiB each, want %d", engines, got>>20, want>>20)
		}
	}
}
