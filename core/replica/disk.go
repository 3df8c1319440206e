package replica

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
)

// disk is the file system of a host, with the helpers that the host and its groups share.
type disk struct {
	fs     engine.FS
	shared *engine.Shared
	logger *slog.Logger
	dirSeq atomic.Uint64 // makes file and directory names unique
}

// writeSmall replaces a file atomically and durably.
func (d *disk) writeSmall(dir, name string, data []byte) error {
	tmp := filepath.Join(dir, name+".tmp")
	f, err := d.fs.Create(tmp)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", tmp, err)
	}
	if err := d.fs.Rename(tmp, filepath.Join(dir, name)); err != nil {
		return err
	}
	return d.syncDir(dir)
}

func (d *disk) syncDir(dir string) error { return dirsync.With(d.fs.OpenDir, dir) }

func (d *disk) openReadOnly(dir string) (*engine.Engine, error) {
	return engine.Open(dir, engine.Options{FS: d.fs, Shared: d.shared, Logger: d.logger, ReadOnly: true})
}

func (d *disk) removeDir(dir string) {
	if err := d.fs.RemoveAll(dir); err != nil {
		d.logger.Warn("cannot remove a directory", "dir", dir, "error", err)
	}
}

// smallBytes bounds the bytes that readSmall reads.
const smallBytes = 1 << 20

func (d *disk) readSmall(path string) (string, error) { return d.readAtMost(path, smallBytes) }

func (d *disk) readAtMost(path string, bytes int64) (string, error) {
	f, err := d.fs.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, bytes))
	return string(data), err
}

// ownFiles has the content of the host's files beside the home directory, for the scrub.
type ownFiles struct {
	disk *disk
	dir  string

	mu    sync.Mutex // held while one is used
	texts map[string]string
}

// read reads such a file from the disk only once, so that later damage is never taken over.
func (o *ownFiles) read(name string) (text string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	text, known := o.texts[name]
	if !known {
		if text, err = o.disk.readSmall(filepath.Join(o.dir, name)); err == nil {
			o.texts[name] = text
		}
	}
	return text, err
}

// write replaces such a file with a record as JSON.
func (o *ownFiles) write(name string, record any) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	text := string(mustJSON(record)) + "\n"
	err := o.disk.writeSmall(o.dir, name, []byte(text))
	delete(o.texts, name)
	if err == nil { // else it may have either content
		o.texts[name] = text
	}
	return err
}

// scrub rewrites the files that no longer have their content.
func (o *ownFiles) scrub(r *damageReporter) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(o.texts)) {
		err = errors.Join(err, r.repairSmall(o.dir, filepath.Join(o.dir, name), o.texts[name]))
	}
	return err
}
