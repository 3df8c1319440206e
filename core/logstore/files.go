package logstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/space"
	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
)

const (
	segmentSuffix = ".seg"
	// blankName is a segment file that is being filled with zeros.
	blankName = "blank.tmp"
)

// directFile writes past the page cache, and each write is durable when it returns.
type directFile interface {
	io.WriterAt
	io.Closer
}

// segmentFiles manages the files of the segments. Files numbered after the one being written are
// spares, filled with zeros or an old segment: overwriting allocated blocks changes no metadata,
// which halves the cost of a sync. Without a spare, a segment starts as an empty file.
type segmentFiles struct {
	fs   vfs.FS // not the freezer, which hides failures
	disk *freezer
	dir  string

	damaged atomic.Uint64 // the newest segment in which the scrub has found damage

	// These belong to the writer.
	openDirect func(path string) (directFile, error) // nil where direct I/O is refused
	onRefusal  func(error)
	direct     directFile // at most one of these two is open
	buffered   vfs.File

	mu      sync.Mutex // held while files are named, guards what follows
	current uint64     // the segment that the writer has opened last, or will open first
	made    uint64     // the files up to this number exist, and their names are durable
}

func (f *segmentFiles) path(segment uint64) string {
	return f.fs.PathJoin(f.dir, fmt.Sprintf("%08d%s", segment, segmentSuffix))
}

// list returns the numbers of all segment files, ascending.
func (f *segmentFiles) list() (numbers []uint64, err error) {
	names, err := f.fs.List(f.dir)
	for _, name := range names {
		digits, ok := strings.CutSuffix(name, segmentSuffix)
		if n, err := strconv.ParseUint(digits, 10, 64); ok && err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// do runs an operation that changes the disk, unless the store has stopped (logstore.I5).
func (f *segmentFiles) do(op func() error) error {
	if err := f.disk.err(); err != nil {
		return err
	}
	return op()
}

// await is like do, and waits while the disk is full. It is not for syncs, which cannot be retried.
func (f *segmentFiles) await(op func() error) error {
	return f.disk.space.Do(func() error { return f.do(op) })
}

func (f *segmentFiles) syncDir() error {
	return f.do(func() error { return dirsync.With(f.fs.OpenDir, f.dir) })
}

// write writes a frame durably.
func (f *segmentFiles) write(p []byte, at place) error {
	if at.segment != f.current || f.direct == nil && f.buffered == nil {
		if err := f.open(at.segment); err != nil {
			return err
		}
	}
	writeTo := func(w io.WriterAt) error {
		return f.await(func() error {
			_, err := w.WriteAt(p, int64(at.offset))
			return err
		})
	}
	if f.direct != nil {
		err := writeTo(f.direct)
		if !f.refused(err) {
			return err
		}
		if err := f.open(at.segment); err != nil {
			return err
		}
	}
	if err := writeTo(f.buffered); err != nil {
		return err
	}
	return f.do(f.buffered.SyncData)
}

// refused gives up direct I/O if err says that the file system does not support it.
func (f *segmentFiles) refused(err error) bool {
	if !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return false
	}
	f.openDirect = nil
	f.onRefusal(err)
	return true
}

// open makes a segment the one being written, and creates its file if there is no spare.
func (f *segmentFiles) open(segment uint64) error {
	if err := f.close(); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.await(func() (err error) {
		f.buffered, err = f.fs.OpenReadWrite(f.path(segment))
		return err
	})
	if err == nil && segment > f.made {
		f.made, err = segment, f.syncDir()
	}
	f.current = segment
	if err != nil || f.openDirect == nil {
		return err
	}
	direct, err := f.openDirect(f.path(segment))
	if f.refused(err) {
		return nil
	} else if err != nil {
		return err
	}
	err = f.close()
	f.direct = direct
	return err
}

// close closes the segment being written.
func (f *segmentFiles) close() (err error) {
	if f.direct != nil {
		err = f.direct.Close()
	}
	if f.buffered != nil {
		err = f.buffered.Close()
	}
	f.direct, f.buffered = nil, nil
	return err
}

// spares returns how many files are ready for later segments.
func (f *segmentFiles) spares() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.made - min(f.made, f.current)
}

// adopt makes a file the last spare.
func (f *segmentFiles) adopt(path string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.do(func() error { return f.fs.Rename(path, f.path(f.made+1)) }); space.IsFull(err) {
		return f.remove(path)
	} else if err != nil {
		return err
	}
	if err := f.syncDir(); err != nil {
		return err
	}
	f.made++
	return nil
}

func (f *segmentFiles) remove(path string) error {
	return f.do(func() error { return f.fs.Remove(path) })
}

// retire reuses a segment that a checkpoint covers. It removes the file if there is a spare already,
// if it may be damaged, or if its size is far from the usual one.
func (f *segmentFiles) retire(segment uint64, usualBytes int64) error {
	info, err := f.fs.Stat(f.path(segment))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if f.spares() > 0 || segment <= f.damaged.Load() || info.Size() < usualBytes/2 || info.Size() > 2*usualBytes {
		return f.remove(f.path(segment))
	}
	return f.adopt(f.path(segment))
}

// addBlank makes a new spare. On a full disk it does without.
func (f *segmentFiles) addBlank(bytes int64) error {
	path := f.fs.PathJoin(f.dir, blankName)
	var file vfs.File
	err := f.do(func() (err error) {
		file, err = f.fs.Create(path)
		return err
	})
	if err == nil {
		if err = errors.Join(f.fill(file, bytes), file.Close()); err == nil {
			return f.adopt(path)
		}
		_ = f.remove(path) // else the next blank replaces it
	}
	if space.IsFull(err) {
		return nil
	}
	return err
}

// fill writes zeros in synced pieces, so that no sync of the log waits for all of them.
func (f *segmentFiles) fill(file vfs.File, bytes int64) error {
	zeros := make([]byte, min(bytes, 1<<20))
	for ; bytes > 0; bytes -= int64(len(zeros)) {
		if err := f.do(func() error { _, err := file.Write(zeros); return err }); err != nil {
			return err
		}
		if err := f.do(file.SyncData); err != nil {
			return err
		}
	}
	return nil
}

// dropSpares removes all spares.
func (f *segmentFiles) dropSpares() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; f.made > f.current; f.made-- {
		if err := f.remove(f.path(f.made)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (f *segmentFiles) openToRead(segment uint64) (vfs.File, error) {
	return f.fs.Open(f.path(segment), vfs.SequentialReadsOption)
}

// readSegment reads a whole segment file into buffer, and returns it.
func readSegment(segment uint64, buffer []byte, open func(uint64) (vfs.File, error)) ([]byte, error) {
	file, err := open(segment)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	buffer = slices.Grow(buffer[:0], int(info.Size()))[:info.Size()]
	_, err = io.ReadFull(file, buffer)
	return buffer, err
}
