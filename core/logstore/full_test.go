package logstore

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine/space/spacetest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestFullDisk: writes wait, what is there can be read, and when there is room everything is there.
func TestFullDisk(t *testing.T) {
	for _, room := range []int64{0, 1, 500, 40_000, 300_000} {
		mem := vfs.NewMem()
		disk := spacetest.New(mem, 1<<30)
		s := mustOpen(t, Options{FS: disk, MemTableBytes: 64 << 10, EntryCacheBytes: -1})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()
		l := s.Log(replica(1))
		written := make(chan error, 1000)
		append := func(i uint64) {
			s.Append(Write{Log: l, Entries: run(i, 1, 1, 2000), HardState: hard(1, 1, i), Sync: true, Done: func(err error) { written <- err }})
		}
		append(1)
		must(t, <-written)
		disk.SetRoom(room)
		for i := uint64(2); i <= 300; i++ {
			append(i)
		}
		testenv.Await(t, "the disk to be full", s.Starved)
		if e, err := l.Entries(1, 2, raft1TiB); err != nil || len(e) != 1 {
			t.Fatalf("a read on a full disk got %v, %v", e, err)
		}
		disk.SetRoom(1 << 30)
		for range 299 {
			must(t, <-written)
		}
		if s.Starved() || s.Err() != nil {
			t.Fatalf("starved %v, stopped by %v", s.Starved(), s.Err())
		}
		cancel()
		must(t, <-ended)
		mustClose(t, s)
		s = mustOpen(t, Options{FS: mem})
		if last, err := s.Log(replica(1)).LastIndex(); last != 300 || err != nil || s.Log(replica(1)).Check() != nil {
			t.Fatalf("with room for %d: the log ends at %d: %v, %v", room, last, err, s.Log(replica(1)).Check())
		}
		mustClose(t, s)
	}
}

// TestStopOnAFullDisk ends all waiting; what was waited for is not known to be done.
func TestStopOnAFullDisk(t *testing.T) {
	for _, byClose := range []bool{false, true} {
		mem := vfs.NewMem()
		disk := spacetest.New(mem, 1<<30)
		s := mustOpen(t, Options{FS: disk, MemTableBytes: 64 << 10})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()
		done := make(chan error, 2)
		write := func(i uint64) {
			s.Append(Write{Log: s.Log(replica(1)), Entries: run(i, 1, 1, 2000), Sync: true, Done: func(err error) { done <- err }})
		}
		write(1)
		must(t, <-done)
		disk.SetRoom(100)
		write(2)
		testenv.Await(t, "the disk to be full", s.Starved)
		if !byClose {
			cancel()
		}
		if err := s.Close(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("close got %v", err)
		}
		cancel()
		<-ended
		if err := <-done; !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the write got %v", err)
		}
		s = mustOpen(t, Options{FS: mem})
		if last, _ := s.Log(replica(1)).LastIndex(); last != 1 {
			t.Fatalf("the log ends at %d", last)
		}
		mustClose(t, s)
	}
}

// TestEachWriteFindsNoRoomOnce: none of them costs anything but time. Only a compaction that was asked for may
// say that there is none.
//
//suite:norace
func TestEachWriteFindsNoRoomOnce(t *testing.T) {
	testenv.Slow(t)
	for n := int64(1); ; n++ {
		var ops atomic.Int64
		var armed atomic.Bool
		mem := vfs.NewMem()
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op, _ string) error {
			if !armed.Load() || op != errorfs.OpCreate && op != errorfs.OpFileWrite && op != errorfs.OpRename {
				return nil
			}
			if ops.Add(1) == n {
				return syscall.ENOSPC
			}
			return nil
		}))
		s := mustOpen(t, Options{FS: fs, MemTableBytes: 64 << 10, DisableAutomaticCompactions: true})
		armed.Store(true)
		for i := range uint64(60) {
			must(t, write(s, Write{Log: s.Log(replica(1)), Entries: run(i+1, 1, 1, 2000), HardState: hard(1, 1, i+1), Sync: true}))
		}
		must(t, s.db.Flush())
		s.Truncate(s.Log(replica(1)), 30)
		if err := s.Reclaim(); err != nil && !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		armed.Store(false)
		if err := s.Close(); err != nil && !errors.Is(err, syscall.ENOSPC) { // it ends what still waits for room in the background, and says so
			t.Fatal(err)
		}
		s = mustOpen(t, Options{FS: mem})
		if last, err := s.Log(replica(1)).LastIndex(); last != 60 || err != nil || s.Log(replica(1)).Check() != nil {
			t.Fatalf("write %d found no room: the log ends at %d: %v, %v", n, last, err, s.Log(replica(1)).Check())
		}
		mustClose(t, s)
		if ops.Load() < n {
			t.Logf("%d writes found no room", n-1)
			return
		}
	}
}

// hangingFS has a sync of the write-ahead log wait while hold is set.
type hangingFS struct {
	vfs.FS
	hold *atomic.Pointer[chan struct{}]
}

type hangingFile struct {
	vfs.File
	hold *atomic.Pointer[chan struct{}]
}

func (h hangingFS) Create(name string) (vfs.File, error) {
	f, err := h.FS.Create(name)
	return hangingFile{f, h.hold}, err
}

func (h hangingFile) Sync() error {
	if ch := h.hold.Load(); ch != nil {
		<-*ch
	}
	return h.File.Sync()
}

func (h hangingFile) SyncData() error { return h.Sync() }

// TestCommittingShowsADiskThatHangs: nothing else would, before it answers.
func TestCommittingShowsADiskThatHangs(t *testing.T) {
	var hold atomic.Pointer[chan struct{}]
	var clock atomic.Int64
	var seen atomic.Int64
	s := mustOpen(t, Options{
		FS: hangingFS{vfs.NewMem(), &hold}, Monotonic: func() time.Duration { return time.Duration(clock.Load()) },
		OnBatch: func(b BatchInfo) { seen.Store(int64(b.Latency)) },
	})
	defer mustClose(t, s)
	must(t, write(s, Write{Log: s.Log(replica(0)), Entries: run(1, 1, 1, 10), Sync: true}))
	if got := s.Committing(); got != 0 {
		t.Fatalf("at rest a commit takes %v", got)
	}
	gate := make(chan struct{})
	hold.Store(&gate)
	done := make(chan error, 1)
	go func() { done <- write(s, Write{Log: s.Log(replica(0)), Entries: run(2, 1, 1, 10), Sync: true}) }()
	testenv.Await(t, "the commit to begin", func() bool { clock.Add(int64(time.Millisecond)); return s.Committing() > 0 })
	clock.Add(int64(5 * time.Second))
	if got := s.Committing(); got < 5*time.Second {
		t.Fatalf("a commit that hangs takes %v", got)
	}
	hold.Store(nil)
	close(gate)
	must(t, <-done)
	if got := s.Committing(); got != 0 || time.Duration(seen.Load()) < 5*time.Second {
		t.Fatalf("afterwards a commit takes %v, the batch took %v", got, time.Duration(seen.Load()))
	}
}
