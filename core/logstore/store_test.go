package logstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// TestCommitIndexRidesAlong: a new commit index makes no batch, and is in the next one, of whichever log.
func TestCommitIndexRidesAlong(t *testing.T) {
	mem := vfs.NewMem()
	s := mustOpen(t, Options{FS: mem})
	a, b := s.Log(replica(1)), s.Log(replica(2))
	must(t, write(s, Write{Log: a, Entries: run(1, 5, 1, 10), HardState: hard(1, 1, 0), Sync: true}))
	before := s.Stats()
	must(t, write(s, Write{Log: a, HardState: hard(1, 1, 3)}))
	must(t, write(s, Write{Log: a, HardState: hard(1, 1, 4)}))
	if now := s.Stats(); now.Batches != before.Batches || a.HardState().GetCommit() != 4 {
		t.Fatalf("%d batches, were %d; commit %d", now.Batches, before.Batches, a.HardState().GetCommit())
	}
	if got := commitOnDisk(t, mem); got != 0 {
		t.Fatalf("commit %d is on disk before any batch", got)
	}
	must(t, write(s, Write{Log: b, Entries: run(1, 1, 1, 10), Sync: true}))
	if got := commitOnDisk(t, mem); got != 4 {
		t.Fatalf("commit %d is on disk after a batch of another log", got)
	}
	must(t, write(s, Write{Log: a, HardState: hard(1, 1, 5)}))
	mustClose(t, s)
	if got := commitOnDisk(t, mem); got != 5 {
		t.Fatalf("commit %d is on disk after Close", got)
	}
}

// commitOnDisk is the commit index of replica 1 in what a process that dies now leaves.
func commitOnDisk(t *testing.T, mem *vfs.MemFS) uint64 {
	t.Helper()
	s := mustOpen(t, Options{FS: cloneFS(t, mem)})
	defer mustClose(t, s)
	return s.Log(replica(1)).HardState().GetCommit()
}

// TestTermAndVoteAreAlwaysSynced whatever the caller asks for.
func TestTermAndVoteAreAlwaysSynced(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem()})
	defer mustClose(t, s)
	l := s.Log(replica(1))
	for i, hs := range []*raftpb.HardState{hard(1, 0, 0), hard(1, 2, 0), hard(2, 0, 0)} {
		before := s.Sequence()
		must(t, write(s, Write{Log: l, HardState: hs}))
		if s.Sequence() != before+1 {
			t.Errorf("hard state %d made no synced batch", i)
		}
	}
}

// TestOneBatchForEverything that waits, and Done in the order of Append.
func TestOneBatchForEverything(t *testing.T) {
	var batches []BatchInfo
	clock := time.Duration(0)
	s := mustOpen(t, Options{
		FS: vfs.NewMem(), OnBatch: func(b BatchInfo) { batches = append(batches, b) },
		Monotonic: func() time.Duration { clock += time.Millisecond; return clock },
	})
	defer mustClose(t, s)
	var order []int
	for i := range 100 {
		s.Append(Write{Log: s.Log(replica(i)), Entries: run(1, 2, 1, 10), Sync: i == 50, Done: func(err error) {
			must(t, err)
			order = append(order, i)
		}})
	}
	if last, _ := s.Log(replica(3)).LastIndex(); last != 0 || len(order) != 0 {
		t.Fatal("a write shows before Step")
	}
	if !s.Step() || s.Step() {
		t.Fatal("want one step's work")
	}
	if len(batches) != 1 || !batches[0].Synced || batches[0].Writes != 100 || batches[0].Entries != 200 || batches[0].Latency != time.Millisecond {
		t.Fatalf("batches %+v", batches)
	}
	if len(order) != 100 || !slices.IsSorted(order) {
		t.Fatalf("order %v", order)
	}
}

// TestLargeQueueIsSplit so that no batch outgrows the memory that is kept for it.
func TestLargeQueueIsSplit(t *testing.T) {
	var batches []BatchInfo
	s := mustOpen(t, Options{FS: vfs.NewMem(), OnBatch: func(b BatchInfo) { batches = append(batches, b) }})
	defer mustClose(t, s)
	done := 0
	for i := range 50 {
		s.Append(Write{Log: s.Log(replica(i % 7)), Entries: run(uint64(i/7+1), 1, 1, 100_000), Sync: true, Done: func(err error) { must(t, err); done++ }})
	}
	s.Append(Write{Log: s.Log(replica(60)), Entries: run(1, 1, 1, 3<<20), Sync: true, Done: func(err error) { must(t, err); done++ }})
	for s.Step() {
	}
	if done != 51 || len(batches) < 7 {
		t.Fatalf("%d done in %d batches: %+v", done, len(batches), batches)
	}
	for i, b := range batches {
		if b.Bytes > maxBatchBytes && b.Writes > 1 {
			t.Errorf("batch %d: %+v", i, b)
		}
	}
}

func TestFullQueueIsBusy(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), QueueBytes: 10_000})
	defer mustClose(t, s)
	var errs []error
	put := func(first uint64) {
		s.Append(Write{Log: s.Log(replica(1)), Entries: run(first, 1, 1, 8000), Sync: true, Done: func(err error) { errs = append(errs, err) }})
	}
	put(1)
	put(2)
	if len(errs) != 1 || errs[0] != ErrBusy {
		t.Fatalf("got %v", errs)
	}
	s.Step()
	put(2)
	s.Step()
	if len(errs) != 3 || errs[1] != nil || errs[2] != nil || s.Stats().Busy != 1 {
		t.Fatalf("got %v", errs)
	}
	if err := write(s, Write{Log: s.Log(replica(1)), Entries: run(3, 1, 1, 80_000), Sync: true}); err != nil {
		t.Fatalf("one large write on an empty queue got %v", err)
	}
}

func TestRemovedLog(t *testing.T) {
	mem := vfs.NewMem()
	s := mustOpen(t, Options{FS: mem})
	id := replica(1)
	must(t, s.Remove(id)) // never heard of
	s.Log(id)
	must(t, s.Remove(id)) // has no records
	old := s.Log(id)
	must(t, write(s, Write{Log: old, Entries: run(1, 5, 1, 10), HardState: hard(1, 1, 3), Sync: true}))
	before := s.Sequence()
	must(t, s.Remove(id))
	if s.Sequence() != before+1 || len(s.Replicas()) != 0 {
		t.Fatalf("sequence %d, was %d; replicas %v", s.Sequence(), before, s.Replicas())
	}
	if err := write(s, Write{Log: old, Entries: run(6, 1, 1, 10), Sync: true}); !errors.Is(err, ErrRemoved) {
		t.Fatalf("a write through the old handle got %v", err)
	}
	l := s.Log(id)
	if last, _ := l.LastIndex(); last != 0 || l.HardState() != nil {
		t.Fatalf("the new log has last %d, hard state %v", last, l.HardState())
	}
	must(t, write(s, Write{Log: l, Entries: run(1, 1, 1, 10), Sync: true}))
	mustClose(t, s)
	s = mustOpen(t, Options{FS: mem})
	defer mustClose(t, s)
	if last, _ := s.Log(id).LastIndex(); last != 1 || s.Log(id).HardState() != nil || s.Log(id).Check() != nil {
		t.Fatalf("after reopening: last %d, hard state %v, %v", last, s.Log(id).HardState(), s.Log(id).Check())
	}
}

func TestClosedStore(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), EntryCacheBytes: -1})
	l := s.Log(replica(1))
	must(t, write(s, Write{Log: l, Entries: run(1, 5, 1, 10), Sync: true}))
	var queued, late error
	s.Append(Write{Log: l, Entries: run(6, 1, 1, 10), Sync: true, Done: func(err error) { queued = err }})
	mustClose(t, s)
	mustClose(t, s)
	s.Append(Write{Log: l, Entries: run(6, 1, 1, 10), Sync: true, Done: func(err error) { late = err }})
	s.Truncate(l, 3)
	_, read := l.Entries(1, 3, 100)
	if queued != ErrClosed || late != ErrClosed || read != ErrClosed || s.Step() {
		t.Fatalf("queued %v, late %v, read %v", queued, late, read)
	}
	if err := s.Remove(replica(1)); !errors.Is(err, ErrClosed) {
		t.Fatalf("remove got %v", err)
	}
	_ = s.Stats()
}

// TestRun appends from many goroutines while readers read and truncations go on.
func TestRun(t *testing.T) {
	opts := Options{FS: vfs.NewMem(), MemTableBytes: 256 << 10, EntryCacheBytes: 64 << 10}
	t.Run("format 1", func(t *testing.T) { runBusy(t, mustOpen(t, opts)) })
	t.Run("upgrade and format 2, on a real disk", func(t *testing.T) {
		opts.FS, opts.EntryCacheBytes = nil, -1
		s, err := Open(t.TempDir(), upgradedAfter(20, opts))
		must(t, err)
		runBusy(t, s)
		if s.retired.Load() == 0 {
			t.Error("no segment was retired")
		}
	})
}

func runBusy(t *testing.T, s *Store) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- s.Run(ctx) }()
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() { busyLog(t, s, i, 150) })
	}
	wg.Wait()
	cancel()
	must(t, <-stopped)
	mustClose(t, s)
}

// busyLog is one raft group: it writes, overwrites and truncates its log, and reads behind that.
func busyLog(t *testing.T, s *Store, i, rounds int) {
	rng := rand.New(rand.NewPCG(uint64(i), 6))
	l := s.Log(replica(i))
	done := make(chan error, 1)
	last, term := uint64(0), uint64(1)
	for range rounds {
		if rng.IntN(10) == 0 && last > 20 {
			last, term = last-rng.Uint64N(5), term+1
		}
		n := 1 + rng.IntN(10)
		s.Append(Write{Log: l, Entries: run(last+1, n, term, rng.IntN(500)), Sync: true, Done: func(err error) { done <- err }})
		if rng.IntN(5) == 0 && last > 20 {
			s.Truncate(l, last-20)
		}
		if err := <-done; err != nil {
			t.Error(err)
			return
		}
		last += uint64(n)
		readAll(t, l, term)
	}
}

func readAll(t *testing.T, l *Log, term uint64) {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	for lo := first; lo <= last; {
		ents, err := l.Entries(lo, last+1, 2000)
		if errors.Is(err, raft.ErrCompacted) {
			lo, _ = l.FirstIndex()
			continue
		}
		if err != nil || len(ents) == 0 || ents[0].GetIndex() != lo || ents[0].GetTerm() > term {
			t.Errorf("entries [%d,%d): %d of them, %v", lo, last+1, len(ents), err)
			return
		}
		lo += uint64(len(ents))
	}
}

// TestRunEnds: nothing that was queued stays without an answer.
func TestRunEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, Options{FS: vfs.NewMem()})
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- s.Run(ctx) }()
		synctest.Wait()
		var got error = errDisk
		cancel()
		s.Append(Write{Log: s.Log(replica(1)), Entries: run(1, 1, 1, 1), Sync: true, Done: func(err error) { got = err }})
		must(t, <-result)
		if for_ := s.Step(); !for_ {
			must(t, got)
		}
		mustClose(t, s)
	})
}

// TestRunReturnsWhatStoppedTheStore, also when that happens while nothing is queued.
func TestRunReturnsWhatStoppedTheStore(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem()})
	result := make(chan error, 1)
	go func() { result <- s.Run(context.Background()) }()
	s.disk.freeze(errDisk)
	if err := <-result; !errors.Is(err, errDisk) {
		t.Fatalf("got %v", err)
	}
	var got error
	s.Append(Write{Log: s.Log(replica(1)), Done: func(err error) { got = err }})
	if !errors.Is(got, errDisk) {
		t.Fatalf("got %v", got)
	}
	if err := s.Close(); !errors.Is(err, errDisk) {
		t.Fatalf("close got %v", err)
	}
}

// TestFlushThatFails keeps failing: the store stops, and closes. A table is the one kind of file that Pebble starts over.
func TestFlushThatFails(t *testing.T) {
	broken := make(chan struct{})
	mem := vfs.NewMem()
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, name string) error {
		if len(name) > 4 && name[len(name)-4:] == ".sst" && op == errorfs.OpFileWrite {
			return errDisk
		}
		return nil
	}))
	s := mustOpen(t, Options{FS: fs, MemTableBytes: 64 << 10, OnFatal: func(error) { close(broken) }})
	var last error
	for i := 0; last == nil; i++ {
		last = write(s, Write{Log: s.Log(replica(1)), Entries: run(uint64(i+1), 1, 1, 1000), Sync: true})
	}
	<-broken
	if !errors.Is(last, errDisk) {
		t.Fatalf("got %v", last)
	}
	if err := s.Close(); !errors.Is(err, errDisk) {
		t.Fatalf("close got %v", err)
	}
	s = mustOpen(t, Options{FS: mem})
	must(t, s.Log(replica(1)).Check())
	mustClose(t, s)
}

// TestReadOfDamagedEntry marks the log broken at once, and no other.
func TestReadOfDamagedEntry(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), EntryCacheBytes: -1})
	defer mustClose(t, s)
	for i := range 2 {
		must(t, write(s, Write{Log: s.Log(replica(i)), Entries: run(1, 10, 1, 20), Sync: true}))
	}
	must(t, s.db.Set(entryKey(replica(1), 5), []byte("garbage"), pebble.NoSync))
	l := s.Log(replica(1))
	if _, err := l.Entries(1, 5, raft1TiB); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Entries(1, 11, raft1TiB); !errors.Is(err, ErrCorrupt) || !errors.Is(l.Check(), ErrCorrupt) {
		t.Fatalf("got %v, check %v", err, l.Check())
	}
	if err := write(s, Write{Log: l, Entries: run(11, 1, 1, 1)}); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("a write got %v", err)
	}
	must(t, s.Log(replica(0)).Check())
}

// TestReadDuringTruncation: the entries may be gone from Pebble before the state says so, and that is no damage.
func TestReadDuringTruncation(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), EntryCacheBytes: -1})
	defer mustClose(t, s)
	l := s.Log(replica(1))
	must(t, write(s, Write{Log: l, Entries: run(1, 20, 1, 20), HardState: hard(1, 1, 20), Sync: true}))
	ops := []op{{Write: Write{Log: l}, kind: opTruncate, index: 10}}
	s.stepMu.Lock()
	p := s.plan(ops)
	must(t, s.writeBatch(ops, p))
	if _, err := l.Entries(5, 15, raft1TiB); err != raft.ErrCompacted {
		t.Errorf("a read of what is being truncated got %v", err)
	}
	if ents, err := l.Entries(11, 15, raft1TiB); err != nil || len(ents) != 4 {
		t.Errorf("a read of what stays got %v", err)
	}
	s.publish(ops)
	s.stepMu.Unlock()
	must(t, l.Check())
	if _, err := l.Entries(5, 15, raft1TiB); err != raft.ErrCompacted {
		t.Errorf("a read of what was truncated got %v", err)
	}
}

// TestTruncationStopsAtTheCommitIndex: what is not committed may still be overwritten.
func TestTruncationStopsAtTheCommitIndex(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem()})
	defer mustClose(t, s)
	l := s.Log(replica(1))
	must(t, write(s, Write{Log: l, Entries: run(1, 20, 3, 20), HardState: hard(3, 1, 12), Sync: true}))
	s.Truncate(l, 1000)
	s.Step()
	if index, term := l.Truncated(); index != 12 || term != 3 {
		t.Fatalf("truncated to %d, term %d", index, term)
	}
}

// TestSameCallsSameWriteAheadLog: nothing in it depends on time, chance or scheduling.
func TestSameCallsSameWriteAheadLog(t *testing.T) {
	var images [2][]byte
	for i := range images {
		mem := vfs.NewMem()
		s := mustOpen(t, Options{FS: mem, DisableAutomaticCompactions: true})
		play(t, newScript(3, 4), s, 15) // small enough for one memtable: when Pebble flushes is its own affair
		mustClose(t, s)
		for _, name := range walFiles(t, mem) {
			images[i] = append(images[i], readFile(t, mem, name)...)
		}
	}
	if len(images[0]) < 1000 || string(images[0]) != string(images[1]) {
		t.Fatalf("two runs of one script left logs of %d and %d bytes that differ", len(images[0]), len(images[1]))
	}
}

func ExampleStore() {
	s, err := Open("logs", Options{FS: vfs.NewMem()})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	l := s.Log(replica(1))
	s.Append(Write{
		Log:       l,
		HardState: hard(1, 1, 0),
		Entries:   []*raftpb.Entry{entry(1, 1, "a"), entry(2, 1, "b")},
		Sync:      true,
		Done:      func(err error) { fmt.Println("on disk:", err == nil) },
	})
	s.Step()
	last, _ := l.LastIndex()
	fmt.Println("last index:", last)
	// Output:
	// on disk: true
	// last index: 2
}

// TestReclaim gives back the space of what was truncated, and writes no more than what stays.
func TestReclaim(t *testing.T) {
	s := mustOpen(t, Options{FS: vfs.NewMem(), MemTableBytes: 256 << 10, DisableAutomaticCompactions: true})
	for i := range uint64(1000) {
		id := replica(int(i % 2))
		must(t, write(s, Write{Log: s.Log(id), Entries: run(i/2*10+1, 10, 1, 1000), HardState: hard(1, 1, i/2*10+10), Sync: true}))
	}
	must(t, s.db.Flush())
	full := s.Stats()
	s.Truncate(s.Log(replica(1)), 4_999)
	must(t, s.Remove(replica(0)))
	must(t, s.Reclaim())
	now := s.Stats()
	tables := func() (n int64) {
		for _, level := range s.db.Metrics().Levels {
			n += level.Size
		}
		return n
	}
	if full.FlushBytes < 9<<20 || tables() > 10_000 {
		t.Errorf("%d bytes are in tables, of %d that were flushed", tables(), full.FlushBytes)
	}
	if n := now.CompactionBytes - full.CompactionBytes; n > 10_000 {
		t.Errorf("%d bytes were written to get the space back", n)
	}
	mustClose(t, s)
	if err := s.Reclaim(); err != ErrClosed {
		t.Errorf("after Close: %v", err)
	}
}
