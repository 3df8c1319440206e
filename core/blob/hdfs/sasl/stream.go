package sasl

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

const (
	lengthBytes       = 4        // before each frame
	maxHandshakeBytes = 64 << 10 // of one message from a server that is not yet authenticated

	// wrapBytes is more than any mechanism adds to a frame's content.
	wrapBytes = 128
	// A peer announces the longest frame that it takes. A shorter limit than this one is an error.
	minPeerFrameBytes = 2 * wrapBytes
	// defaultFrameBytes is the limit that Java announces, and the longest frame that is sent.
	defaultFrameBytes = 64 << 10
)

// layer protects the frames of one connection. wrap and unwrap share no mutable state.
type layer interface {
	// wrap appends the protected form of content to frame.
	wrap(frame, content []byte) ([]byte, error)
	// unwrap verifies a frame and returns its content. It may overwrite and alias the frame.
	unwrap(frame []byte) ([]byte, error)
}

// stream carries bytes in frames, each preceded by its length.
type stream struct {
	conn         io.ReadWriter
	layer        layer
	sendBytes    int // of content in one frame
	receiveBytes int // of one frame

	in, ready []byte // the last frame received, and its content that is not yet read
	readErr   error  // final (S2)
	out       []byte
}

func newStream(conn io.ReadWriter, l layer, peerFrameBytes, receiveBytes int) (io.ReadWriter, error) {
	if peerFrameBytes < minPeerFrameBytes {
		return nil, fmt.Errorf("%w: the server takes frames of only %d bytes", errMalformed, peerFrameBytes)
	}
	sendBytes := min(peerFrameBytes, defaultFrameBytes) - wrapBytes
	return &stream{conn: conn, layer: l, sendBytes: sendBytes, receiveBytes: receiveBytes}, nil
}

func (s *stream) Read(p []byte) (int, error) {
	for len(s.ready) == 0 && len(p) > 0 {
		if s.readErr != nil {
			return 0, s.readErr
		}
		s.ready, s.readErr = s.next()
	}
	n := copy(p, s.ready)
	s.ready = s.ready[n:]
	return n, nil
}

func (s *stream) next() ([]byte, error) {
	frame, err := readFrame(s.conn, s.in, s.receiveBytes)
	if err != nil {
		return nil, err
	}
	s.in = frame
	if cap(frame) > 4*defaultFrameBytes { // a rare long frame must not pin its memory
		s.in = nil
	}
	content, err := s.layer.unwrap(frame)
	if err != nil {
		return nil, fmt.Errorf("verify a protected message from the server: %w", err)
	}
	return content, nil
}

func (s *stream) Write(p []byte) (n int, err error) {
	for content := range slices.Chunk(p, s.sendBytes) {
		if s.out, err = s.layer.wrap(append(s.out[:0], make([]byte, lengthBytes)...), content); err != nil {
			return n, err
		}
		binary.BigEndian.PutUint32(s.out, uint32(len(s.out)-lengthBytes))
		if _, err := s.conn.Write(s.out); err != nil {
			return n, err
		}
		n += len(content)
	}
	return n, nil
}

// readFrame reads a length and that many bytes, reusing buffer.
func readFrame(r io.Reader, buffer []byte, limit int) ([]byte, error) {
	var length [lengthBytes]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return nil, err
	}
	return readBounded(r, buffer, uint64(binary.BigEndian.Uint32(length[:])), limit)
}

// readBounded reads length bytes, reusing buffer (S3).
func readBounded(r io.Reader, buffer []byte, length uint64, limit int) ([]byte, error) {
	if length > uint64(limit) {
		return nil, fmt.Errorf("%w: it announces %d bytes, and the limit is %d", errMalformed, length, limit)
	}
	buffer = buffer[:0]
	for have := 0; have < int(length); have = len(buffer) {
		step := min(int(length)-have, max(have, 2*defaultFrameBytes))
		buffer = slices.Grow(buffer, step)[:have+step]
		if _, err := io.ReadFull(r, buffer[have:]); err == io.EOF {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}
	}
	return buffer, nil
}
