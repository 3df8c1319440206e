package logstore

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine/damage"
	"github.com/pegasuskv/pegasus/core/engine/space"
)

// freezer is the file system that Pebble works on. The first write, sync, creation or rename that fails freezes it: from then
// on nothing reaches the disk, which therefore holds what a crash at that moment would have left (I5).
//
// Pebble knows no such state. It retries a failed flush at once and for ever, it panics with its locks held when it can't
// rotate its write-ahead log, and it goes on using a manifest whose sync has failed. So it is kept from noticing: files that it
// makes after the freeze are in memory, and writes to files that it had opened before are dropped. The exception are tables,
// which it reads back: an unfinished one reports the error, and the flush or compaction starts over with one in memory. Nobody
// relies on what happens behind the freeze, because the store hands out the error from then on; Pebble can still be closed.
type freezer struct {
	vfs.FS
	onFreeze func(error)
	once     sync.Once
	after    vfs.FS // what was made after the freeze; set before cause is

	space  space.Waiter // for what finds no room
	smooth smoother

	reuseMu sync.Mutex // held while an obsolete write-ahead file is reused or emptied

	compactingMu sync.Mutex     // guards compacting
	compacting   map[string]int // names of the tables that compactions read now

	// cause is why the disk is frozen, nil while it is not. A write that was dropped because of it came after it was set: whoever
	// looks at it after a write, and finds nil, knows that the write was not dropped.
	cause atomic.Pointer[error]
}

func newFreezer(fs vfs.FS, onFreeze func(error)) *freezer {
	return &freezer{FS: fs, onFreeze: onFreeze, compacting: map[string]int{}}
}

// freeze stops the disk. Only the first call counts.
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

// background is told what Pebble could not do on its own.
func (f *freezer) background(err error) {
	if !f.space.Lacks(err) {
		f.freeze(err)
	}
}

func (f *freezer) frozen() bool { return f.cause.Load() != nil }

// err is the error of a frozen disk.
func (f *freezer) err() error {
	if err := f.cause.Load(); err != nil {
		return *err
	}
	return nil
}

// failed freezes on an error and says whether the disk is frozen.
func (f *freezer) failed(err error) bool {
	if err != nil {
		f.freeze(err)
	}
	return f.frozen()
}

// keeps says whether name was made after the freeze.
func (f *freezer) keeps(name string) bool {
	if !f.frozen() {
		return false
	}
	_, err := f.after.Stat(name)
	return err == nil
}

// create makes a file on the disk, or in memory if the disk is frozen or that fails.
func (f *freezer) create(name string, onDisk func() (vfs.File, error)) (vfs.File, error) {
	table := damage.IsTable(name)
	if !f.frozen() {
		file, err := f.onDisk(table, onDisk)
		if err == nil {
			return &freezerFile{File: file, fs: f, name: name, readBack: table}, nil
		}
		if table && f.space.Lacks(err) {
			return nil, err // Pebble starts over
		}
		f.freeze(err)
	}
	if err := f.after.MkdirAll(f.PathDir(name), 0o755); err != nil {
		return nil, err
	}
	return f.after.Create(name)
}

// onDisk makes a file. A table that finds no room is Pebble's to start over, anything else waits for some.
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

// damaged is told of each block of a table that cannot be read or verified. Whoever reads an entry gets the error from Pebble, and it
// is that log's alone (I6). A compaction may hide it, at the price of the rows, so there it freezes the disk before anything that the
// compaction writes can count. A reader that meets the block meanwhile does so a moment earlier.
func (f *freezer) damaged(name string, err error) {
	f.compactingMu.Lock()
	reads := f.compacting[f.PathBase(name)] > 0
	f.compactingMu.Unlock()
	if reads {
		f.freeze(fmt.Errorf("%w: compaction: %w", ErrCorrupt, err))
	}
}

// compaction notes that a compaction begins to read its tables (by 1), or has ended (by -1).
func (f *freezer) compaction(info *pebble.CompactionInfo, by int) {
	f.compactingMu.Lock()
	defer f.compactingMu.Unlock()
	for _, level := range info.Input {
		for _, t := range level.Tables {
			name := t.FileNum.String() + damage.TableSuffix
			if f.compacting[name] += by; f.compacting[name] == 0 {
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

// Remove is only asked for files that are obsolete, so that an error is no reason to freeze.
func (f *freezer) Remove(name string) error {
	if !f.frozen() {
		return f.FS.Remove(name)
	}
	if f.keeps(name) {
		return f.after.Remove(name)
	}
	return nil
}

// errNotUsed is for operations that a log store never asks Pebble for.
var errNotUsed = errors.New("not used by the log store")

func (f *freezer) Link(string, string) error { return errNotUsed }
func (f *freezer) RemoveAll(string) error    { return errNotUsed }

// freezerFile is a file, or a directory, that was opened for writing before the freeze.
type freezerFile struct {
	vfs.File
	fs       *freezer
	name     string
	readBack bool // Pebble will read it: it has to know that it is not whole
}

// outcome is what Pebble is told about a write of which err came back.
func (f *freezerFile) outcome(err error) error {
	if f.fs.failed(err) && f.readBack {
		return f.fs.err()
	}
	return nil
}

func (f *freezerFile) Write(p []byte) (int, error) {
	n := len(p) // of a write that is dropped
	var err error
	if f.readBack {
		f.fs.smooth.rest(f.name, n)
	}
	switch {
	case f.fs.frozen():
	case f.readBack:
		if n, err = f.File.Write(p); f.fs.space.Lacks(err) {
			return n, err // Pebble starts over with another table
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
		return err // Pebble starts over with another table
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

// Close always gives the descriptor back. On some file systems it is the last one to report a failed write.
func (f *freezerFile) Close() error { return f.outcome(f.File.Close()) }
