package damage

import (
	"errors"
	"fmt"
	"io"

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

// Unpaced is a Wait that never waits.
func Unpaced(int) error { return nil }

// pieceBytes is how much of a table is read at a time.
const pieceBytes = 128 << 10

// Verify reads a whole table, bypassing the page cache if possible, and verifies every block. A
// checksum does not show where a block belongs, so Verify also checks the rows against the table's
// properties and against known, its manifest entry (see placed). mergerName is the name of the
// table's merger. An error that neither comes from wait nor wraps ErrTable says nothing about the table,
// unless IsLoss does.
func Verify(fs vfs.FS, name string, known *pebble.SSTableInfo, mergerName string, wait Wait) error {
	f, err := OpenUncached(fs, name)
	if err != nil {
		return err
	}
	defer f.Close()
	slow := &slowFile{File: f, wait: wait}
	return withReader(slow, name, mergerName, func(r *sstable.Reader) error {
		s, err := newBlockStream(slow, name, r)
		if err != nil {
			return err
		}
		piece := make([]byte, min(pieceBytes, s.table.size))
		for err == nil {
			_, err = s.Read(piece)
		}
		if err != io.EOF {
			return err
		}
		slow.ahead = piece[:0]
		return placed(r, known)
	})
}

// withReader calls use with a reader of the table, and classifies the error: corruption, unless a read
// or a wait has failed. It leaves the file open.
func withReader(f *slowFile, name, mergerName string, use func(*sstable.Reader) error) (err error) {
	defer func() {
		if p := recover(); p != nil { // Pebble's parsers panic on some malformed input
			err = fmt.Errorf("reading it fails with: %v", p)
		}
		switch {
		case f.stopped != nil:
			err = f.stopped
		case f.failed != nil:
			err = readFailure(name, f.failed)
		case err != nil && !errors.Is(err, ErrTable):
			err = fmt.Errorf("%w: %s: %w", ErrTable, name, err)
		}
	}()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		f.failed = err
		return err
	}
	r, err := sstable.NewReader(readable, sstable.ReaderOptions{
		Comparer: pebble.DefaultComparer, MergerName: mergerName,
		Filters: map[string]sstable.FilterPolicy{bloomFilter.Name(): bloomFilter}, // Pebble skips the blocks of unknown filters
	})
	if err != nil {
		return err
	}
	return errors.Join(use(r), r.Close())
}

// readFailure classifies a failed read of a table.
func readFailure(name string, err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%w: %s ends before its last block", ErrTable, name)
	case IsLoss(err):
		return fmt.Errorf("%w: %s: %w", ErrTable, name, err)
	}
	return fmt.Errorf("read table %s: %w", name, err)
}

// slowFile calls wait before each read.
type slowFile struct {
	vfs.File
	wait    Wait
	ahead   []byte // in the second pass, which the page cache serves: the bytes from aheadAt
	aheadAt int64
	stopped error // from wait
	failed  error // from the disk
}

func (s *slowFile) Close() error { return nil }

func (s *slowFile) ReadAt(p []byte, off int64) (int, error) {
	at := off - s.aheadAt
	if at >= 0 && at+int64(len(p)) <= int64(len(s.ahead)) {
		return copy(p, s.ahead[at:]), nil
	}
	bytes := len(p)
	if s.ahead != nil {
		bytes = 0
	}
	if err := s.wait(bytes); err != nil {
		s.stopped = err
		return 0, err
	}
	if len(p) < cap(s.ahead) {
		n, _ := s.File.ReadAt(s.ahead[:cap(s.ahead)], off) // the read below repeats an error that matters
		s.ahead, s.aheadAt = s.ahead[:n], off
		if n >= len(p) {
			return copy(p, s.ahead), nil
		}
	}
	n, err := s.File.ReadAt(p, off)
	if err != nil && n < len(p) {
		s.failed = err
	}
	return n, err
}
