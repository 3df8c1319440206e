package diskread

import (
	"io"
	"sync"
)

// aheadBytes come from the page cache well within cachedRead, so that reading them is not mistaken for a fast disk.
const aheadBytes = 32 << 10

// Ahead returns a reader of an immutable file that serves several small, consecutive reads from one read of f.
// A compaction otherwise makes a system call for each block, and on a slow disk may release its processor for each.
func Ahead(f io.ReaderAt, size int64) io.ReaderAt { return &ahead{file: f, size: size} }

type ahead struct {
	file io.ReaderAt
	size int64

	mu     sync.Mutex // guards what follows
	buffer []byte     // the file's bytes from offset on
	offset int64
	next   int64 // where the previous read has ended
}

func (a *ahead) ReadAt(p []byte, off int64) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	consecutive := off == a.next
	a.next = off + int64(len(p))
	if !a.has(off, a.next) && consecutive && len(p) <= aheadBytes/2 && a.next < a.size {
		if a.buffer == nil {
			a.buffer = make([]byte, aheadBytes)
		}
		n, err := a.file.ReadAt(a.buffer[:min(aheadBytes, a.size-off)], off)
		a.buffer, a.offset = a.buffer[:n], off
		if n < len(p) {
			return copy(p, a.buffer), err
		}
	}
	if a.has(off, a.next) {
		return copy(p, a.buffer[off-a.offset:]), nil
	}
	return a.file.ReadAt(p, off)
}

func (a *ahead) has(from, to int64) bool {
	return from >= a.offset && to <= a.offset+int64(len(a.buffer))
}
