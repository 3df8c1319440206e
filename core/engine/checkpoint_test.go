package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestCheckpointUnderCommits takes checkpoints while batches, some of them larger than a memtable, are committed and the shared budget
// flushes at every chance. Each must hold exactly the state at its applied record.
func TestCheckpointUnderCommits(t *testing.T) {
	testenv.Slow(t)
	mem := vfs.NewMem()
	shared := NewShared(SharedOptions{MemTableBudgetBytes: 1})
	defer shared.Close()
	e := mustOpen(t, testDir, Options{FS: mem, Shared: shared, MemTableBytes: 256 << 10})
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = shared.Run(ctx) })
	history := &history{states: map[uint64]*model{0: newModel()}}
	wg.Go(func() { history.write(t, ctx, e) })
	for i := range testenv.Soak(10, 50) {
		dir := fmt.Sprintf("data/checkpoint-%d", i)
		must(t, e.Checkpoint(dir))
		c, err := Open(dir, Options{FS: mem, ReadOnly: true})
		must(t, err)
		history.at(c.Applied().Index).check(t, c)
		if applied, err := ReadApplied(mem, dir); err != nil || applied != c.Applied() {
			t.Errorf("ReadApplied %+v %v, want %+v", applied, err, c.Applied())
		}
		must(t, c.Close())
		names, err := mem.List(dir)
		must(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, logSuffix) || name == "LOCK" {
				t.Errorf("checkpoint holds %s", name)
			}
		}
	}
	stop()
	wg.Wait()
	if last := e.Applied().Index; last < 25 {
		t.Errorf("only %d commits went on beside 25 checkpoints", last)
	}
}

// history remembers the state at each index.
type history struct {
	mu     sync.Mutex
	states map[uint64]*model
}

func (h *history) at(index uint64) *model {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.states[index]
}

func (h *history) write(t *testing.T, ctx context.Context, e *Engine) {
	rnd := rand.New(rand.NewPCG(1, 0))
	m := newModel()
	for ctx.Err() == nil {
		b := e.NewBatch()
		m.mutate(rnd, b)
		if rnd.IntN(20) == 0 {
			key, v := row("large", ""), mutation.Value{Data: make([]byte, 300<<10)}
			b.Put(key, v)
			m.rows[string(key)] = v
		}
		h.mu.Lock()
		h.states[m.applied.Index] = m.clone()
		h.mu.Unlock()
		if err := e.Commit(b); err != nil {
			t.Error(err)
		}
		b.Close()
	}
}

func TestCheckpointOfNothingAndOfFlushed(t *testing.T) {
	mem := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: mem})
	must(t, e.Checkpoint("data/0"))
	put(t, e, 1, row("a", ""), value(1, "v"))
	must(t, e.Flush())
	must(t, e.Checkpoint("data/1"))
	for i, want := range []Applied{{}, at(1)} {
		if got, err := ReadApplied(mem, fmt.Sprint("data/", i)); err != nil || got != want {
			t.Errorf("checkpoint %d: %+v %v, want %+v", i, got, err, want)
		}
	}
}

func TestCheckpointNeedsANewDirectory(t *testing.T) {
	mem := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: mem})
	must(t, mem.MkdirAll("data/there", 0o755))
	writeFile(t, mem, "data/there/precious", []byte("x"))
	if err := e.Checkpoint("data/there"); !errors.Is(err, fs.ErrExist) {
		t.Fatal(err)
	}
	if _, err := mem.Stat("data/there/precious"); err != nil {
		t.Fatal("what was there is gone:", err)
	}
}

// TestCheckpointRefusesALogWithContent plants one: RocksDB would read wrong data without complaint if it were dropped.
func TestCheckpointRefusesALogWithContent(t *testing.T) {
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("data/c", 0o755))
	writeFile(t, mem, "data/c/000002.log", nil)
	must(t, removeEmptyLogs(mem, "data/c"))
	writeFile(t, mem, "data/c/000002.log", []byte("x"))
	if err := removeEmptyLogs(mem, "data/c"); !errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
}

// TestCheckpointVerifiesItsPosition plants a checkpoint of another moment.
func TestCheckpointVerifiesItsPosition(t *testing.T) {
	e := mustOpen(t, testDir, Options{})
	put(t, e, 1, row("a", ""), value(1, "v"))
	must(t, e.Checkpoint("data/c"))
	if err := e.verify("data/c", at(2)); !errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
}

func TestFailedCheckpointLeavesNothing(t *testing.T) {
	mem := vfs.NewMem()
	faulty := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
		if op == errorfs.OpFileSync && strings.HasPrefix(path, "data/c") {
			return errorfs.ErrInjected
		}
		return nil
	}))
	e := mustOpen(t, testDir, Options{FS: faulty})
	put(t, e, 1, row("a", ""), value(1, "v"))
	if err := e.Checkpoint("data/c"); !errors.Is(err, errorfs.ErrInjected) {
		t.Fatal(err)
	}
	if _, err := mem.Stat("data/c"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	put(t, e, 2, row("a", ""), value(2, "w")) // the disk of the engine is fine
}

// TestFlushWaitsForCheckpoint: what passes the gate must not be flushed before Pebble has looked at its tables.
func TestFlushWaitsForCheckpoint(t *testing.T) {
	var e *Engine
	var flushed <-chan error
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
		if op == errorfs.OpStat && path == "data/c" && flushed == nil { // Pebble is about to begin
			put(t, e, 2, row("b", ""), value(2, "late"))
			flushed = async(e.Flush)
			stillWaiting(t, flushed)
		}
		return nil
	}))
	e = mustOpen(t, testDir, Options{FS: fs})
	put(t, e, 1, row("a", ""), value(1, "v"))
	must(t, e.Checkpoint("data/c"))
	must(t, <-flushed)
	if got, err := ReadApplied(fs, "data/c"); err != nil || got != at(1) {
		t.Fatal(got, err)
	}
}

// TestBegunCheckpointLeavesTheDiskAlone: nothing is flushed before that is asked for, or its files are, or it is given up.
func TestBegunCheckpointLeavesTheDiskAlone(t *testing.T) {
	begun := make(chan error, 8)
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
		if op == errorfs.OpCreate && strings.HasSuffix(path, ".sst") {
			begun <- nil
		}
		return nil
	}))
	e := mustOpen(t, testDir, Options{FS: fs})
	for i, end := range []func(*Checkpointing) error{
		(*Checkpointing).Finish,
		func(c *Checkpointing) error { c.Abandon(); return nil },
		func(c *Checkpointing) error { c.Flush(); begun <- <-begun; return c.Finish() },
	} {
		put(t, e, uint64(i+1), row("a", ""), value(1, "v"))
		c, err := e.BeginCheckpoint(fmt.Sprintf("data/c%d", i))
		must(t, err)
		stillWaiting(t, begun)
		must(t, end(c))
		<-begun
	}
}

// TestCommitsPassTheGate: small commits go on while a checkpoint is made, large ones wait, Close frees those that wait.
func TestCommitsPassTheGate(t *testing.T) {
	e := mustOpen(t, testDir, Options{MemTableBytes: 1 << 20})
	_, r, err := e.closeGate()
	must(t, err)
	e.fence.tables.Unlock()
	must(t, e.finish(r))
	put(t, e, 1, row("a", ""), value(1, "small"))
	large := async(func() error { return commitHalfAMemTable(e, 2) })
	stillWaiting(t, large)
	e.openGate()
	must(t, <-large)

	_, _, err = e.closeGate()
	must(t, err)
	e.fence.tables.Unlock()
	large = async(func() error { return commitHalfAMemTable(e, 3) })
	stillWaiting(t, large)
	must(t, e.Close())
	if err := <-large; !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}

func commitHalfAMemTable(e *Engine, index uint64) error {
	b := e.NewBatch()
	defer b.Close()
	b.Put(row("b", ""), mutation.Value{Data: make([]byte, e.opts.MemTableBytes/2)})
	b.SetApplied(at(index))
	return e.Commit(b)
}
