package engine

import (
	"errors"

	"github.com/cockroachdb/pebble/vfs"
)

// tableWriteBytes is the size of the writes to a table. Pebble would issue one per 4 KiB block.
const tableWriteBytes = 128 << 10

// bufferedFile combines the writes to a new table. Pebble syncs a table before it relies on it, and
// abandons it after any error. The buffer grows with the table, since most flushes are small.
type bufferedFile struct {
	vfs.File
	buffer []byte
}

func (f *bufferedFile) Write(p []byte) (int, error) {
	f.buffer = append(f.buffer, p...)
	if len(f.buffer) >= tableWriteBytes {
		if err := f.flush(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (f *bufferedFile) flush() error {
	if len(f.buffer) == 0 {
		return nil
	}
	_, err := f.File.Write(f.buffer)
	f.buffer = f.buffer[:0]
	return err
}

func (f *bufferedFile) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *bufferedFile) SyncData() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *bufferedFile) SyncTo(length int64) (bool, error) {
	if err := f.flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *bufferedFile) Close() error { return errors.Join(f.flush(), f.File.Close()) }
