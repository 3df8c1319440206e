package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// resting is what engines share, and counts how often compactions were to rest, each time for pause. Every look at the clock takes a second.
func resting(t *testing.T, pause time.Duration) (*Shared, *atomic.Int64) {
	rests, seconds := new(atomic.Int64), new(atomic.Int64)
	s := NewShared(SharedOptions{
		Rest: func(time.Duration) time.Duration {
			rests.Add(1)
			return pause
		},
		Now: func() time.Time { return time.Unix(seconds.Add(1), 0) },
	})
	t.Cleanup(func() { must(t, s.Close()) })
	return s, rests
}

const mergeRows = 20_000

// layers gives an engine the same rows so many times over, by flushes or by ingests, that they are merged.
func layers(t *testing.T, fs vfs.FS, e *Engine, ingest bool) {
	t.Helper()
	data, random := make([]byte, 100), rand.New(rand.NewPCG(1, 1))
	for layer := range flushesPerMerge + 1 { // the first one goes below level 0
		rows := map[string]mutation.Value{}
		b := e.NewBatch()
		for n := range mergeRows {
			for i := range data {
				data[i] = byte(random.Uint32())
			}
			key, v := row(fmt.Sprintf("h%05d", n), ""), value(1, string(data))
			if ingest {
				rows[string(key)] = v
			} else {
				b.Put(key, v)
			}
		}
		if ingest {
			writeTable(t, fs, "t.sst", rows)
			must(t, e.Ingest([]string{"t.sst"}))
		} else {
			b.SetApplied(Applied{Index: uint64(layer + 1), Term: 1})
			must(t, e.Commit(b))
			must(t, e.Flush())
		}
		b.Close()
	}
}

func awaitCompaction(t *testing.T, e *Engine) {
	t.Helper()
	for until := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if m := e.Metrics(); m.Compactions > 0 && m.CompactionsRunning == 0 {
			return
		}
		if time.Now().After(until) {
			t.Fatalf("no compaction has ended: %+v", e.Metrics())
		}
	}
}

// Compactions rest where they merge what was ingested, and nowhere else.
//
//suite:norace
func TestMergesOfIngestsRest(t *testing.T) {
	testenv.Slow(t)
	for _, ingest := range []bool{true, false} {
		fs := vfs.NewMem()
		shared, rests := resting(t, time.Microsecond)
		e := mustOpen(t, testDir, Options{FS: fs, Shared: shared})
		layers(t, fs, e, ingest)
		awaitCompaction(t, e)
		if n := rests.Load(); (n > 0) != ingest {
			t.Errorf("ingested: %v, compactions have rested %d times", ingest, n)
		}
	}
}

// No compaction goes on while a load is being taken in, in whichever engine. That ends when time passes, and when the clock is set back.
//
//suite:norace
func TestCompactionsMakeWayForIngests(t *testing.T) {
	testenv.Slow(t)
	t.Run("later", func(t *testing.T) { testMakeWay(t, ingestsApart) })
	t.Run("set back", func(t *testing.T) { testMakeWay(t, -time.Minute) })
}

func testMakeWay(t *testing.T, passes time.Duration) {
	var now atomic.Int64
	shared := NewShared(SharedOptions{Rest: func(time.Duration) time.Duration { return 0 }, Now: func() time.Time { return time.Unix(0, now.Load()) }})
	t.Cleanup(func() { must(t, shared.Close()) })
	now.Store(int64(time.Hour))
	fs := vfs.NewMem()
	other := mustOpen(t, testDir+"-other", Options{FS: fs, Shared: shared})
	writeTable(t, fs, "t.sst", map[string]mutation.Value{string(row("h", "")): value(1, "v")})
	must(t, other.Ingest([]string{"t.sst"}))

	e := mustOpen(t, testDir, Options{FS: fs, Shared: shared})
	layers(t, fs, e, false)
	for until := time.Now().Add(time.Minute); e.Metrics().Compactions+e.Metrics().CompactionsRunning == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(until) {
			t.Fatal("no compaction has begun")
		}
	}
	for shared.rested.Load() == 0 { // it would end by itself otherwise
		if m := e.Metrics(); m.Compactions > 0 {
			t.Fatalf("a compaction has ended: %+v", m)
		}
		time.Sleep(time.Millisecond)
	}
	now.Add(int64(passes))
	awaitCompaction(t, e)
}

// Who may not rest, because level 0 is deep, is not charged, and who rests stops when it becomes deep: commits wait for this merge.
func TestRestEndsWhereLevel0IsDeep(t *testing.T) {
	var charged time.Duration
	shared := NewShared(SharedOptions{Rest: func(worked time.Duration) time.Duration {
		charged += worked
		return time.Hour
	}})
	t.Cleanup(func() { must(t, shared.Close()) })
	m := merges{shared: shared, behind: new(atomic.Int32), closing: make(chan struct{}), failed: make(chan struct{})}
	rest := func() {
		m.output.Store(&mergeOutput{path: "x", since: time.Now().Add(-10 * mergePiece)})
		must(t, m.rest("x", 0))
	}
	m.behind.Store(maxL0Sublevels * 2 / 3)
	if rest(); charged != 0 {
		t.Errorf("%s were charged without a rest", charged)
	}
	m.behind.Store(0)
	go func() {
		for shared.rested.Load() == 0 {
			time.Sleep(time.Millisecond)
		}
		m.behind.Store(maxL0Sublevels)
	}()
	if rest(); charged < 10*mergePiece {
		t.Errorf("%s were charged", charged)
	}
}

// Close does not wait for a merge that rests, and nothing is lost.
func TestCloseBreaksAMergeOff(t *testing.T) {
	fs := vfs.NewMem()
	shared, rests := resting(t, time.Hour)
	e, err := Open(testDir, Options{FS: fs, Shared: shared})
	must(t, err)
	layers(t, fs, e, true)
	for until := time.Now().Add(time.Minute); rests.Load() == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(until) {
			t.Fatal("no compaction rests")
		}
	}
	must(t, e.Close())
	e = mustOpen(t, testDir, Options{FS: fs})
	for _, n := range []int{0, mergeRows / 2, mergeRows - 1} {
		if _, found, err := e.Get(row(fmt.Sprintf("h%05d", n), "")); err != nil || !found {
			t.Errorf("row %d: found %v, %v", n, found, err)
		}
	}
}

// The more tables lie on level 0, the shorter is the rest: commits would have to wait in the end.
func TestMergesHurryWhereLevel0Grows(t *testing.T) {
	behind := new(atomic.Int32)
	m := merges{behind: behind}
	for sublevels, want := range map[int32]float64{0: 1, maxL0Sublevels / 3: 1, maxL0Sublevels / 2: 0.5, maxL0Sublevels * 2 / 3: 0, maxL0Sublevels: 0} {
		behind.Store(sublevels)
		if got := m.patience(); got != want {
			t.Errorf("%d sublevels: %v, want %v", sublevels, got, want)
		}
	}
}

// One merge of a node goes on until it has ended, but for one that is much more urgent, those that commits would wait for, and those that hang.
func TestMergesTakeTurns(t *testing.T) {
	shared, _ := resting(t, 0)
	one, other, now := &merges{shared: shared, behind: new(atomic.Int32)}, &merges{shared: shared, behind: new(atomic.Int32)}, time.Now()
	turns := func(what string, first, second bool) {
		t.Helper()
		if a, b := shared.turns.take(one, now), shared.turns.take(other, now); a != first || b != second {
			t.Errorf("%s: %v and %v may go on, want %v and %v", what, a, b, first, second)
		}
	}
	turns("the first one has begun", true, false)
	other.behind.Store(overtakes - 1)
	turns("the second one is hardly more urgent", true, false)
	other.behind.Store(overtakes)
	turns("the second one is more urgent", true, true) // which took it over
	turns("it has overtaken", false, true)
	other.end(&pebble.CompactionInfo{Err: errors.New("broken off")})
	other.behind.Store(0)
	turns("the second one has ended", true, false)
	other.behind.Store(hurries)
	turns("commits would wait for the second one soon", true, true)
	turns("and it needs no turn for that", true, true)
	other.behind.Store(0)
	now = now.Add(idles + 1)
	if !shared.turns.take(other, now) {
		t.Error("a merge that hangs keeps others waiting")
	}
	shared.turns.most = 2
	turns("there is room for two", true, true)
}
