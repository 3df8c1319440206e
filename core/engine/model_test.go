package engine

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run the random tests with this one seed")
	seedsFlag = flag.Int("seeds", testenv.Soak(6, 20), "how many seeds the random tests run with")
)

// eachSeed runs a random test; a failure names its seed.
func eachSeed(t *testing.T, run func(t *testing.T, rnd *rand.Rand)) {
	first, last := uint64(1), uint64(*seedsFlag)
	if *seedFlag != 0 {
		first, last = *seedFlag, *seedFlag
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { run(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func randomOptions(rnd *rand.Rand, fs vfs.FS) Options {
	sizes := []uint64{minMemTableBytes, 256 << 10, DefaultMemTableBytes}
	return Options{FS: fs, MemTableBytes: sizes[rnd.IntN(len(sizes))], DisableAutomaticCompactions: rnd.IntN(2) == 0}
}

// TestRandomOps holds an engine under random options to a map, across reopening with a flush before it.
//
//suite:norace
func TestRandomOps(t *testing.T) {
	testenv.Slow(t)
	eachSeed(t, func(t *testing.T, rnd *rand.Rand) {
		r := &modelRun{fs: vfs.NewMem(), rnd: rnd, m: newModel()}
		r.open(t)
		defer func() { must(t, r.e.Close()) }()
		for range 400 {
			r.step(t)
		}
		r.m.check(t, r.e)
	})
}

type modelRun struct {
	fs          vfs.FS
	rnd         *rand.Rand
	m           *model
	e           *Engine
	checkpoints int
	tables      int
}

func (r *modelRun) open(t *testing.T) {
	e, err := Open(testDir, randomOptions(r.rnd, r.fs))
	must(t, err)
	r.e = e
}

func (r *modelRun) step(t *testing.T) {
	switch r.rnd.IntN(40) {
	case 0:
		must(t, r.e.Flush())
		if d, err := r.e.DurableApplied(); err != nil || d != r.m.applied {
			t.Fatalf("durable %+v %v after a flush, want %+v", d, err, r.m.applied)
		}
	case 1:
		must(t, r.e.Flush())
		must(t, r.e.Close())
		r.open(t)
	case 2:
		r.m.check(t, r.e)
	case 3:
		r.checkpoint(t)
	case 4:
		r.ingest(t)
	case 5:
		r.digest(t)
	default:
		r.m.commit(t, r.rnd, r.e)
	}
}

func (r *modelRun) checkpoint(t *testing.T) {
	r.checkpoints++
	dir := fmt.Sprintf("data/checkpoint-%d", r.checkpoints)
	must(t, r.e.Checkpoint(dir))
	c, err := Open(dir, Options{FS: r.fs, ReadOnly: true})
	must(t, err)
	defer c.Close()
	r.m.check(t, c)
}

func (r *modelRun) ingest(t *testing.T) {
	r.tables++
	path := fmt.Sprintf("data/table-%d.sst", r.tables)
	rows := map[string]mutation.Value{}
	for range 1 + r.rnd.IntN(5) {
		rows[string(randomKey(r.rnd))] = randomValue(r.rnd)
	}
	writeTable(t, r.fs, path, rows)
	for range 2 { // a replay changes nothing
		must(t, r.e.Ingest([]string{path}))
	}
	for key, v := range rows {
		r.m.rows[key] = v
	}
}

func (r *modelRun) digest(t *testing.T) {
	at := uint32(r.rnd.IntN(100))
	content := r.rnd.IntN(2) == 0
	h := digest.NewHasher(digest.Options{AtSeconds: at, Content: content})
	for key, v := range r.m.rows {
		must(t, h.Add([]byte(key), v))
	}
	got, err := r.e.Digest(context.Background(), DigestOptions{AtSeconds: at, Content: content})
	if err != nil || got != h.Digest() {
		t.Fatalf("digest %v %v, want %v", got, err, h.Digest())
	}
}
