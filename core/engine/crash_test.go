package engine

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// crashRun drives an engine on a file system that loses, at a crash, all that was not synced.
type crashRun struct {
	fs      *vfs.MemFS
	rnd     *rand.Rand
	opts    Options
	e       *Engine
	m       *model
	history map[uint64]*model // state at each index ever reached and not taken back by a crash
	claimed Applied           // newest durable position that was claimed before the crash
	crashed atomic.Bool
	untold  map[uint64]map[string]mutation.Value // rows of ingests that began at an index, by key
	names   int
}

// goOn checks the state at an index and takes it for the one from which the history goes on.
func (r *crashRun) goOn(t *testing.T, index uint64) {
	t.Helper()
	r.m = r.stateAt(t, index)
	r.m.check(t, r.e)
}

// newCrashRun crashes at the n-th sync from now: that sync and all later ones reach nothing. n < 0 is never.
func newCrashRun(fs *vfs.MemFS, rnd *rand.Rand, n int64) *crashRun {
	r := &crashRun{fs: fs, rnd: rnd, m: newModel(), history: map[uint64]*model{0: newModel()}, untold: map[uint64]map[string]mutation.Value{}}
	var syncs atomic.Int64
	r.opts = randomOptions(rnd, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op, _ string) error {
		if op == errorfs.OpFileSync && syncs.Add(1) == n {
			r.crash()
		}
		return nil
	})))
	r.opts.MemTableBytes = minMemTableBytes // Pebble flushes by itself as well
	return r
}

func (r *crashRun) crash() {
	r.crashed.Store(true)
	r.fs.SetIgnoreSyncs(true)
}

func (r *crashRun) open(t *testing.T) {
	e, err := Open(testDir, r.opts)
	must(t, err)
	r.e = e
}

// recover is the machine coming back: it checks what is left against what was claimed, and goes on from there.
func (r *crashRun) recover(t *testing.T) {
	t.Helper()
	must(t, r.e.Close())
	r.fs.ResetToSyncedState()
	r.fs.SetIgnoreSyncs(false)
	r.opts.FS = r.fs
	r.open(t)
	applied := r.e.Applied()
	if r.claimed.after(applied) {
		t.Fatalf("position %+v was claimed durable, the crash left %+v", r.claimed, applied)
	}
	if d, err := r.e.DurableApplied(); err != nil || d != applied {
		t.Fatalf("durable %+v %v after a restart, applied %+v", d, err, applied)
	}
	r.goOn(t, applied.Index)
}

// claim notes what the engine says is durable, unless the crash has come: then it was lied to by the disk.
func (r *crashRun) claim(t *testing.T) {
	d, err := r.e.DurableApplied()
	must(t, err)
	if r.crashed.Load() {
		return
	}
	if r.claimed.after(d) {
		t.Fatalf("durable position ran backwards from %+v to %+v", r.claimed, d)
	}
	r.claimed = d
}

func (r *crashRun) step(t *testing.T) {
	switch r.rnd.IntN(20) {
	case 0:
		must(t, r.e.Flush())
	case 1:
		r.names++
		dir := fmt.Sprintf("data/checkpoint-%d", r.names)
		must(t, r.e.Checkpoint(dir))
		must(t, r.fs.RemoveAll(dir))
	case 2:
		must(t, r.e.Close())
		r.open(t)
		r.replay(t)
	case 3:
		r.ingest(t)
	default:
		r.m.commit(t, r.rnd, r.e)
		r.history[r.m.applied.Index] = r.m.clone()
	}
	r.claim(t)
}

// replay stands for the raft log: an engine that was closed has lost what was not flushed.
func (r *crashRun) replay(t *testing.T) {
	t.Helper()
	left := r.e.Applied()
	if r.claimed.after(left) {
		t.Fatalf("position %+v was claimed durable, closing left %+v", r.claimed, left)
	}
	r.goOn(t, left.Index)
}

// ingest follows the protocol of its callers: the next batch tells that the rows are there. They may outlive a crash that the telling
// does not; a replay of the log then ingests them again.
func (r *crashRun) ingest(t *testing.T) {
	must(t, r.e.Flush())
	r.names++
	path := fmt.Sprintf("data/table-%d.sst", r.names)
	key, v := row("ingested", fmt.Sprint(r.names)), randomValue(r.rnd)
	writeTable(t, r.fs, path, map[string]mutation.Value{string(key): v})
	r.m.rows[string(key)] = v
	index := r.m.applied.Index
	if r.untold[index] == nil {
		r.untold[index] = map[string]mutation.Value{}
	}
	r.untold[index][string(key)] = v
	must(t, r.e.Ingest([]string{path}))
	r.m.commit(t, r.rnd, r.e)
	r.history[r.m.applied.Index] = r.m.clone()
}

// stateAt is what the engine must hold at an index: an ingest that was not told of is there, or it is not.
func (r *crashRun) stateAt(t *testing.T, index uint64) *model {
	t.Helper()
	state, ok := r.history[index]
	if !ok {
		t.Fatalf("no batch ever ended at index %d", index)
	}
	state = state.clone()
	for key, v := range r.untold[index] {
		_, found, err := r.e.Get([]byte(key))
		must(t, err)
		if found {
			state.rows[key] = v
		}
	}
	return state
}

// TestCrashAtEachSync crashes one fixed history at its first sync, its second, and so on to its last.
//
//suite:norace
func TestCrashAtEachSync(t *testing.T) {
	testenv.Slow(t)
	for n := int64(1); ; n++ {
		r := newCrashRun(vfs.NewStrictMem(), rand.New(rand.NewPCG(7, 0)), n)
		r.open(t)
		for i := 0; i < 120 && !r.crashed.Load(); i++ {
			r.step(t)
		}
		over := !r.crashed.Load()
		r.recover(t)
		for range 20 {
			r.step(t)
		}
		must(t, r.e.Close())
		if over {
			t.Logf("crashed at each of %d syncs", n-1)
			return
		}
	}
}

// TestCrashAtRandom crashes between operations and during what Pebble does in the background, again and again.
//
//suite:norace
func TestCrashAtRandom(t *testing.T) {
	testenv.Slow(t)
	eachSeed(t, func(t *testing.T, rnd *rand.Rand) {
		r := newCrashRun(vfs.NewStrictMem(), rnd, -1)
		r.open(t)
		for range 10 {
			for range rnd.IntN(60) {
				r.step(t)
			}
			r.crash()
			for range rnd.IntN(3) {
				r.step(t) // a disk that has stopped syncing is not noticed at once
			}
			r.recover(t)
			r.crashed.Store(false)
		}
		must(t, r.e.Close())
	})
}

// lyingFS answers a sync of a table without doing it.
type lyingFS struct{ vfs.FS }

type lyingFile struct{ vfs.File }

func (l lyingFS) Create(name string) (vfs.File, error) {
	f, err := l.FS.Create(name)
	if err == nil && strings.HasSuffix(name, ".sst") {
		f = lyingFile{f}
	}
	return f, err
}

func (lyingFile) Sync() error                { return nil }
func (lyingFile) SyncData() error            { return nil }
func (lyingFile) SyncTo(int64) (bool, error) { return false, nil }

// TestCrashTestSeesAMissingSync plants the fault that the crash tests are there for.
func TestCrashTestSeesAMissingSync(t *testing.T) {
	fs := vfs.NewStrictMem()
	e, err := Open(testDir, Options{FS: lyingFS{fs}})
	must(t, err)
	put(t, e, 1, row("a", ""), value(1, "v"))
	must(t, e.Flush())
	claimed, err := e.DurableApplied()
	must(t, err)
	fs.SetIgnoreSyncs(true)
	must(t, e.Close())
	fs.ResetToSyncedState()
	fs.SetIgnoreSyncs(false)
	e, err = Open(testDir, Options{FS: fs})
	if err == nil {
		defer e.Close()
		if e.Applied() == claimed {
			t.Fatal("a table that was never synced has survived: the crash is none")
		}
	}
}
