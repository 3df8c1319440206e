package damage

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/bloom"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"
)

// ErrTable is wrapped by the error that Verify returns for a corrupt table.
var ErrTable = errors.New("table damaged")

const bloomFilter = bloom.FilterPolicy(10)

// Wait throttles background reads. It is called before each read with its size, or with 0 if the
// data was just read and is cached. An error aborts the verification.
type Wait func(bytes int) error

// Verify reads a whole table, bypassing the page cache if possible, and verifies every block. A
// checksum does not show where a block belongs, so Verify also checks the rows against the table's
// properties and against known, its manifest entry (see placed). mergerName is the name of the
// table's merger. An error that neither comes from wait nor wraps ErrTable is an I/O error.
func Verify(fs vfs.FS, name string, known *pebble.SSTableInfo, mergerName string, wait Wait) (err error) {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	forget(f)
	slow := &slowFile{File: f, wait: wait}
	defer func() {
		// Pebble's parsers panic on some malformed input.
		if p := recover(); p != nil {
			err = errors.Join(fmt.Errorf("%w: %s: reading it fails with: %v", ErrTable, name, p), f.Close())
		}
		if slow.stopped != nil {
			err = slow.stopped
		}
	}()
	readable, err := sstable.NewSimpleReadable(slow)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(readable, sstable.ReaderOptions{
		Comparer: pebble.DefaultComparer, MergerName: mergerName,
		Filters: map[string]sstable.FilterPolicy{bloomFilter.Name(): bloomFilter}, // Pebble skips the blocks of unknown filters
	})
	if err != nil {
		return slow.kind(name, err) // NewReader has closed the file
	}
	if err = r.ValidateBlockChecksums(); err == nil {
		slow.again = true
		err = placed(r, known)
	}
	return errors.Join(slow.kind(name, err), r.Close())
}

// slowFile calls wait before each read.
type slowFile struct {
	vfs.File
	wait    Wait
	again   bool  // second pass, served from the page cache
	stopped error // from wait
	failed  error // from the disk
}

func (s *slowFile) ReadAt(p []byte, off int64) (int, error) {
	bytes := len(p)
	if s.again {
		bytes = 0
	}
	if s.stopped = s.wait(bytes); s.stopped != nil {
		return 0, s.stopped
	}
	n, err := s.File.ReadAt(p, off)
	if err != nil && n < len(p) {
		s.failed = err
	}
	return n, err
}

// kind classifies a reader's error: corruption, unless a disk read failed.
func (s *slowFile) kind(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case s.failed != nil:
		return fmt.Errorf("read table %s: %w", name, s.failed)
	}
	return fmt.Errorf("%w: %s: %w", ErrTable, name, err)
}
