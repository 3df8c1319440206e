package replica

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// hangingFlushes returns two tables on one applier. The first one's flushes hang until open is
// called, and hung tells when one does.
func hangingFlushes(t *testing.T) (stuck, quiet *Group, hung *atomic.Bool, open func()) {
	var hanging atomic.Pointer[string] // the directory
	gate := make(chan struct{})
	hung, open = new(atomic.Bool), sync.OnceFunc(func() { close(gate) })
	c := emptyCluster(t, 1, func(n *node) {
		n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
			if dir := hanging.Load(); dir != nil && op == errorfs.OpCreate && strings.HasPrefix(path, *dir) && strings.HasSuffix(path, ".sst") {
				hung.Store(true)
				<-gate
			}
			return nil
		}))
	})
	t.Cleanup(open)
	c.table = `{"id":1}`
	c.create(1)
	stuck = c.leader()
	c.p = keys.PartitionID{Table: 1 + int32(c.nodes[0].host.Shards())}
	c.create(1)
	hanging.Store(new(stuck.dir + "/"))
	return stuck, c.leader(), hung, open
}

func mustWrite(t *testing.T, g *Group) {
	t.Helper()
	passed := make(chan error, 1)
	go func() { passed <- put(g, key(0), "v").Err }()
	select {
	case err := <-passed:
		testenv.Must(t, err)
	case <-time.After(testenv.Patience):
		t.Fatal("a write waits for another table's engine")
	}
}

func TestCheckpointBehindAFlushHoldsUpNoOtherTable(t *testing.T) {
	stuck, quiet, hung, open := hangingFlushes(t)
	mustWrite(t, stuck)
	go stuck.eng.flush()
	testenv.Await(t, "a hanging flush", hung.Load)
	before := stuck.applied.Load()
	stuck.Barrier(Barrier{Cut: "c", Hold: MaxHold, Checkpoint: true, Keep: time.Hour}, func(Place, error) {})
	testenv.Await(t, "the barrier", func() bool { return stuck.applied.Load() > before })
	mustWrite(t, quiet)
	open()
	testenv.Await(t, "the checkpoint", func() bool {
		_, made, _ := stuck.Checkpoint("c")
		return made
	})
}

func TestLockedReplicaHoldsUpNoOtherTable(t *testing.T) {
	stuck, quiet, _, _ := hangingFlushes(t)
	stuck.applyMu.Lock() // as while a split fills it
	unlock := sync.OnceFunc(stuck.applyMu.Unlock)
	defer unlock()
	stuck.host.wakeApply(stuck)
	mustWrite(t, quiet)
	unlock()
	mustWrite(t, stuck)
}

func TestStalledEngineHoldsUpNoOtherTable(t *testing.T) {
	flooded, quiet, _, open := hangingFlushes(t)
	const writes = 64 // of 128 KiB: twice what the engine may leave unflushed
	results := make(chan error, writes)
	for i := range writes {
		row := mutation.Mutation{Op: mutation.OpPut, Key: key(i), Value: make([]byte, 128<<10)}
		flooded.Propose(&Write{RouteKey: []byte("h"), Mutations: []mutation.Mutation{row}, Done: func(r Result) { results <- r.Err }})
	}
	testenv.Await(t, "a write stall", func() bool { return !flooded.eng.opened.Load().HasRoom(1) })
	mustWrite(t, quiet)
	if len(results) == writes {
		t.Error("the stalled engine has taken all writes")
	}
	open()
	for range writes {
		testenv.Must(t, <-results)
	}
}

func TestBrakeSlowsDownWithPressure(t *testing.T) {
	for pressure, want := range map[float64][2]int{0: {1000, 1000}, 0.5: {16, 20}, 1: {1, 2}} {
		var b brake
		admitted := 0 // MiB in a second
		for now := range int64(1000) {
			if b.admits(now*int64(time.Millisecond), 1<<20, pressure) {
				admitted++
			}
		}
		if admitted < want[0] || admitted > want[1] {
			t.Errorf("%d MiB pass at a pressure of %v, want %v", admitted, pressure, want)
		}
	}
}

func TestWindowBoundsATableBesideAnother(t *testing.T) {
	var w windows
	held, woken, now := make([]*turn, 6), []int{}, int64(1)
	admits := func(i int, table int32, bytes int) bool {
		return w.admits(&held[i], table, bytes, 0, now, func() { woken = append(woken, i) })
	}
	if !admits(0, 1, 10*windowBytes) || !admits(1, 1, 10*windowBytes) {
		t.Error("a table waits although it is alone")
	}
	if !admits(0, 2, 100) || !admits(1, 1, windowBytes) || admits(2, 1, windowBytes) || admits(3, 1, windowBytes) {
		t.Error("beside another table, one entry must fill the window")
	}
	if !admits(4, 1, 100) || !admits(5, 2, windowBytes) {
		t.Error("a small entry or another table waits")
	}
	w.leave(held[1], now)
	if held[1] = nil; admits(1, 1, windowBytes) || !slices.Equal(woken, []int{2}) || !admits(2, 1, windowBytes) {
		t.Errorf("the first that waited must be next; woken: %v", woken)
	}
	if now += int64(turnLasts); !admits(3, 1, windowBytes) {
		t.Error("an entry that never commits stops its table")
	}
}
