package sst

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/cespare/xxhash/v2"
	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/zeebo/xxh3"
)

var (
	// ErrCorrupt: the bytes are not what RocksDB has written.
	ErrCorrupt = errors.New("corrupt SSTable")
	// ErrUnsupported: RocksDB can write this, and it is not read here.
	ErrUnsupported = errors.New("not supported")
)

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrCorrupt, fmt.Errorf(format, args...))
}

// maxBlockBytes bounds a block, compressed or not: one row of the largest size, with room.
const maxBlockBytes = 160 << 20

// trailerBytes: the compression, and a checksum of four bytes.
const trailerBytes = 5

// handle is where a block lies, without its trailer.
type handle struct{ offset, size uint64 }

// readHandle reads a handle from the beginning of b, and returns what is behind it.
func readHandle(b []byte) (handle, []byte, error) {
	offset, b, err := uvarint(b)
	if err != nil {
		return handle{}, nil, err
	}
	size, b, err := uvarint(b)
	return handle{offset, size}, b, err
}

func uvarint(b []byte) (uint64, []byte, error) {
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, corrupt("a number is truncated")
	}
	return v, b[n:], nil
}

// prefixed reads bytes with their length in front.
func prefixed(b []byte) (text, rest []byte, err error) {
	n, b, err := uvarint(b)
	if err != nil {
		return nil, nil, err
	}
	if n > uint64(len(b)) {
		return nil, nil, corrupt("%d bytes declared, %d present", n, len(b))
	}
	return b[:n], b[n:], nil
}

// checksum of a block's data with the compression's byte behind it, by the kind that the footer names.
func checksum(kind byte, data []byte) (uint32, error) {
	switch kind {
	case 1:
		return maskedCRC(data), nil
	case 2:
		return xxh32(data), nil
	case 3:
		return uint32(xxhash.Sum64(data)), nil
	case 4:
		last := len(data) - 1
		return uint32(xxh3.Hash(data[:last])) ^ uint32(data[last])*0x6b9083d9, nil
	}
	return 0, corrupt("unknown checksum type %d", kind)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// maskedCRC is CRC32C as RocksDB stores it.
func maskedCRC(data []byte) uint32 {
	return bits.RotateLeft32(crc32.Checksum(data, castagnoli), 17) + 0xa282ead8
}

// buffers are used again from block to block, where they are large enough.
type buffers struct{ stored, plain []byte }

// readBlock reads, checks and decompresses a block. It lies in the buffers.
func (t *Table) readBlock(h handle, in *buffers) ([]byte, error) {
	if h.size > maxBlockBytes || h.offset > uint64(t.size) || h.size+trailerBytes > uint64(t.size)-h.offset {
		return nil, corrupt("a block of %d bytes at %d does not lie within the file, or is too large", h.size, h.offset)
	}
	n := int(h.size)
	buf := sized(&in.stored, n+trailerBytes)
	if _, err := t.from.ReadAt(buf, int64(h.offset)); err != nil {
		return nil, fmt.Errorf("read block at %d: %w", h.offset, err)
	}
	if t.checksum != 0 {
		sum, err := checksum(t.checksum, buf[:n+1])
		if err != nil {
			return nil, err
		}
		if t.context != 0 {
			sum += t.context ^ (uint32(h.offset) + uint32(h.offset>>32))
		}
		if sum != u32(buf[n+1:]) {
			return nil, corrupt("the block at %d does not match its checksum", h.offset)
		}
	}
	return t.decompress(buf[n], buf[:n], h, in)
}

func sized(buf *[]byte, n int) []byte {
	if cap(*buf) < n {
		*buf = make([]byte, n, n+n/4)
	}
	return (*buf)[:n]
}

// decompress undoes a compression of RocksDB. Since format 2 the length stands in front of all but Snappy.
func (t *Table) decompress(kind byte, data []byte, h handle, in *buffers) ([]byte, error) {
	if kind == 0 {
		return data, nil
	}
	var size uint64
	var err error
	if kind == 1 {
		var n int
		n, err = snappy.DecodedLen(data)
		size = uint64(n)
	} else if t.version < 2 {
		return nil, fmt.Errorf("%w: compression %d in a table of format %d", ErrUnsupported, kind, t.version)
	} else {
		size, data, err = uvarint(data)
	}
	if err != nil || size > maxBlockBytes || size < 4 || len(data) == 0 { // every block ends with four bytes
		return nil, corrupt("the block at %d has a wrong length: %d", h.offset, size)
	}
	out := sized(&in.plain, int(size))
	var n int
	switch kind {
	case 1:
		var whole []byte
		whole, err = snappy.Decode(out, data)
		n = len(whole)
	case 2: // without zlib's header
		n, err = io.ReadFull(flate.NewReader(bytes.NewReader(data)), out)
	case 4, 5:
		n, err = lz4.UncompressBlock(data, out)
	case 7:
		var whole []byte
		whole, err = zstdDecoder.DecodeAll(data, out[:0])
		n = len(whole)
		if n == len(out) {
			out = whole
		}
	default:
		return nil, fmt.Errorf("%w: compression %d", ErrUnsupported, kind)
	}
	if err != nil || n != len(out) {
		return nil, corrupt("the block at %d cannot be decompressed: %v", h.offset, err)
	}
	return out, nil
}

var zstdDecoder = func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxBlockBytes))
	if err != nil {
		panic(err) // the options are constants
	}
	return d
}()

// entries goes through a block: data, index, or what describes the table.
type entries struct {
	rest  []byte // what is still to be read
	key   []byte // of the entry that next has found
	value []byte
	// handles: the values are those of an index that leaves out what follows from the one before.
	handles  bool
	withKey  bool // a handle has the first key of its block behind it
	previous handle
}

func newEntries(block []byte) (*entries, error) {
	if len(block) < 4 {
		return nil, corrupt("a block is too short: length %d", len(block))
	}
	end := len(block) - 4
	packed := u32(block[end:])
	if packed>>31 != 0 { // there is a hash index behind the restarts
		end -= 2
		if end < 0 {
			return nil, corrupt("a block is too short: length %d", len(block))
		}
		end -= int(binary.LittleEndian.Uint16(block[end:]))
	}
	restarts := uint64(packed &^ (1 << 31))
	if end < 0 || restarts > uint64(end)/4 {
		return nil, corrupt("a block of %d bytes cannot have %d restart points", len(block), restarts)
	}
	return &entries{rest: block[:end-int(restarts)*4]}, nil
}

// next finds the next entry. false after the last one.
func (e *entries) next() (bool, error) {
	if len(e.rest) == 0 {
		return false, nil
	}
	shared, rest, err := uvarint(e.rest)
	if err != nil {
		return false, err
	}
	own, rest, err := uvarint(rest)
	if err != nil {
		return false, err
	}
	var size uint64
	if !e.handles {
		if size, rest, err = uvarint(rest); err != nil {
			return false, err
		}
	}
	if shared > uint64(len(e.key)) || own > uint64(len(rest)) || size > uint64(len(rest))-own {
		return false, corrupt("an entry does not lie within its block")
	}
	e.key = append(e.key[:shared], rest[:own]...)
	rest = rest[own:]
	if e.handles {
		e.rest, err = e.handle(rest, shared == 0)
		return err == nil, err
	}
	e.value, e.rest = rest[:size], rest[size:]
	return true, nil
}

// handle reads an entry's handle, whole or as a difference from the one before.
func (e *entries) handle(b []byte, whole bool) (rest []byte, err error) {
	if whole {
		e.previous, b, err = readHandle(b)
	} else {
		delta, n := binary.Varint(b)
		if n <= 0 {
			return nil, corrupt("a number is truncated")
		}
		e.previous.offset += e.previous.size + trailerBytes
		e.previous.size += uint64(delta)
		b = b[n:]
	}
	if err == nil && e.withKey {
		_, b, err = prefixed(b)
	}
	return b, err
}

// indexHandle is that of the entry that next has found in an index.
func (e *entries) indexHandle() (handle, error) {
	if e.handles {
		return e.previous, nil
	}
	h, _, err := readHandle(e.value)
	return h, err
}
