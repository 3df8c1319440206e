package damage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
)

// Keeper is a file system that keeps a copy in memory of the files that Pebble writes at each start and
// reads only at the next one: MANIFEST, CURRENT, OPTIONS and the markers. It is safe for concurrent use.
type Keeper struct {
	vfs.FS
	dir string

	mu    sync.Mutex // held while a kept file is changed or compared
	files map[string]*keptFile
}

// KeptManifestBytes is the size from which Pebble should begin a new MANIFEST under a Keeper. Pebble
// also waits until the edits outweigh the list of tables, so a large instance rewrites it no more often.
const KeptManifestBytes = 32 << 10

// NewKeeper wraps fs for the Pebble instance in dir.
func NewKeeper(fs vfs.FS, dir string) *Keeper {
	return &Keeper{FS: fs, dir: fs.PathJoin(dir), files: map[string]*keptFile{}}
}

// Unwrap lets Pebble find the underlying file system.
func (k *Keeper) Unwrap() vfs.FS { return k.FS }

func (k *Keeper) keeps(path string) bool {
	begins := func(prefix string) bool { return strings.HasPrefix(k.PathBase(path), prefix) }
	return k.PathDir(path) == k.dir && slices.ContainsFunc([]string{"MANIFEST-", "CURRENT", "OPTIONS-", "marker.", "temporary."}, begins)
}

// List also notes the markers, which are empty and may be from an earlier start.
func (k *Keeper) List(dir string) ([]string, error) {
	if k.PathJoin(dir) != k.dir {
		return k.FS.List(dir)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	names, err := k.FS.List(dir)
	for _, name := range names {
		if path := k.PathJoin(dir, name); strings.HasPrefix(name, "marker.") && k.files[path] == nil {
			k.files[path] = &keptFile{closed: true}
		}
	}
	return names, err
}

// Create implements vfs.FS.
func (k *Keeper) Create(path string) (vfs.File, error) {
	f, err := k.FS.Create(path)
	if err != nil || !k.keeps(path) {
		return f, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.files[path] = &keptFile{File: f, mu: &k.mu}
	return k.files[path], nil
}

// Rename implements vfs.FS.
func (k *Keeper) Rename(from, to string) error {
	if !k.keeps(from) {
		return k.FS.Rename(from, to)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.FS.Rename(from, to); err != nil {
		return err
	}
	delete(k.files, to)
	if f := k.files[from]; f != nil && k.keeps(to) {
		k.files[to] = f
	}
	delete(k.files, from)
	return nil
}

// Remove implements vfs.FS.
func (k *Keeper) Remove(path string) error {
	if k.keeps(path) {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.files, path)
	}
	return k.FS.Remove(path)
}

// Repair rewrites the kept files that differ from their copies, and calls repaired for each.
func (k *Keeper) Repair(repaired func(damage error)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(k.files)) {
		found, err := Compare(k.FS, path, k.files[path].content)
		if err != nil {
			return err
		} else if found == nil {
			continue
		}
		if err := k.rewrite(path, k.files[path]); err != nil {
			return fmt.Errorf("%w; rewrite it: %w", found, err)
		}
		repaired(found)
	}
	return nil
}

// rewrite replaces a file atomically, and directs later writes to the new one.
func (k *Keeper) rewrite(path string, f *keptFile) error {
	temporary := k.PathJoin(k.dir, "CURRENT.000000.dbtmp") // Pebble never writes this name, but removes it at Open
	file, err := k.FS.Create(temporary)
	if err != nil {
		return err
	}
	_, err = file.Write(bytes.Clone(f.content)) // Write may modify its argument
	if err = cmp.Or(err, file.Sync()); err == nil {
		err = k.FS.Rename(temporary, path)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if !f.closed {
		f.File, file = file, f.File
	}
	_ = file.Close() // synced or replaced
	f.unsynced = dirsync.With(k.OpenDir, k.dir)
	return f.unsynced
}

// keptFile is a file that Pebble only appends to.
type keptFile struct {
	mu *sync.Mutex // guards what follows
	vfs.File
	content  []byte
	closed   bool
	unsynced error // why its name may not be durable
}

func (f *keptFile) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	content := append(f.content, p...)
	n, err := f.File.Write(p)
	f.content = content[:len(f.content)+n]
	return n, err
}

func (f *keptFile) SyncData() error { return f.Sync() }

func (f *keptFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.unsynced, f.File.Sync())
}

func (f *keptFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	return f.File.Close()
}
