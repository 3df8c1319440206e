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

	"github.com/pegasuskv/pegasus/core/engine/damage"
	"github.com/pegasuskv/pegasus/core/engine/space"
)

// FS is the file system that an engine lives on, so that callers need not import Pebble to name it.
type FS = vfs.FS

// retryPause bounds how often Pebble, which retries a failed flush or compaction at once and without end, comes back after a failure.
const retryPause = 100 * time.Millisecond

// fence stands between Pebble and the directory of one engine. Once the engine has failed it lets nothing change there any more: a
// version edit of which nobody knows whether it reached the disk must be followed neither by another one nor by the removal of the
// tables it names (E5). Reads pass, and so does everything outside the directory.
//
// It also keeps from Pebble what Pebble does not survive: when a version edit, the CURRENT file or a directory cannot be written, Pebble
// ends the process or goes on with metadata that panics later. Here that is a failure of the engine, and Pebble is told that all
// went well: its memory stays consistent, and nobody is shown any of it any more. A directory elsewhere that cannot be synced is an
// error of the checkpoint that is being made.
//
// A full disk is no failure: metadata waits for room, and a table that finds none is started over by Pebble (see package space).
type fence struct {
	vfs.FS
	dir     string // with a separator at its end
	failure *failure
	fail    func(error)
	closing chan struct{} // closed when Pebble is about to be closed: retries need no pause then
	space   space.Waiter  // for what of the directory finds no room
	merges  merges

	compaction compaction

	// tables is held for writing while no table may be begun. One reason is a large batch that is being committed: Pebble may flush it before it
	// is visible, and a flush drops older versions of its keys, so that a reader in between would find neither. The other is a checkpoint that
	// was begun and whose files are not wanted yet: others wait for the disk then.
	tables sync.RWMutex

	outsideMu  sync.Mutex // guards outsideErr
	outsideErr error      // first failed sync of a directory elsewhere, since the last takeOutside
}

func newFence(base vfs.FS, dir string, f *failure, fail func(error)) *fence {
	return &fence{FS: base, dir: asPrefix(base.PathJoin(dir)), failure: f, fail: fail, closing: make(chan struct{})}
}

// takeOutside returns and forgets what a checkpoint was not told about.
func (f *fence) takeOutside() error {
	f.outsideMu.Lock()
	defer f.outsideMu.Unlock()
	err := f.outsideErr
	f.outsideErr = nil
	return err
}

// directoryNotSynced puts an error where it will be seen.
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

// asPrefix is the path of a directory as every path in it begins.
func asPrefix(dir string) string { return strings.TrimSuffix(dir, "/") + "/" }

// fencedError is what Pebble gets instead of a change. It passes for a refused permission, which Pebble does not work around.
type fencedError struct {
	op, path string
	cause    error
}

func (e *fencedError) Error() string {
	return fmt.Sprintf("%s %s refused after an earlier failure: %v", e.op, e.path, e.cause)
}
func (e *fencedError) Unwrap() error        { return e.cause }
func (e *fencedError) Is(target error) bool { return target == fs.ErrPermission }

// check refuses a change of a path in the directory after the failure.
func (f *fence) check(op, path string) error {
	if !f.failure.tripped() || !f.inside(path) {
		return nil
	}
	return &fencedError{op: op, path: path, cause: f.failure.err()}
}

// checkSlowly is check for what Pebble's retries begin with.
func (f *fence) checkSlowly(op, path string) error {
	err := f.check(op, path)
	if err != nil {
		f.pause()
	}
	return err
}

// pause lets some time pass after the failure, until Pebble is closed.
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

// inside says whether a path is in the directory of the engine.
func (f *fence) inside(path string) bool { return strings.HasPrefix(path, f.dir) }

// isMetadata says whether it is a version edit, or a file that becomes CURRENT or OPTIONS by being renamed.
func (f *fence) isMetadata(path string) bool {
	name := f.FS.PathBase(path)
	return f.inside(path) && (strings.HasPrefix(name, "MANIFEST-") || strings.HasPrefix(name, "temporary."))
}

// pretend runs a change of metadata, or none after the failure. It never tells of an error.
func (f *fence) pretend(op, path string, change func() error) {
	if f.failure.tripped() {
		return
	}
	if err := change(); err != nil {
		f.fail(fmt.Errorf("%s %s: %w", op, path, err))
	}
}

// awaitTables waits until tables may be begun.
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

// GetDiskUsage hides errors: Pebble only paces removals by it, and would report one as a background failure.
func (f *fence) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := f.FS.GetDiskUsage(path)
	if err != nil {
		return usage, vfs.ErrUnsupported
	}
	return usage, nil
}

// Unwrap lets Pebble find the file system at the bottom.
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
		return nil // whoever asks is told the failure, before anything that relies on this sync
	}
	if err := d.File.Sync(); err != nil {
		d.fence.directoryNotSynced(d.path, err)
	}
	return nil
}

// metadataFile is one that Pebble must not see fail.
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

// lockless opens a directory that nobody writes to, such as a checkpoint, without leaving a lock file in it.
type lockless struct{ vfs.FS }

func (lockless) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
