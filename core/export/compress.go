package export

import (
	"fmt"
	"net/url"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/pegasuskv/pegasus/internal/basics/compress"
)

// A reader asks for compressed frames in the URL, where releases up to 0.4.0 ignore what they do not know.
const compressionParameter, zstdName = "compression", "zstd"

var decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(MaxFrameBytes))
})

// Negotiate makes the Writer compress its rows if the query of the request's URL asks for that.
func (w *Writer) Negotiate(query url.Values) {
	if query.Get(compressionParameter) == zstdName {
		w.compressor = new(compressor)
	}
}

// compressor compresses the frames of one export.
type compressor struct {
	gate       compress.Gate
	plain, out []byte
}

// frame returns the type and payload of a frame of rows, valid until the next call. A nil compressor changes nothing.
func (c *compressor) frame(head, rows []byte) (kind byte, parts [][]byte, err error) {
	if size := len(head) + len(rows); c != nil && c.gate.Try(size) {
		c.plain = append(append(c.plain[:0], head...), rows...)
		if c.out, err = compress.Zstd(c.out[:0], c.plain); err != nil {
			return 0, nil, fmt.Errorf("compress rows: %w", err)
		}
		c.gate.Note(size, len(c.out))
		if len(c.out) < size {
			return frameZstdRows, [][]byte{c.out}, nil
		}
	}
	return frameRows, [][]byte{head, rows}, nil
}

func (r *Reader) parseCompressed(payload []byte) (*Frame, error) {
	d, err := decoder()
	if err != nil {
		return nil, err
	}
	body, err := d.DecodeAll(payload, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: compressed rows: %w", ErrCorrupt, err)
	}
	return r.parse(body)
}
