package engine

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// faultRun drives an engine on a disk of which one operation, or every one from a certain on, fails.
type faultRun struct {
	disk    vfs.FS // without faults
	rnd     *rand.Rand
	faults  atomic.Int64 // injected so far
	fatal   chan error
	e       *Engine
	m       *model
	history map[uint64]*model
	untold  map[string]bool // keys of ingests that ended with an error
	claimed Applied
}

// newFaultRun lets the n-th operation fail that counts says count, and if sticky all later ones as well.
func newFaultRun(t *testing.T, n int64, sticky bool, counts func(errorfs.Op) bool) *faultRun {
	return newRunWith(t, errorfs.ErrInjected, n, sticky, counts)
}

func newRunWith(t *testing.T, fault error, n int64, sticky bool, counts func(errorfs.Op) bool) *faultRun {
	r := &faultRun{
		disk: vfs.NewMem(), rnd: rand.New(rand.NewPCG(3, 0)), fatal: make(chan error, 10),
		m: newModel(), history: map[uint64]*model{0: newModel()}, untold: map[string]bool{},
	}
	var ops atomic.Int64
	fs := errorfs.Wrap(r.disk, errorfs.InjectorFunc(func(op errorfs.Op, _ string) error {
		if !counts(op) {
			return nil
		}
		if i := ops.Add(1); i == n || (sticky && i > n) {
			r.faults.Add(1)
			return fault
		}
		return nil
	}))
	e, err := Open(testDir, Options{FS: fs, MemTableBytes: minMemTableBytes, OnFatal: func(err error) { r.fatal <- err }})
	if err != nil {
		r.checkTyped(t, err)
		return r
	}
	r.e = e
	return r
}

// checkTyped holds an error to what a caller can tell from it.
func (r *faultRun) checkTyped(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, errorfs.ErrInjected) && !errors.Is(err, syscall.ENOSPC) && !strings.Contains(err.Error(), "injected error") { // Pebble formats some away
		t.Fatalf("the cause is lost: %v", err)
	}
}

func (r *faultRun) commit(t *testing.T) error {
	b := r.e.NewBatch()
	defer b.Close()
	next := r.m.clone()
	next.mutate(r.rnd, b)
	if err := r.e.Commit(b); err != nil {
		return err
	}
	r.m = next
	r.history[next.applied.Index] = next.clone()
	return nil
}

func (r *faultRun) ingest(t *testing.T, i int) error {
	path, key, v := fmt.Sprintf("data/table-%d.sst", i), row("ingested", fmt.Sprint(i)), value(1, "v")
	writeTable(t, r.disk, path, map[string]mutation.Value{string(key): v})
	if err := r.e.Ingest([]string{path}); err != nil {
		r.untold[string(key)] = true
		return err
	}
	r.m.rows[string(key)] = v
	r.history[r.m.applied.Index] = r.m.clone() // Ingest has flushed, so no older state can come back
	return nil
}

func (r *faultRun) step(t *testing.T, i int) error {
	switch {
	case i%17 == 5:
		return r.e.Flush()
	case i%17 == 9:
		return r.e.Checkpoint(fmt.Sprintf("data/checkpoint-%d", i))
	case i%17 == 13:
		return r.ingest(t, i)
	default:
		return r.commit(t)
	}
}

// drive goes on to the end of the history or to the engine's failure.
func (r *faultRun) drive(t *testing.T) {
	for i := range 80 {
		if err := r.step(t, i); err != nil {
			r.checkTyped(t, err)
			if errors.Is(err, ErrFailed) {
				return
			}
		}
		if d, err := r.e.DurableApplied(); err == nil {
			r.claimed = d
		}
	}
}

// checkFailure waits for a failure that was reported, and looks at what it left.
func (r *faultRun) checkFailure(t *testing.T) (failed bool) {
	t.Helper()
	if !r.e.failure.tripped() {
		return false
	}
	select {
	case err := <-r.fatal:
		if !errors.Is(err, ErrFailed) {
			t.Fatalf("OnFatal got %v", err)
		}
		r.checkTyped(t, err)
	case <-time.After(time.Minute):
		t.Fatal("OnFatal was not called")
	}
	b := r.e.NewBatch()
	defer b.Close()
	b.SetApplied(at(1000))
	_, _, getErr := r.e.Get(row("a", ""))
	_, iterErr := r.e.NewIter(IterOptions{})
	_, _, snapErr := r.e.NewSnapshot().Get(row("a", ""))
	_, durableErr := r.e.DurableApplied()
	errs := []error{r.e.Commit(b), getErr, iterErr, snapErr, durableErr, r.e.Flush(), r.e.Checkpoint("data/late"), r.e.Ingest(nil)}
	for i, err := range errs {
		if !errors.Is(err, ErrFailed) {
			t.Fatalf("call %d after the failure: %v", i, err)
		}
	}
	return true
}

// checkRecovery opens what is left on a disk that works again.
func (r *faultRun) checkRecovery(t *testing.T) {
	t.Helper()
	e, err := Open(testDir, Options{FS: r.disk})
	must(t, err)
	defer e.Close()
	if r.claimed.after(e.Applied()) {
		t.Fatalf("position %+v was claimed durable, %+v is left", r.claimed, e.Applied())
	}
	want := r.history[e.Applied().Index].clone()
	for key := range r.untold {
		if v, found, err := e.Get([]byte(key)); err == nil && found {
			want.rows[key] = v
		}
	}
	want.check(t, e)
	must(t, e.Checkpoint("data/last"))
}

func (r *faultRun) run(t *testing.T) (failed bool) {
	if r.e != nil {
		r.drive(t)
		failed = r.checkFailure(t)
		if err := r.e.Close(); err != nil {
			r.checkTyped(t, err)
		}
		if calls := len(r.fatal); calls > 1 || (failed && calls > 0) {
			t.Fatalf("OnFatal was called again: %v", <-r.fatal)
		}
	}
	r.checkRecovery(t)
	return failed
}

// faultRuns lets one operation after the other fail, every stride-th, until none is left.
func faultRuns(t *testing.T, stride int64, sticky bool, counts func(errorfs.Op) bool) {
	failures, runs := 0, 0
	for n := int64(1); ; n += stride {
		r := newFaultRun(t, n, sticky, counts)
		if r.run(t) {
			failures++
		}
		if r.faults.Load() == 0 {
			t.Logf("%d of %d faults stopped the engine", failures, runs)
			return
		}
		runs++
	}
}

var readStride = flag.Int64("read-stride", testenv.Soak[int64](17, 5), "let every n-th read fail in turn; there are many more of them than of writes")

// TestFaultAtEachWrite lets each operation fail in turn that changes the disk, once and for good.
//
//suite:norace
func TestFaultAtEachWrite(t *testing.T) {
	stride := testenv.Count(29, testenv.Soak[int64](3, 1))
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprintf("sticky=%v", sticky), func(t *testing.T) {
			faultRuns(t, stride, sticky, func(op errorfs.Op) bool { return op.OpKind() == errorfs.OpKindWrite })
		})
	}
}

// TestFaultAtReads lets reads fail in turn, once. Pebble hides some of these faults, at the price of rows.
//
//suite:norace
func TestFaultAtReads(t *testing.T) {
	testenv.Slow(t)
	faultRuns(t, *readStride, false, func(op errorfs.Op) bool { return op.OpKind() == errorfs.OpKindRead })
}
