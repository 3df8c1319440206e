package transport

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// Kinds of frames. The numbers are part of the format.
const (
	kindMessages   byte = 1
	kindHeartbeats byte = 2

	kindSnapshotHeader   byte = 16
	kindSnapshotAccept   byte = 17
	kindSnapshotChunk    byte = 18
	kindSnapshotFile     byte = 19
	kindSnapshotEnd      byte = 20
	kindSnapshotProgress byte = 21
	kindSnapshotResult   byte = 22
)

const (
	// frameHeaderBytes: u32 payload length | u8 kind | u32 CRC32C of the payload | u32 CRC32C of the nine bytes before.
	// The header has a checksum of its own: a damaged length would otherwise swallow everything behind it, and on a quiet
	// connection it would take minutes to find out.
	frameHeaderBytes = 13

	// frameTargetBytes is where a raft frame is closed and the next one begun.
	frameTargetBytes = 64 << 10

	readBufferBytes = 64 << 10
	// keepBufferBytes is the largest buffer that is kept after a burst.
	keepBufferBytes = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sealFrame fills in the header of a frame; buf is the header's space and the payload.
func sealFrame(buf []byte, kind byte) {
	payload := buf[frameHeaderBytes:]
	binary.BigEndian.PutUint32(buf, uint32(len(payload)))
	buf[4] = kind
	binary.BigEndian.PutUint32(buf[5:], crc32.Checksum(payload, castagnoli))
	binary.BigEndian.PutUint32(buf[9:], crc32.Checksum(buf[:9], castagnoli))
}

// frame is one frame as it was read. The payload is valid until the next one is read.
type frame struct {
	kind    byte
	payload []byte
}

// frameReader cuts a stream into frames. It reads as much as there is, and its buffer grows only as bytes arrive: a length that is
// announced and not sent costs nothing.
type frameReader struct {
	src io.Reader
	// limit says how long the payload of a kind may be; negative means that the kind must not occur.
	limit  func(kind byte) int
	buf    []byte
	lo, hi int // what was read and not yet returned is buf[lo:hi]
}

func newFrameReader(src io.Reader, limit func(kind byte) int) *frameReader {
	return &frameReader{src: src, limit: limit, buf: make([]byte, readBufferBytes)}
}

// next blocks until a whole frame is there. The error is io.EOF only between frames, and wraps ErrCorrupt or ErrTooLarge when the
// stream makes no sense; it cannot be read on after an error.
func (r *frameReader) next() (frame, error) {
	r.shrink()
	if err := r.fill(frameHeaderBytes); err != nil {
		return frame{}, err
	}
	f, length, sum, err := r.header()
	if err != nil {
		return frame{}, err
	}
	if err := r.fill(frameHeaderBytes + length); err != nil {
		return frame{}, noEOF(err)
	}
	f.payload = r.buf[r.lo+frameHeaderBytes : r.lo+frameHeaderBytes+length]
	r.lo += frameHeaderBytes + length
	if crc32.Checksum(f.payload, castagnoli) != sum {
		return frame{}, fmt.Errorf("%w: checksum of a frame of kind %d with %d bytes", ErrCorrupt, f.kind, length)
	}
	return f, nil
}

// buffered says whether next returns without reading.
func (r *frameReader) buffered() bool {
	have := r.hi - r.lo
	return have >= frameHeaderBytes && uint64(have) >= frameHeaderBytes+uint64(binary.BigEndian.Uint32(r.buf[r.lo:]))
}

// header checks the header at lo, which has been read.
func (r *frameReader) header() (f frame, length int, sum uint32, err error) {
	h := r.buf[r.lo : r.lo+frameHeaderBytes]
	if crc32.Checksum(h[:9], castagnoli) != binary.BigEndian.Uint32(h[9:]) {
		return frame{}, 0, 0, fmt.Errorf("%w: checksum of a frame header", ErrCorrupt)
	}
	f.kind = h[4]
	announced, limit := binary.BigEndian.Uint32(h), r.limit(f.kind)
	if limit < 0 {
		return frame{}, 0, 0, fmt.Errorf("%w: unexpected frame of kind %d", ErrCorrupt, f.kind)
	}
	if uint64(announced) > uint64(limit) {
		return frame{}, 0, 0, fmt.Errorf("frame of kind %d with %d bytes, at most %d: %w", f.kind, announced, limit, ErrTooLarge)
	}
	return f, int(announced), binary.BigEndian.Uint32(h[5:]), nil
}

// fill reads until n bytes are there.
func (r *frameReader) fill(n int) error {
	for r.hi-r.lo < n {
		r.makeRoom()
		got, err := r.src.Read(r.buf[r.hi:])
		r.hi += got
		if err != nil && r.hi-r.lo < n {
			if r.hi > r.lo {
				err = noEOF(err)
			}
			return err
		}
	}
	return nil
}

// makeRoom leaves space behind hi: by moving what is there to the front, or by doubling a buffer that is full.
func (r *frameReader) makeRoom() {
	switch {
	case r.lo == r.hi:
		r.lo, r.hi = 0, 0
	case r.hi == len(r.buf) && r.lo > 0:
		r.hi = copy(r.buf, r.buf[r.lo:r.hi])
		r.lo = 0
	case r.hi == len(r.buf):
		r.buf = append(r.buf, make([]byte, len(r.buf))...)
	}
}

// shrink lets go of a buffer that grew for one big frame.
func (r *frameReader) shrink() {
	if r.lo == r.hi && len(r.buf) > keepBufferBytes {
		r.buf = make([]byte, readBufferBytes)
		r.lo = 0
		r.hi = 0
	}
}

// noEOF is for a stream that ends in the middle of something.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
