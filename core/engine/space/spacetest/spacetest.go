// Package spacetest simulates a file system that runs out of space.
//
// This package is not meant for applications, which use package core/client.
package spacetest

import (
	"io/fs"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/vfs"
)

// FS is a file system with limited free space. When that runs out, writes are partial, as on a real
// disk, and files cannot be created. It is safe for concurrent use.
type FS struct {
	vfs.FS
	mu      sync.Mutex // guards left and refused
	left    int64
	refused int
}

// New returns a file system with room bytes of free space.
func New(base vfs.FS, room int64) *FS {
	f := &FS{left: room}
	f.FS = rewriting{FS: base, space: f}
	return f
}

// Add changes the free space by bytes, which may be negative.
func (f *FS) Add(bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left += bytes
}

// SetRoom sets the free space.
func (f *FS) SetRoom(bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left = bytes
}

// Left returns the free space.
func (f *FS) Left() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.left, 0)
}

// Refused counts the operations that failed for lack of space.
func (f *FS) Refused() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.refused
}

// take allocates up to n bytes, and returns how many it got.
func (f *FS) take(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	got := int(min(int64(n), max(f.left, 0)))
	f.left -= int64(got)
	if got < n {
		f.refused++
	}
	return got
}

// fileBytes is the space that a directory entry uses.
const fileBytes = 1

func (f *FS) create(name string, make func() (vfs.File, error)) (vfs.File, error) {
	if f.take(fileBytes) < fileBytes {
		return nil, &fs.PathError{Op: "create", Path: name, Err: syscall.ENOSPC}
	}
	opened, err := make()
	if err != nil {
		return nil, err
	}
	return &file{File: opened, fs: f, name: name}, nil
}

// Create implements vfs.FS.
func (f *FS) Create(name string) (vfs.File, error) {
	return f.create(name, func() (vfs.File, error) { return f.FS.Create(name) })
}

// rewriting counts the space of files that are opened for reading and writing.
type rewriting struct {
	vfs.FS
	space *FS
}

func (r rewriting) OpenReadWrite(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	open := func() (vfs.File, error) { return r.FS.OpenReadWrite(name, opts...) }
	if _, err := r.Stat(name); err != nil {
		return r.space.create(name, open)
	}
	opened, err := open()
	if err != nil {
		return nil, err
	}
	return &file{File: opened, fs: r.space, name: name}, nil
}

// ReuseForWrite implements vfs.FS.
func (f *FS) ReuseForWrite(oldname, newname string) (vfs.File, error) {
	return f.create(newname, func() (vfs.File, error) { return f.FS.ReuseForWrite(oldname, newname) })
}

// Remove implements vfs.FS, and frees the file's space.
func (f *FS) Remove(name string) error {
	size := int64(0)
	if info, err := f.FS.Stat(name); err == nil {
		size = info.Size() + fileBytes
	}
	err := f.FS.Remove(name)
	if err == nil {
		f.Add(size)
	}
	return err
}

type file struct {
	vfs.File
	fs   *FS
	name string
}

func (f *file) Write(p []byte) (int, error) {
	room := f.fs.take(len(p))
	n, err := f.File.Write(append([]byte(nil), p[:room]...))
	if err == nil && room < len(p) {
		err = &fs.PathError{Op: "write", Path: f.name, Err: syscall.ENOSPC}
	}
	return n, err
}

// WriteAt needs space only beyond the end of the file.
func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	beyond := int(min(max(offset+int64(len(p))-info.Size(), 0), int64(len(p))))
	n, err := f.File.WriteAt(p[:len(p)-beyond+f.fs.take(beyond)], offset)
	if err == nil && n < len(p) {
		err = &fs.PathError{Op: "write", Path: f.name, Err: syscall.ENOSPC}
	}
	return n, err
}
