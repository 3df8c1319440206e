package rpc

import "io"

const (
	minChunkBytes = 4 << 10
	maxChunkBytes = 64 << 10
	// minRoomBytes is the least room that a read is given.
	minRoomBytes = 512
)

// frames cuts a stream into frames. They alias chunks that are never written to twice, so that a frame stays valid for as long as anybody
// holds it, at the price of one allocation per chunk instead of one per frame.
type frames struct {
	src      io.Reader
	size     func(b []byte, maxBytes int) (int, error) // of the frame that starts with b; 0 = b is too short to tell
	maxBytes int

	buf   []byte // read and not cut; its capacity ends with the chunk
	want  int    // size of the frame that buf starts with, 0 = not known
	chunk int    // size of the last chunk
	reads int    // into the last chunk
}

// cut returns the next frame, or nil when it is not there as a whole.
func (f *frames) cut() ([]byte, error) {
	if f.want == 0 && len(f.buf) > 0 {
		n, err := f.size(f.buf, f.maxBytes)
		if err != nil {
			return nil, err
		}
		f.want = n
	}
	if f.want == 0 || len(f.buf) < f.want {
		return nil, nil
	}
	frame := f.buf[:f.want:f.want]
	f.buf, f.want = f.buf[f.want:], 0
	return frame, nil
}

// partial says whether a frame has begun.
func (f *frames) partial() bool { return len(f.buf) > 0 }

// fill reads once.
func (f *frames) fill() error {
	if cap(f.buf)-len(f.buf) < f.room() {
		f.grow()
	}
	n, err := f.src.Read(f.buf[len(f.buf):cap(f.buf)])
	f.buf = f.buf[:len(f.buf)+n]
	f.reads++
	if n > 0 {
		return nil
	}
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// room is how many bytes the next read must have room for.
func (f *frames) room() int {
	if f.want > len(f.buf) {
		return min(f.want-len(f.buf), minRoomBytes)
	}
	return minRoomBytes
}

// grow moves to a new chunk. A frame that announces more than a chunk gets its room as it arrives, not on its word alone.
func (f *frames) grow() {
	f.adapt()
	size := max(f.chunk, len(f.buf)+minRoomBytes)
	if f.want > size {
		size = f.earned()
	}
	next := make([]byte, len(f.buf), size)
	copy(next, f.buf)
	f.buf, f.reads = next, 0
}

// earned is how large a chunk the frame that has begun may get, by what has arrived of it.
func (f *frames) earned() int { return min(f.want, max(maxChunkBytes, 2*len(f.buf))) }

// adapt makes chunks larger while single reads fill them, and smaller again when many small ones do: an idle connection holds little.
func (f *frames) adapt() {
	switch {
	case f.chunk == 0:
		f.chunk = minChunkBytes
	case f.reads <= 2:
		f.chunk = min(2*f.chunk, maxChunkBytes)
	case f.reads > 16:
		f.chunk = max(f.chunk/2, minChunkBytes)
	}
}
