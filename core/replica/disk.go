package replica

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/internal/storage/dirsync"
)

// disk is the file system of a host, with the helpers that the host and its groups share.
type disk struct {
	fs     engine.FS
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

func (d *disk) raiseDirSeq(n uint64) {
	for {
		old := d.dirSeq.Load()
		if old >= n || d.dirSeq.CompareAndSwap(old, n) {
			return
		}
	}
}

func (d *disk) removeDir(dir string) {
	if err := d.fs.RemoveAll(dir); err != nil {
		d.logger.Warn("cannot remove a directory", "dir", dir, "error", err)
	}
}

func (d *disk) readSmall(path string) (string, error) {
	f, err := d.fs.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, smallBytes))
	return string(data), err
}
