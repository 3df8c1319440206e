package rowfile

import (
	"bytes"
	"fmt"
	"io"

	"github.com/pegasuskv/pegasus/bulkload/set"
)

const (
	// peekBytes is the least that a window holds after fill. A header must end within it.
	peekBytes = 256 << 10
	// maxRecordBytes bounds the text of one CSV row: the largest row in hex, and as much in unused columns.
	maxRecordBytes = 4 * set.MaxRowBytes
	// maxJSONBytes bounds one line of JSON, in which a control character takes six bytes.
	maxJSONBytes = 6*set.MaxRowBytes + 2<<20
)

// window buffers the unread part of a text, up to limit bytes of it.
type window struct {
	from  io.Reader
	limit int
	buf   []byte
	data  []byte // the unread part of buf
	eof   bool   // data reaches the end of the text
}

// reset starts another text and keeps the buffer.
func (w *window) reset(from io.Reader) error {
	w.from = from
	w.limit = maxRecordBytes
	w.data = nil
	w.eof = false
	return w.fill()
}

// full reports whether fill cannot add to the data, although the text continues.
func (w *window) full() bool { return !w.eof && len(w.data) >= w.limit }

// fill reads more text. It invalidates slices of the data.
func (w *window) fill() error {
	if w.eof {
		return nil
	}
	if size := min(max(2*len(w.data), peekBytes), w.limit); size > len(w.buf) {
		w.buf = make([]byte, min(max(size, 2*len(w.buf)), w.limit))
	}
	n := copy(w.buf, w.data)
	var err error
	for n < len(w.buf) && err == nil { // io.ReadFull would report a short text like a truncated one
		var more int
		more, err = w.from.Read(w.buf[n:])
		n += more
	}
	w.data, w.eof = w.buf[:n], err == io.EOF
	if w.eof {
		return nil
	}
	return err
}

// line consumes a line and returns it with its line feed, if it has one. number is for the error.
func (w *window) line(number int64) ([]byte, error) {
	for {
		n := bytes.IndexByte(w.data, '\n') + 1
		if n == 0 && w.eof {
			if n = len(w.data); n == 0 {
				return nil, io.EOF
			}
		}
		if n > 0 {
			line := w.data[:n]
			w.data = w.data[n:]
			return line, nil
		}
		if w.full() {
			return nil, fmt.Errorf("line %d is longer than %d MiB: want one row per line, ending in a line feed",
				number, w.limit>>20)
		}
		if err := w.fill(); err != nil {
			return nil, err
		}
	}
}
