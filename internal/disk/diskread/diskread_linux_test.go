//go:build amd64 || arm64

package diskread

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

var must = testenv.Must

func TestSlowDiskGivesTheResultsOfAPlainRead(t *testing.T) {
	const size = 64 << 10
	content := make([]byte, size)
	rand.Read(content)
	f, err := os.Create(t.TempDir() + "/file")
	must(t, err)
	_, err = f.Write(content)
	must(t, errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)))
	r := Of(f).(*reader)
	compare := func(off int64, length int) {
		r.disk.score.Store(maxScore)
		got, want := make([]byte, length), make([]byte, length)
		if a, b := fmt.Sprint(r.ReadAt(got, off)), fmt.Sprint(f.ReadAt(want, off)); a != b || !bytes.Equal(got, want) {
			t.Errorf("%d bytes at %d: got %s, want %s", length, off, a, b)
		}
	}
	for _, cached := range []int{0, 8192, size} {
		for _, off := range []int64{-1, 0, 5000, size - 1, size, size + 1} {
			for _, length := range []int{0, 1, 20000} {
				must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
				_, err := f.ReadAt(make([]byte, cached), 0)
				must(t, err)
				compare(off, length)
			}
		}
	}
	must(t, f.Close())
	compare(0, 1)
}

func TestDiskIsSlowByItsUncachedReads(t *testing.T) {
	d := newDisk()
	for _, c := range []struct {
		name               string
		slow, fast, cached int
		released, want     bool
	}{
		{"a fast disk with outliers", 1, 1, 0, false, false},
		{"a slow disk that is seldom read", 1, 0, 1000, false, true},
		{"the same if the page cache cannot be asked", 1, 0, 1000, true, false},
		{"a slow disk with read-ahead", 3, 1, 0, true, true},
		{"a disk that has recovered", 0, 1, 0, true, false},
	} {
		for range 100 {
			for took, count := range map[time.Duration]int{slowRead: c.slow, cachedRead: c.fast, 0: c.cached} {
				for range count {
					d.note(took, c.released)
				}
			}
		}
		if d.slow() != c.want {
			t.Errorf("%s has the score %d", c.name, d.score.Load())
		}
	}
}

// A call that returns at once lets another goroutine run on the only processor. A plain call would do that
// only at the end of a time slice.
func TestReleasedReadGivesUpItsProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const calls = 100
	overtaken := 0
	for range calls {
		var ran atomic.Bool
		var other sync.WaitGroup
		other.Go(func() { ran.Store(true) })
		if callReleased(syscall.SYS_GETPID, 0, nil, 0, 0, new([2]syscall.Timespec)); ran.Load() {
			overtaken++
		}
		other.Wait()
	}
	if overtaken < calls/2 {
		t.Errorf("%d of %d calls released their processor", overtaken, calls)
	}
}

func TestReleasedReadsOutlastGarbageCollections(t *testing.T) {
	const readers = 32
	var pipe [2]int
	must(t, unix.Pipe2(pipe[:], unix.O_CLOEXEC))
	var started, done sync.WaitGroup
	started.Add(readers)
	for range readers {
		done.Go(func() {
			var got byte
			started.Done()
			if n := callReleased(syscall.SYS_READ, uintptr(pipe[0]), unsafe.Pointer(&got), 1, 0, new([2]syscall.Timespec)); n != 1 || got != 'x' {
				t.Errorf("read %d bytes: %q", n, got)
			}
		})
	}
	started.Wait()
	runtime.GC()
	runtime.Stack(make([]byte, 1<<20), true)
	_, err := unix.Write(pipe[1], bytes.Repeat([]byte("x"), readers))
	must(t, err)
	done.Wait()
	must(t, errors.Join(unix.Close(pipe[0]), unix.Close(pipe[1])))
}
