package logstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// segmentReader reads entries from segments. It keeps each file open until close. A file may be
// retired meanwhile, which shows as ErrCorrupt.
type segmentReader struct {
	files  *segmentFiles
	open   map[uint64]vfs.File
	buffer []byte
	key    [entryKeyBytes]byte
}

func (s *Store) newReader() *segmentReader {
	return &segmentReader{files: &s.files, open: map[uint64]vfs.File{}}
}

func (r *segmentReader) close() {
	for _, f := range r.open {
		_ = f.Close() // it was only read
	}
}

func (r *segmentReader) file(segment uint64) (vfs.File, error) {
	if f := r.open[segment]; f != nil {
		return f, nil
	}
	// Without read-ahead, the page cache gets no block that is still to be written past it.
	f, err := r.files.fs.Open(r.files.path(segment), vfs.RandomReadsOption)
	if damage.IsLoss(err) {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	} else if err != nil {
		return nil, err
	}
	r.open[segment] = f
	return f, nil
}

// prefetch starts to read all the extents at once, so that the reads do not wait for the disk in turn.
func (r *segmentReader) prefetch(x extents) {
	for _, e := range x {
		if f, err := r.file(e.segment); err == nil {
			_ = f.Prefetch(int64(e.offset), int64(e.bytes)) // only a hint
		}
	}
}

// read returns the verified bytes of an extent, which are valid until the next call. With ErrCorrupt it
// returns whatever could be read.
func (r *segmentReader) read(e extent) ([]byte, error) {
	f, err := r.file(e.segment)
	if err != nil {
		return nil, err
	}
	r.buffer = slices.Grow(r.buffer[:0], int(e.bytes))[:e.bytes]
	n, err := f.ReadAt(r.buffer, int64(e.offset))
	if damage.IsLoss(err) {
		n, err = len(r.buffer), readBlocks(f, r.buffer, int64(e.offset))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if n < len(r.buffer) || crc32.Checksum(r.buffer, castagnoli) != e.sum {
		return r.buffer[:n], fmt.Errorf("%w: the entries from %d, at byte %d of %s, do not match their checksum",
			ErrCorrupt, e.first, e.offset, r.files.path(e.segment))
	}
	return r.buffer, nil
}

// readBlocks fills p block by block, with zeros where the disk has lost one.
func readBlocks(f vfs.File, p []byte, offset int64) error {
	clear(p)
	for len(p) > 0 {
		n := min(len(p), int(blockBytes-offset%blockBytes))
		if _, err := f.ReadAt(p[:n], offset); err != nil && !damage.IsLoss(err) {
			return err
		}
		p, offset = p[n:], offset+int64(n)
	}
	return nil
}

// each visits the records of the entries in want, which x must cover, up to the first error. The
// records are as in Pebble, and valid only during the call.
func (r *segmentReader) each(l *Log, x extents, want span, visit func(key, value []byte) error) error {
	for i := x.find(want.from); i < len(x) && want.from < want.to; i++ {
		end := want.to
		if i+1 < len(x) {
			end = min(end, x[i+1].first)
		}
		data, err := r.read(x[i])
		for index := x[i].first; index < end && err == nil; index++ {
			value, rest, ok := cutString(data)
			data = rest
			if !ok {
				return fmt.Errorf("%w: entry %d is missing", ErrCorrupt, index)
			}
			if index >= want.from {
				l.putEntryKey(r.key[:], index)
				err = visit(r.key[:], value)
			}
		}
		if err != nil {
			return err
		}
		want.from = end
	}
	return nil
}
