package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"
)

// fakeClock is moved by the test.
type fakeClock struct{ now atomic.Int64 }

func (c *fakeClock) Now() time.Time          { return time.Unix(0, c.now.Load()) }
func (c *fakeClock) advance(d time.Duration) { c.now.Add(int64(d)) }

func TestStepFlushesTheOldestUntilBelowBudget(t *testing.T) {
	clock := &fakeClock{}
	shared := NewShared(SharedOptions{MemTableBudgetBytes: 25_000, Now: clock.Now})
	defer shared.Close()
	var engines []*Engine
	for i := range 4 {
		engines = append(engines, mustOpen(t, fmt.Sprint("data/", i), Options{Shared: shared}))
	}
	for _, i := range []int{2, 0, 3, 1} { // 2 holds its log back the longest
		put(t, engines[i], 1, row("h", ""), value(1, strings.Repeat("v", 10_000)))
		clock.advance(time.Second)
	}
	if before := shared.UnflushedBytes(); before < 40_000 {
		t.Fatalf("%d bytes are accounted for", before)
	}
	var flushed []int
	for shared.Step() {
		for i, e := range engines {
			if e.Metrics().UnflushedBytes == 0 && !slices.Contains(flushed, i) {
				flushed = append(flushed, i)
			}
		}
	}
	if !slices.Equal(flushed, []int{2, 0}) {
		t.Fatalf("flushed %v, want [2 0]", flushed)
	}
	if left := shared.UnflushedBytes(); left > 25_000 || left != shared.Metrics().UnflushedBytes {
		t.Fatalf("%d bytes are left", left)
	}
}

func TestStepFlushesWhatIsTooOld(t *testing.T) {
	clock := &fakeClock{}
	shared := NewShared(SharedOptions{MaxUnflushed: time.Minute, Now: clock.Now})
	defer shared.Close()
	a := mustOpen(t, "data/a", Options{Shared: shared})
	b := mustOpen(t, "data/b", Options{Shared: shared})
	put(t, a, 1, row("h", ""), value(1, "v"))
	clock.advance(time.Minute)
	put(t, b, 1, row("h", ""), value(1, "v"))
	if shared.Step() {
		t.Fatal("nothing is older than a minute")
	}
	clock.advance(1)
	if !shared.Step() || a.Metrics().UnflushedBytes != 0 || shared.Step() {
		t.Fatal("want a, and only a, flushed")
	}
	if d, err := a.DurableApplied(); err != nil || d != at(1) {
		t.Fatal(d, err)
	}
}

func TestStepSkipsFailedAndClosed(t *testing.T) {
	shared := NewShared(SharedOptions{MemTableBudgetBytes: 1})
	defer shared.Close()
	failing := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
		if op == errorfs.OpCreate && strings.HasSuffix(path, tableSuffix) {
			return errorfs.ErrInjected
		}
		return nil
	}))
	fatal := make(chan error, 1)
	bad := mustOpen(t, "data/bad", Options{FS: failing, Shared: shared, OnFatal: func(err error) { fatal <- err }})
	gone := mustOpen(t, "data/gone", Options{Shared: shared})
	good := mustOpen(t, "data/good", Options{Shared: shared})
	for _, e := range []*Engine{bad, gone, good} {
		put(t, e, 1, row("h", ""), value(1, "v"))
	}
	must(t, gone.Close())
	for shared.Step() {
	}
	if err := waitFatal(t, fatal); !errors.Is(err, errorfs.ErrInjected) {
		t.Fatal(err)
	}
	for shared.Step() {
	}
	if good.Metrics().UnflushedBytes != 0 {
		t.Fatal("a failed engine keeps the others from being flushed")
	}
	must(t, bad.Close())
	if left := shared.UnflushedBytes(); left != 0 {
		t.Fatalf("closed engines leave %d bytes behind", left)
	}
}

func TestRunKeepsBudgetAndAge(t *testing.T) {
	clock := &fakeClock{}
	shared := NewShared(SharedOptions{MemTableBudgetBytes: 1000, MaxUnflushed: time.Minute, Now: clock.Now})
	defer shared.Close()
	e := mustOpen(t, testDir, Options{Shared: shared})
	ctx, stop := context.WithCancel(context.Background())
	done := async(func() error { return shared.Run(ctx) })
	put(t, e, 1, row("h", ""), value(1, strings.Repeat("v", 2000)))
	waitFlushed(t, e)
	put(t, e, 2, row("h", ""), value(1, "v"))
	clock.advance(2 * time.Minute)
	waitFlushed(t, e)
	stop()
	must(t, <-done)
}

func waitFlushed(t *testing.T, e *Engine) {
	t.Helper()
	for began := time.Now(); e.Metrics().UnflushedBytes != 0; time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("not flushed")
		}
	}
}

// TestMemTablesDoNotEatTheCache: Pebble takes the whole arena of every memtable out of the shared cache; it must be given back.
//
//suite:norace
func TestMemTablesDoNotEatTheCache(t *testing.T) {
	const cacheBytes = 8 << 20
	shared := NewShared(SharedOptions{CacheBytes: cacheBytes})
	defer shared.Close()
	for i := range 40 { // 256 KiB each at the least
		mustOpen(t, fmt.Sprint("data/", i), Options{Shared: shared})
	}
	e := mustOpen(t, testDir, Options{Shared: shared, DisableAutomaticCompactions: true}) // a compaction evicts what it has read
	shared.Step()
	if m := shared.Metrics(); m.MemTableArenaBytes < 40*256<<10 || m.Engines != 41 {
		t.Fatalf("%+v", m)
	}
	const rows, rowBytes = 1000, 10_000
	for i := range rows {
		put(t, e, uint64(i+1), row("h", fmt.Sprintf("%06d", i)), value(1, random(rowBytes)))
	}
	must(t, e.Flush())
	shared.Step()
	for i := range rows {
		if _, found, err := e.Get(row("h", fmt.Sprintf("%06d", i))); err != nil || !found {
			t.Fatal(found, err)
		}
	}
	if got := shared.Metrics().BlockCacheBytes; got < cacheBytes/2 || got > cacheBytes*5/4 {
		t.Fatalf("the cache holds %d bytes of %d", got, cacheBytes)
	}
}

func TestSharedReservationsEndWithTheirEngines(t *testing.T) {
	shared := NewShared(SharedOptions{})
	defer shared.Close()
	e := mustOpen(t, testDir, Options{Shared: shared})
	put(t, e, 1, row("h", ""), value(1, "v"))
	must(t, e.Close())
	if m := shared.Metrics(); m != (SharedMetrics{}) {
		t.Fatalf("%+v", m)
	}
}

func TestBudgetGrowsWithTables(t *testing.T) {
	shared := sharedWith(t, SharedOptions{MemTableBudgetBytes: 512 << 20, GrowWithTables: true})
	e := mustOpen(t, testDir, Options{Shared: shared, MemTableBytes: 64 << 20})
	for i := range uint64(9) {
		if shared.Step() {
			t.Fatalf("flushed at %d MB", i)
		}
		put(t, e, i+1, row("h", fmt.Sprint(i)), value(1, strings.Repeat("v", 1_000_000)))
	}
	if !shared.Step() {
		t.Fatal("a small table keeps more than 8 MiB unflushed")
	}
	if shared.list(); uint64(shared.reserved.tableBytes) != e.Metrics().TableBytes {
		t.Fatalf("%d bytes of tables are counted, want %d", shared.reserved.tableBytes, e.Metrics().TableBytes)
	}
	for tableMiB, want := range map[int64]int64{320: 128, 1 << 20: 512} {
		shared.reserved.tableBytes = tableMiB << 20
		if shared.resize(); shared.budget.Load() != want<<20 {
			t.Errorf("%d MiB of tables: a budget of %d MiB, want %d", tableMiB, shared.budget.Load()>>20, want)
		}
	}
}
