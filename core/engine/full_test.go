package engine

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine/space/spacetest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestNoRoomAtEachWrite lets each change of the disk find no room in turn, once. Only what was asked for beside the state may fail.
//
//suite:norace
func TestNoRoomAtEachWrite(t *testing.T) {
	stride := testenv.Count(29, testenv.Soak[int64](3, 1))
	for n := int64(1); ; n += stride {
		r := newRunWith(t, syscall.ENOSPC, n, false, func(op errorfs.Op) bool {
			return op == errorfs.OpCreate || op == errorfs.OpFileWrite || op == errorfs.OpRename || op == errorfs.OpLink
		})
		if failed := r.run(t); failed {
			t.Fatalf("write %d found no room and stopped the engine", n)
		}
		if r.faults.Load() == 0 {
			t.Logf("%d writes found no room", n/stride)
			return
		}
	}
}

// TestFullDisk fills the disk up. Reads go on, writes wait in the end, and go on by themselves when there is room.
func TestFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	disk := spacetest.New(mem, 1<<30)
	fatal := make(chan error, 1)
	e := mustOpen(t, testDir, Options{FS: disk, MemTableBytes: minMemTableBytes, OnFatal: func(err error) { fatal <- err }})
	put(t, e, 1, row("h", "first"), value(1, "v"))
	disk.SetRoom(50_000)
	written, done := uint64(1), make(chan error, 1)
	go func() {
		big := strings.Repeat("x", 1000)
		var err error
		for i := uint64(2); err == nil && i <= 2000; i++ {
			b := e.NewBatch()
			b.Put(row("h", fmt.Sprint(i)), value(1, big+fmt.Sprint(i)))
			b.SetApplied(at(i))
			err = e.Commit(b)
			b.Close()
		}
		done <- err
	}()
	testenv.Await(t, "the disk to be full", e.Starved)
	if v, found, err := e.Get(row("h", "first")); string(v.Data) != "v" || !found || err != nil {
		t.Fatalf("a read on a full disk got %q %v %v", v.Data, found, err)
	}
	checkpointed := make(chan error, 1)
	go func() { checkpointed <- e.Checkpoint("data/checkpoint") }() // it waits for a flush, which waits for room
	disk.SetRoom(1 << 30)
	if err := <-checkpointed; err != nil && !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	must(t, <-done)
	must(t, e.Flush())
	if e.Starved() {
		t.Error("still without room")
	}
	select {
	case err := <-fatal:
		t.Fatal(err)
	default:
	}
	written = 2000
	must(t, e.Close())
	e = mustOpen(t, testDir, Options{FS: mem})
	if got := e.Applied().Index; got != written {
		t.Fatalf("position %d is left, %d was flushed", got, written)
	}
	for i := uint64(2); i <= written; i++ {
		if _, found, err := e.Get(row("h", fmt.Sprint(i))); !found || err != nil {
			t.Fatalf("row %d: %v %v", i, found, err)
		}
	}
}

// TestCloseOnAFullDisk ends all waiting.
func TestCloseOnAFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	disk := spacetest.New(mem, 1<<30)
	e, err := Open(testDir, Options{FS: disk, MemTableBytes: minMemTableBytes})
	must(t, err)
	put(t, e, 1, row("h", "first"), value(1, "v"))
	must(t, e.Flush())
	put(t, e, 2, row("h", "second"), value(1, "v"))
	disk.SetRoom(0)
	flushed := make(chan error, 1)
	go func() { flushed <- e.Flush() }()
	testenv.Await(t, "the disk to be full", e.Starved)
	if err := e.Close(); err != nil && !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if err := <-flushed; !errors.Is(err, ErrClosed) {
		t.Fatalf("the flush got %v", err)
	}
	e = mustOpen(t, testDir, Options{FS: mem})
	if got := e.Applied().Index; got != 1 {
		t.Fatalf("position %d is left", got)
	}
}

// forgetful claims to have written what found no room: the planted fault that TestFullDisk must find.
type forgetful struct{ *spacetest.FS }

func (f forgetful) Create(name string) (vfs.File, error) {
	file, err := f.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return forgetfulFile{file}, nil
}

type forgetfulFile struct{ vfs.File }

func (f forgetfulFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	if errors.Is(err, syscall.ENOSPC) {
		return len(p), nil
	}
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	return n, err
}

// TestFullDiskCheckFindsLostBytes: a table of which a part was dropped is found when it is read.
func TestFullDiskCheckFindsLostBytes(t *testing.T) {
	disk := spacetest.New(vfs.NewMem(), 1<<30)
	e, err := Open(testDir, Options{FS: forgetful{disk}, MemTableBytes: 1 << 20})
	must(t, err)
	b := e.NewBatch()
	defer b.Close()
	for i := range 500 {
		b.Put(row("h", fmt.Sprint(i)), value(1, randomText(i)))
	}
	b.SetApplied(at(1))
	must(t, e.Commit(b))
	disk.SetRoom(20_000)
	flushErr := e.Flush()
	_, _, getErr := e.Get(row("h", "499"))
	if flushErr == nil && getErr == nil {
		t.Error("a table that was not written whole passed for one that was")
	}
	_ = e.Close()
}

// randomText does not compress away.
func randomText(seed int) string {
	var b strings.Builder
	for x := uint64(seed)*2654435761 + 1; b.Len() < 200; x = x*6364136223846793005 + 1442695040888963407 {
		fmt.Fprintf(&b, "%x", x)
	}
	return b.String()
}
