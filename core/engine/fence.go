package engine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/space"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// FS is an engine's file system. The alias saves callers from importing Pebble.
type FS = vfs.FS

// retryPause slows Pebble's retries of a failed flush or compaction, which are immediate and
// endless.
const retryPause = 100 * time.Millisecond

// fence is the file system through which Pebble accesses one engine's directory. Once the engine
// has failed, it rejects every change there: a version edit that may or may not be on disk must not
// be followed by another, nor by the removal of the tables that it names (engine.E5). Reads, and
// paths outside the directory, are unaffected.
//
// The fence also hides errors that Pebble cannot survive. If writing a version edit or CURRENT, or
// syncing a directory, fails, Pebble exits or later panics. The fence instead fails the engine and
// reports success to Pebble, whose memory stays consistent but is no longer exposed to callers. A
// failed sync of a directory elsewhere fails only the checkpoint in progress.
//
// A full disk is not a failure: metadata writes wait for space, and Pebble restarts an SSTable that
// did not fit (see package space).
type fence struct {
	vfs.FS
	dir     string // with a trailing separator
	failure *failure
	fail    func(error)
	closing chan struct{} // closed just before Pebble is; ends the retry pauses
	space   space.Waiter  // retries writes to the directory while the disk is full
	merges  merges

	compaction compaction

	// tables is write-locked to keep Pebble from starting a table, in two cases. While a large batch
	// commits, Pebble may flush it before it is visible and drop older versions of its keys, so a
	// reader would find neither version. And a checkpoint delays its flush, to leave the disk to
	// other work until its files are needed.
	tables sync.RWMutex

	outsideMu  sync.Mutex // guards outsideErr
	outsideErr error      // failed syncs of other directories since the last takeOutside
}

func newFence(base vfs.FS, dir string, f *failure, fail func(error)) *fence {
	return &fence{FS: base, dir: asPrefix(base.PathJoin(dir)), failure: f, fail: fail, closing: make(chan struct{})}
}

// takeOutside returns and clears the sync errors that were hidden from Pebble's checkpoint.
func (f *fence) takeOutside() error {
	f.outsideMu.Lock()
	defer f.outsideMu.Unlock()
	err := f.outsideErr
	f.outsideErr = nil
	return err
}

// directoryNotSynced fails the engine or, for another directory, saves the error for takeOutside.
func (f *fence) directoryNotSynced(path string, err error) {
	err = fmt.Errorf("sync directory %s: %w", path, err)
	if f.inside(path) {
		f.fail(err)
		return
	}
	f.outsideMu.Lock()
	defer f.outsideMu.Unlock()
	f.outsideErr = errors.Join(f.outsideErr, err)
}

// asPrefix returns dir with a trailing separator.
func asPrefix(dir string) string { return strings.TrimSuffix(dir, "/") + "/" }

// fencedError rejects a change. It matches fs.ErrPermission, for which Pebble tries no fallback.
type fencedError struct {
	op, path string
	cause    error
}

func (e *fencedError) Error() string {
	return fmt.Sprintf("%s %s refused after an earlier failure: %v", e.op, e.path, e.cause)
}
func (e *fencedError) Unwrap() error        { return e.cause }
func (e *fencedError) Is(target error) bool { return target == fs.ErrPermission }

// check rejects a change inside the directory once the engine has failed.
func (f *fence) check(op, path string) error {
	if !f.failure.tripped() || !f.inside(path) {
		return nil
	}
	return &fencedError{op: op, path: path, cause: f.failure.err()}
}

// checkSlowly is check with a pause on rejection, for the operations that Pebble retries.
func (f *fence) checkSlowly(op, path string) error {
	err := f.check(op, path)
	if err != nil {
		f.pause()
	}
	return err
}

// pause sleeps for retryPause if the engine has failed, unless Pebble is being closed.
func (f *fence) pause() {
	if !f.failure.tripped() {
		return
	}
	timer := time.NewTimer(retryPause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-f.closing:
	}
}

// inside reports whether path is in the engine's directory.
func (f *fence) inside(path string) bool { return strings.HasPrefix(path, f.dir) }

// isMetadata reports whether path is a manifest, or a temporary file for CURRENT or OPTIONS.
func (f *fence) isMetadata(path string) bool {
	name := f.FS.PathBase(path)
	return f.inside(path) && (strings.HasPrefix(name, "MANIFEST-") || strings.HasPrefix(name, "temporary."))
}

// pretend runs a metadata change unless the engine has failed. An error fails the engine, and is
// hidden from Pebble.
func (f *fence) pretend(op, path string, change func() error) {
	if f.failure.tripped() {
		return
	}
	if err := change(); err != nil {
		f.fail(fmt.Errorf("%s %s: %w", op, path, err))
	}
}

// awaitTables waits until a table may be started.
func (f *fence) awaitTables() {
	f.tables.RLock()
	defer f.tables.RUnlock()
}

func (f *fence) Create(name string) (vfs.File, error) {
	if f.isMetadata(name) {
		return f.createMetadata(name), nil
	}
	f.awaitTables()
	if err := f.checkSlowly("create", name); err != nil {
		return nil, err
	}
	if !f.inside(name) {
		file, err := f.FS.Create(name)
		return f.wrap(name, file), err
	}
	f.space.Pause()
	file, err := f.FS.Create(name)
	f.space.Lacks(err)
	if err == nil && damage.IsTable(name) {
		return &bufferedFile{File: f.wrap(name, file)}, nil
	}
	return f.wrap(name, file), err
}

func (f *fence) createMetadata(name string) vfs.File {
	file := vfs.NewMemFile(nil)
	f.pretend("create", name, func() error {
		return f.space.Do(func() error {
			created, err := f.FS.Create(name)
			if err == nil {
				file = created
			}
			return err
		})
	})
	return &metadataFile{File: file, fence: f, name: name}
}

func (f *fence) OpenReadWrite(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := f.check("open for writing", name); err != nil {
		return nil, err
	}
	file, err := f.FS.OpenReadWrite(name, opts...)
	return f.wrap(name, file), err
}

func (f *fence) OpenDir(name string) (vfs.File, error) {
	file, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &fencedDir{File: file, fence: f, path: asPrefix(name)}, nil
}

func (f *fence) ReuseForWrite(oldname, newname string) (vfs.File, error) {
	if err := f.check("reuse", oldname); err != nil {
		return nil, err
	}
	file, err := f.FS.ReuseForWrite(oldname, newname)
	return f.wrap(newname, file), err
}

func (f *fence) Link(oldname, newname string) error {
	if err := f.check("link", newname); err != nil {
		return err
	}
	return f.FS.Link(oldname, newname)
}

func (f *fence) Remove(name string) error {
	if err := f.check("remove", name); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

func (f *fence) RemoveAll(name string) error {
	if err := f.check("remove", name); err != nil {
		return err
	}
	return f.FS.RemoveAll(name)
}

func (f *fence) Rename(oldname, newname string) error {
	if f.isMetadata(oldname) {
		f.pretend("rename", oldname, func() error {
			return f.space.Do(func() error { return f.FS.Rename(oldname, newname) })
		})
		return nil
	}
	if err := f.check("rename", oldname); err != nil {
		return err
	}
	return f.FS.Rename(oldname, newname)
}

func (f *fence) MkdirAll(dir string, perm os.FileMode) error {
	if err := f.check("make directory", dir); err != nil {
		return err
	}
	return f.FS.MkdirAll(dir, perm)
}

// GetDiskUsage turns errors into ErrUnsupported. Pebble uses it only to pace deletions, but would
// report another error as a background failure.
func (f *fence) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := f.FS.GetDiskUsage(path)
	if err != nil {
		return usage, vfs.ErrUnsupported
	}
	return usage, nil
}

// Unwrap lets Pebble find the underlying file system.
func (f *fence) Unwrap() vfs.FS { return f.FS }

func (f *fence) wrap(name string, file vfs.File) vfs.File {
	if file == nil {
		return nil
	}
	return &fencedFile{File: file, fence: f, name: name}
}

// fencedDir is a directory that was opened to sync it.
type fencedDir struct {
	vfs.File
	fence *fence
	path  string
}

func (d *fencedDir) Sync() error {
	if d.fence.check("sync", d.path) != nil {
		return nil // callers get the failure before they can rely on this sync
	}
	if err := d.File.Sync(); err != nil {
		d.fence.directoryNotSynced(d.path, err)
	}
	return nil
}

// metadataFile is a file whose errors are hidden from Pebble (see pretend).
type metadataFile struct {
	vfs.File
	fence *fence
	name  string
}

func (m *metadataFile) Write(p []byte) (int, error) {
	m.fence.pretend("write", m.name, func() error { _, err := m.fence.space.Write(m.File, p); return err })
	return len(p), nil
}

func (m *metadataFile) Sync() error {
	m.fence.pretend("sync", m.name, m.File.Sync)
	return nil
}

func (m *metadataFile) SyncData() error {
	m.fence.pretend("sync", m.name, m.File.SyncData)
	return nil
}

func (m *metadataFile) Close() error {
	if err := m.File.Close(); err != nil {
		m.fence.pretend("close", m.name, func() error { return err })
	}
	return nil
}

// fencedFile is any other file that was opened for writing.
type fencedFile struct {
	vfs.File
	fence *fence
	name  string
}

func (f *fencedFile) Write(p []byte) (int, error) {
	if err := f.fence.checkSlowly("write", f.name); err != nil {
		return 0, err
	}
	if err := f.fence.merges.rest(f.name, len(p)); err != nil {
		return 0, err
	}
	if err := f.fence.compaction.pace(f.name); err != nil {
		return 0, err
	}
	n, err := f.File.Write(p)
	if f.fence.inside(f.name) {
		f.fence.space.Lacks(err)
	}
	return n, err
}

func (f *fencedFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.fence.check("write", f.name); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

func (f *fencedFile) Sync() error {
	if err := f.fence.check("sync", f.name); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *fencedFile) SyncData() error {
	if err := f.fence.check("sync", f.name); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *fencedFile) SyncTo(length int64) (bool, error) {
	if err := f.fence.check("sync", f.name); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

// lockless opens a read-only directory, such as a checkpoint, without creating a lock file.
type lockless struct{ vfs.FS }

func (lockless) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
