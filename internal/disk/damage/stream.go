package damage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"
)

// OpenChecked opens a file of an engine in order to copy it. If it is a table, a read that completes
// a damaged block returns no bytes and an error that wraps ErrTable, so no copy of it is ever whole.
// That costs only the checksums; Verify also finds intact blocks in the wrong place.
func OpenChecked(fs vfs.FS, name string) (io.ReadCloser, error) {
	f, err := fs.Open(name)
	if !IsTable(name) {
		return f, err
	} else if err != nil {
		return nil, readFailure(name, err)
	}
	var s *blockStream
	slow := &slowFile{File: f, wait: Unpaced}
	err = withReader(slow, name, "", func(r *sstable.Reader) (err error) {
		s, err = newBlockStream(slow, name, r)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	s.table.File = f
	return s, nil
}

// blockStream reads a table from its start, and verifies the blocks as they pass.
type blockStream struct {
	table   table
	offset  uint64
	blocks  []sstable.BlockHandle // not yet verified, ascending
	partial []byte                // what earlier reads had of blocks[0]
	err     error
}

func newBlockStream(f vfs.File, name string, r *sstable.Reader) (*blockStream, error) {
	s := &blockStream{table: table{File: f, blocks: f, name: name}}
	l, err := r.Layout()
	if err = cmp.Or(err, s.table.readFooter()); err != nil {
		return nil, err
	} else if s.table.sum == nil {
		return nil, errors.New("unknown checksum type")
	}
	for _, b := range l.Data {
		s.blocks = append(s.blocks, b.BlockHandle)
	}
	s.blocks = append(slices.Concat(s.blocks, l.Index, l.ValueBlock),
		l.TopIndex, l.Filter, l.RangeDel, l.RangeKey, l.ValueIndex, l.Properties, l.MetaIndex)
	s.blocks = slices.DeleteFunc(s.blocks, func(b sstable.BlockHandle) bool { return b.Length == 0 })
	slices.SortFunc(s.blocks, func(a, b sstable.BlockHandle) int { return cmp.Compare(a.Offset, b.Offset) })
	return s, nil
}

func (s *blockStream) Close() error { return s.table.Close() }

func (s *blockStream) Read(p []byte) (int, error) {
	left := s.table.size - int64(s.offset)
	switch {
	case s.err != nil:
		return 0, s.err
	case left == 0 && len(s.blocks) == 0:
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), left)]
	n, err := s.table.File.ReadAt(p, int64(s.offset))
	if n < len(p) || left == 0 {
		s.err = readFailure(s.table.name, cmp.Or(err, io.EOF))
	} else {
		s.err = s.check(p)
	}
	if s.err != nil {
		return 0, s.err
	}
	return n, nil
}

// check verifies the blocks that end in p, the next bytes of the file.
func (s *blockStream) check(p []byte) error {
	start := s.offset
	s.offset += uint64(len(p))
	for ; len(s.blocks) > 0 && s.blocks[0].Offset < s.offset; s.blocks = s.blocks[1:] {
		b := s.blocks[0]
		end := b.Offset + b.Length + 1 + checksumBytes // with the compression type
		data := p[max(b.Offset, start)-start : min(max(end, b.Offset, start), s.offset)-start]
		if end > s.offset || len(s.partial) > 0 {
			s.partial = append(s.partial, data...)
			data = s.partial
		}
		if end > s.offset {
			break
		}
		s.partial = s.partial[:0]
		if n := len(data) - checksumBytes; n < 0 || s.table.sum(data[:n]) != binary.LittleEndian.Uint32(data[n:]) {
			return fmt.Errorf("%w: %s, block of %d bytes at %d: %w", ErrTable, s.table.name, b.Length, b.Offset, ErrChecksum)
		}
	}
	return nil
}
