package replica

import (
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

func TestStalledEngineHoldsUpNoOtherTable(t *testing.T) {
	var hanging atomic.Pointer[string] // the directory in which flushes hang
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	c := emptyCluster(t, 1, func(n *node) {
		n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
			if dir := hanging.Load(); dir != nil && op == errorfs.OpCreate && strings.HasPrefix(path, *dir) && strings.HasSuffix(path, ".sst") {
				<-gate
			}
			return nil
		}))
	})
	defer open()
	c.table = `{"id":1}`
	c.create(1)
	flooded, host := c.leader(), c.nodes[0].host
	c.p = keys.PartitionID{Table: 1 + int32(host.Shards())} // it has the same applier
	c.create(1)
	quiet := c.leader()

	hanging.Store(new(flooded.dir + "/"))
	const writes = 64 // of 128 KiB: twice what the engine may leave unflushed
	results := make(chan error, writes)
	for i := range writes {
		row := mutation.Mutation{Op: mutation.OpPut, Key: key(i), Value: make([]byte, 128<<10)}
		flooded.Propose(&Write{RouteKey: []byte("h"), Mutations: []mutation.Mutation{row}, Done: func(r Result) { results <- r.Err }})
	}
	testenv.Await(t, "a write stall", func() bool { return !flooded.opened.Load().HasRoom(1) })
	passed := make(chan error, 1)
	go func() { passed <- put(quiet, key(0), "v").Err }()
	select {
	case err := <-passed:
		testenv.Must(t, err)
	case <-time.After(testenv.Patience):
		t.Fatal("a write waits for another table's engine")
	}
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
