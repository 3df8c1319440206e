package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble"
)

// Pebble's write-ahead log is a sequence of blocks. A record consists of one or more chunks. No
// chunk crosses the end of a block, and a remainder too small for a header stays empty. A chunk is:
//
//	u32 LE checksum | u16 LE length | u8 kind | u32 LE number of the log file | payload
//
// The checksum covers the bytes after the length. Files are reused under a new number, so a chunk
// with another number is a leftover. A closed file ends with a header that has the next number, and
// length and checksum 0.
const (
	walBlockBytes  = 32 << 10
	walHeaderBytes = 11
	walHeadBytes   = 128 // prefix of a record that is kept; enough for a batch's first operation
)

// Kinds of chunks, by their position in the record.
const (
	walFull   = 5
	walFirst  = 6
	walMiddle = 7
	walLast   = 8
)

// walEnd describes how a file ends.
type walEnd struct {
	// closed is true if the file was closed and synced cleanly.
	closed bool
	// proven is the number of synced batches that chunks after the end prove to have been on disk.
	// If fewer precede the end, the file is corrupt there, rather than torn.
	proven uint64
}

// walReader reads the batch numbers from one write-ahead file. The file's end is where Pebble's
// replay would stop; the reader searches the bytes after it for intact chunks.
type walReader struct {
	src   io.Reader
	log   uint32
	visit func(batchNumbers) error

	block  [walBlockBytes]byte
	n      int
	head   []byte // of the record that is being read
	inside bool   // between the first and the last chunk of a record
	lost   bool   // past the end
	end    walEnd
}

// readWAL calls visit with the numbers of each whole record, in order, up to the end or the first error.
func readWAL(src io.Reader, log uint32, visit func(batchNumbers) error) (walEnd, error) {
	r := &walReader{src: src, log: log, visit: visit}
	for {
		n, err := io.ReadFull(src, r.block[:])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return walEnd{}, err
		}
		r.n = n
		if err := r.readBlock(); err != nil {
			return walEnd{}, err
		}
		if n < walBlockBytes {
			return r.end, nil
		}
	}
}

func (r *walReader) readBlock() error {
	for at := 0; at+walHeaderBytes <= r.n; {
		c, ok := r.chunkAt(at)
		switch {
		case !ok:
			r.lose(at)
			at++ // a damaged header does not say where the next one is
			continue
		case r.lost:
			r.find(c)
		default:
			if err := r.take(c); err != nil {
				return err
			}
		}
		at += walHeaderBytes + len(c.payload)
	}
	return nil
}

// lose marks the end of the file at offset at, which has no valid chunk.
func (r *walReader) lose(at int) {
	if r.lost {
		return
	}
	r.lost = true
	h := r.block[at : at+walHeaderBytes]
	r.end.closed = string(h[:7]) == "\x00\x00\x00\x00\x00\x00\x05" && binary.LittleEndian.Uint32(h[7:]) == r.log+1
}

type walChunk struct {
	kind    byte
	payload []byte
}

// chunkAt returns the chunk at an offset of the block, or false if this file has no valid one there.
func (r *walReader) chunkAt(at int) (walChunk, bool) {
	h := r.block[at : at+walHeaderBytes]
	kind := h[6]
	if kind < walFull || kind > walLast || binary.LittleEndian.Uint32(h[7:]) != r.log {
		return walChunk{}, false
	}
	end := at + walHeaderBytes + int(binary.LittleEndian.Uint16(h[4:]))
	if end > r.n || binary.LittleEndian.Uint32(h) != maskedChecksum(r.block[at+6:end]) {
		return walChunk{}, false
	}
	return walChunk{kind: kind, payload: r.block[at+walHeaderBytes : end]}, true
}

// maskedChecksum is the write-ahead log's CRC, masked so that checksums in the data cannot mimic it.
func maskedChecksum(p []byte) uint32 {
	sum := crc32.Checksum(p, castagnoli)
	return (sum>>15 | sum<<17) + 0xa282ead8
}

// take adds a chunk to the record that is being read.
func (r *walReader) take(c walChunk) error {
	begins := c.kind == walFull || c.kind == walFirst
	if begins == r.inside {
		return fmt.Errorf("%w: a chunk of kind %d is out of place", ErrCorrupt, c.kind)
	}
	if begins {
		r.head = r.head[:0]
	}
	r.head = append(r.head, c.payload[:min(len(c.payload), walHeadBytes-len(r.head))]...)
	r.inside = c.kind == walFirst || c.kind == walMiddle
	if r.inside {
		return nil
	}
	numbers, err := batchHead(r.head)
	if err != nil {
		return err
	}
	return r.visit(numbers)
}

// find looks for batch numbers in a chunk after the end.
func (r *walReader) find(c walChunk) {
	if c.kind != walFull && c.kind != walFirst {
		return
	}
	if numbers, err := batchHead(c.payload); err == nil {
		r.end.proven = max(r.end.proven, numbers.durable())
	}
}

// batchHeaderBytes precede the operations of a batch.
const batchHeaderBytes = 12

// batchHead decodes the first operation of a batch. p may be only a prefix of the batch.
func batchHead(p []byte) (batchNumbers, error) {
	if len(p) <= batchHeaderBytes {
		return batchNumbers{}, fmt.Errorf("%w: batch of %d bytes", ErrCorrupt, len(p))
	}
	kind, key, value, _, ok := cutOperation(p[batchHeaderBytes:])
	if !ok || kind != pebble.InternalKeyKindSet || string(key) != string(batchKey) {
		return batchNumbers{}, fmt.Errorf("%w: a batch does not begin with its numbers", ErrCorrupt)
	}
	return decodeBatchNumbers(value)
}

// cutOperation splits a set or a range deletion off the front of p. Pebble's own batch reader panics on
// a batch that is truncated inside an operation.
func cutOperation(p []byte) (kind pebble.InternalKeyKind, key, value, rest []byte, ok bool) {
	if key, rest, ok = cutString(p[1:]); ok {
		value, rest, ok = cutString(rest)
	}
	return pebble.InternalKeyKind(p[0]), key, value, rest, ok
}

// cutString splits a length-prefixed string off the front of p.
func cutString(p []byte) (s, rest []byte, ok bool) {
	n, w := binary.Uvarint(p)
	if w <= 0 || n > uint64(len(p)-w) {
		return nil, nil, false
	}
	return p[w : w+int(n)], p[w+int(n):], true
}
