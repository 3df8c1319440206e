package logstore

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/space"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// freezer is the file system under Pebble. The first failed write, sync, creation or rename freezes it:
// nothing more reaches the disk, which stays as a crash at that point would have left it (logstore.I5).
//
// Pebble cannot stop like that. It retries a failed flush forever, panics with locks held if it
// cannot rotate its write-ahead log, and keeps using a manifest whose sync failed. So the freezer
// hides the failure: new files are created in memory, and writes to open files are dropped.
// SSTables are the exception, because Pebble reads them back: an unfinished one returns the error,
// and its flush or compaction restarts in memory. No caller relies on the state after the freeze,
// because the store returns the error from then on. Pebble can still be closed.
type freezer struct {
	vfs.FS
	onFreeze func(error)
	once     sync.Once
	after    vfs.FS // files created after the freeze; set before cause

	space  space.Waiter // blocks writes while the disk is full
	smooth smoother

	reuseMu sync.Mutex // held while an obsolete write-ahead file is reused or emptied

	compactingMu sync.Mutex     // guards compacting
	compacting   map[string]int // names of the tables that compactions read now

	// cause is the error that froze the disk, or nil. It is set before any write is dropped, so a
	// caller that finds nil after a write knows that the write was not dropped.
	cause atomic.Pointer[error]
}

func newFreezer(fs vfs.FS, onFreeze func(error)) *freezer {
	return &freezer{FS: fs, onFreeze: onFreeze, compacting: map[string]int{}}
}

// freeze stops all writes to the disk. Only the first call has an effect.
func (f *freezer) freeze(err error) {
	f.once.Do(func() {
		err = fmt.Errorf("log store stopped: %w", err)
		f.after = vfs.NewMem()
		f.cause.Store(&err)
		f.space.End()
		f.smooth.on.Store(false)
		f.onFreeze(err)
	})
}

// background handles Pebble's background errors. All but a full disk freeze the store.
func (f *freezer) background(err error) {
	if !f.space.Lacks(err) {
		f.freeze(err)
	}
}

func (f *freezer) frozen() bool { return f.cause.Load() != nil }

// err returns the error that froze the disk, or nil.
func (f *freezer) err() error {
	if err := f.cause.Load(); err != nil {
		return *err
	}
	return nil
}

// failed freezes the disk if err is not nil, and reports whether it is frozen.
func (f *freezer) failed(err error) bool {
	if err != nil {
		f.freeze(err)
	}
	return f.frozen()
}

// keeps reports whether name was created after the freeze, and so is in memory.
func (f *freezer) keeps(name string) bool {
	if !f.frozen() {
		return false
	}
	_, err := f.after.Stat(name)
	return err == nil
}

// create creates a file on the disk, or in memory if the disk is frozen or the creation fails.
func (f *freezer) create(name string, onDisk func() (vfs.File, error)) (vfs.File, error) {
	table := damage.IsTable(name)
	if !f.frozen() {
		file, err := f.onDisk(table, onDisk)
		if err == nil {
			return &freezerFile{File: file, fs: f, name: name, readBack: table}, nil
		}
		if table && f.space.Lacks(err) {
			return nil, err // Pebble retries the flush or compaction
		}
		f.freeze(err)
	}
	if err := f.after.MkdirAll(f.PathDir(name), 0o755); err != nil {
		return nil, err
	}
	return f.after.Create(name)
}

// onDisk creates a file. On a full disk an SSTable fails, and Pebble retries; other files wait.
func (f *freezer) onDisk(table bool, create func() (vfs.File, error)) (file vfs.File, err error) {
	if table {
		f.space.Pause()
		return create()
	}
	err = f.space.Do(func() error {
		file, err = create()
		return err
	})
	return file, err
}

func (f *freezer) Create(name string) (vfs.File, error) {
	return f.create(name, func() (vfs.File, error) { return f.FS.Create(name) })
}

func (f *freezer) ReuseForWrite(oldname, newname string) (vfs.File, error) {
	return f.create(newname, func() (vfs.File, error) {
		f.reuseMu.Lock()
		defer f.reuseMu.Unlock()
		return f.FS.ReuseForWrite(oldname, newname)
	})
}

func (f *freezer) OpenReadWrite(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return f.create(name, func() (vfs.File, error) { return f.FS.OpenReadWrite(name, opts...) })
}

func (f *freezer) OpenDir(name string) (vfs.File, error) {
	file, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &freezerFile{File: file, fs: f, name: name}, nil
}

func (f *freezer) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if f.keeps(name) {
		return f.after.Open(name, opts...)
	}
	file, err := f.FS.Open(name, opts...)
	if err != nil || !damage.IsTable(name) {
		return file, err
	}
	return damage.Watch(file, name, func(err error) { f.damaged(name, err) })
}

// damaged is called for each SSTable block that cannot be read or verified. A reader gets the error
// from Pebble, and only its log fails (logstore.I6). A compaction may ignore the error and lose the
// rows, so if one is reading the table, the disk is frozen before its output can be installed. A
// reader that hits the block during the compaction only triggers that freeze earlier.
func (f *freezer) damaged(name string, err error) {
	f.compactingMu.Lock()
	reads := f.compacting[f.PathBase(name)] > 0
	f.compactingMu.Unlock()
	if reads {
		f.freeze(fmt.Errorf("%w: compaction: %w", ErrCorrupt, err))
	}
}

// compaction records that a compaction starts (by = 1) or stops (by = -1) reading its input tables.
func (f *freezer) compaction(info *pebble.CompactionInfo, by int) {
	f.compactingMu.Lock()
	defer f.compactingMu.Unlock()
	for _, level := range info.Input {
		for _, t := range level.Tables {
			name := t.FileNum.String() + damage.TableSuffix
			f.compacting[name] += by
			if f.compacting[name] == 0 {
				delete(f.compacting, name)
			}
		}
	}
}

func (f *freezer) Stat(name string) (os.FileInfo, error) {
	if f.keeps(name) {
		return f.after.Stat(name)
	}
	return f.FS.Stat(name)
}

func (f *freezer) Rename(oldname, newname string) error {
	if !f.frozen() && !f.failed(f.space.Do(func() error { return f.FS.Rename(oldname, newname) })) {
		return nil
	}
	if f.keeps(oldname) {
		return f.after.Rename(oldname, newname)
	}
	return nil
}

// Remove is called only for obsolete files, so an error does not freeze the disk.
func (f *freezer) Remove(name string) error {
	if !f.frozen() {
		return f.FS.Remove(name)
	}
	if f.keeps(name) {
		return f.after.Remove(name)
	}
	return nil
}

// errNotUsed fails operations that Pebble never needs for a log store.
var errNotUsed = errors.New("not used by the log store")

func (f *freezer) Link(string, string) error { return errNotUsed }
func (f *freezer) RemoveAll(string) error    { return errNotUsed }

// freezerFile is a file, or a directory, that was opened for writing before the freeze.
type freezerFile struct {
	vfs.File
	fs       *freezer
	name     string
	readBack bool // Pebble will read the file, so it must learn of failed writes
}

// outcome returns the error to show Pebble for a write that returned err.
func (f *freezerFile) outcome(err error) error {
	if f.fs.failed(err) && f.readBack {
		return f.fs.err()
	}
	return nil
}

func (f *freezerFile) Write(p []byte) (int, error) {
	n := len(p) // a dropped write reports its full length
	var err error
	if f.readBack {
		f.fs.smooth.rest(f.name, n)
	}
	switch {
	case f.fs.frozen():
	case f.readBack:
		if n, err = f.File.Write(p); f.fs.space.Lacks(err) {
			return n, err // Pebble retries with a new table
		}
	default:
		_, err = f.fs.space.Write(f.File, p)
		f.fs.smooth.logged.Add(int64(n))
	}
	if err = f.outcome(err); err != nil {
		return 0, err
	}
	return n, nil
}

func (f *freezerFile) WriteAt(p []byte, off int64) (int, error) {
	n := len(p)
	var err error
	if !f.fs.frozen() {
		_, err = f.File.WriteAt(p, off)
	}
	if err = f.outcome(err); err != nil {
		return 0, err
	}
	return n, nil
}

func (f *freezerFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *freezerFile) SyncData() error { return f.sync(f.File.SyncData) }

func (f *freezerFile) sync(onDisk func() error) error {
	if f.fs.frozen() {
		return f.outcome(nil)
	}
	err := onDisk()
	if f.readBack && f.fs.space.Lacks(err) {
		return err // Pebble retries with a new table
	}
	return f.outcome(err)
}

func (f *freezerFile) SyncTo(length int64) (full bool, err error) {
	if f.fs.frozen() {
		return true, f.outcome(nil)
	}
	full, err = f.File.SyncTo(length)
	return full, f.outcome(err)
}

func (f *freezerFile) Preallocate(offset, length int64) error {
	if f.fs.frozen() {
		return nil
	}
	return f.File.Preallocate(offset, length)
}

// Close always releases the descriptor. Some file systems report a failed write only here.
func (f *freezerFile) Close() error { return f.outcome(f.File.Close()) }
