// Package diskread keeps many reads in flight on a disk with the latency of a cloud volume.
//
// A goroutine in a system call keeps its processor until the runtime's monitor thread takes that away, which can
// take longer than the read. A process then has about GOMAXPROCS reads in flight, and its other goroutines wait.
// So while a disk is slow, a read that misses the page cache releases its processor first. On a fast disk that
// would cost more than it saves.
package diskread

import (
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// cachedRead is more than a read from the page cache takes, and less than one from any disk.
	cachedRead = 30 * time.Microsecond
	// slowRead is the wait that pays for two switches of threads, with a margin for a busy machine.
	slowRead = 400 * time.Microsecond
	// maxWaiting bounds the threads that wait for one slow disk.
	maxWaiting = 256

	slowWeight = 16
	slowScore  = 8 * slowWeight
	maxScore   = 4 * slowScore

	waitsCountFor = 2 * time.Second
)

// disk is shared by the files of a device, so that a hanging device holds up no other.
type disk struct {
	score   atomic.Int32 // 0 to about maxScore
	waiting chan struct{}
}

var (
	disks    sync.Map // of *disk, by device number
	epoch    = time.Now()
	lastWait atomic.Int64 // since epoch; 0 = long ago
)

func newDisk() *disk { return &disk{waiting: make(chan struct{}, maxWaiting)} }

func (d *disk) slow() bool { return d.score.Load() >= slowScore }

// note makes the disk count as slow while two thirds of the reads that reach it are. Cached reads count
// only if they have released their processor in vain.
func (d *disk) note(took time.Duration, released bool) {
	switch score := d.score.Load(); {
	case took >= slowRead && score < maxScore:
		d.score.Add(slowWeight)
	case took >= slowRead || score <= 0:
	case took >= cachedRead:
		d.score.Add(-2 * slowWeight)
	case released:
		d.score.Add(-1)
	}
}

// waiting reports whether reads of this process have lately waited for a slow disk, so that overlapping them pays.
func waiting() bool {
	last := lastWait.Load()
	if last != 0 && time.Since(epoch)-time.Duration(last) > waitsCountFor {
		return !lastWait.CompareAndSwap(last, 0)
	}
	return last != 0
}

type reader struct {
	plain io.ReaderAt
	raw   syscall.RawConn
	disk  *disk
}

// Of returns a reader with the same results as f. That is f itself unless f is an os.File on a supported system.
func Of(f io.ReaderAt) io.ReaderAt {
	conn, ok := f.(syscall.Conn)
	if !ok {
		return f
	}
	var device uint64
	raw, err := conn.SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) { device, ok = deviceOf(fd) }) != nil || !ok {
		return f
	}
	d, _ := disks.LoadOrStore(device, newDisk())
	return &reader{f, raw, d.(*disk)}
}

func (r *reader) ReadAt(p []byte, off int64) (int, error) {
	if len(p) > 0 && off >= 0 && r.disk.slow() && r.readSlow(p, off) {
		return len(p), nil
	}
	began := time.Since(epoch)
	n, err := r.plain.ReadAt(p, off)
	r.disk.note(time.Since(epoch)-began, false)
	return n, err
}

// readSlow reports whether it has filled p. Errors and short reads are left to the plain read.
func (r *reader) readSlow(p []byte, off int64) (filled bool) {
	err := r.raw.Control(func(fd uintptr) {
		began := time.Since(epoch)
		cached := readCached(fd, p, off) // a miss also starts the read
		if filled = cached == len(p); filled {
			return
		}
		tried := time.Since(epoch)
		queued := len(r.disk.waiting) == maxWaiting // the disk may finish meanwhile, and would seem fast
		r.disk.waiting <- struct{}{}
		n, took := readReleased(fd, p[cached:], off+int64(cached))
		<-r.disk.waiting
		took += tried - began
		if took >= slowRead {
			lastWait.Store(int64(tried + took))
		}
		filled = cached+n == len(p)
		if !queued {
			r.disk.note(took, true)
		}
	})
	return err == nil && filled
}
