package rowfile

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	byteOrderMark = "\ufeff"
	// maxZstdWindow bounds the memory of the decoder. It is the zstd tool's default limit too.
	maxZstdWindow = 128 << 20
)

// compressions names the supported kinds by their file extensions.
var compressions = map[string]string{".gz": "gzip", ".zst": "zstd", ".zstd": "zstd", ".bz2": "bzip2"}

var bzip2Magic = regexp.MustCompile(`^BZh[1-9](1AY&SY|\x17rE8P)`)

// counted reports the bytes that are read from a file.
type counted struct {
	io.Reader
	told func(int64)
}

func (c counted) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	if c.told != nil {
		c.told(int64(n))
	}
	return n, err
}

// openText decompresses and decodes a file into w. An empty format is detected from the content.
func openText(in *input, f io.Reader, w *window) (reader, error) {
	stored := bufio.NewReaderSize(counted{f, in.opts.Read}, 64<<10)
	text, err := decompressed(in, stored)
	if err != nil {
		return nil, err
	}
	utf8, err := decoded(text)
	if err != nil {
		return nil, err
	}
	if err := w.reset(utf8); err != nil {
		return nil, err
	}
	if in.Format == "" {
		in.Format = "csv"
		if bytes.HasPrefix(bytes.TrimLeft(w.data, "[ \t\r\n"), []byte("{")) {
			in.Format = "jsonl"
		}
	}
	if in.Format == "csv" || in.Format == "tsv" {
		return newCSVReader(in, w)
	}
	return newJSONReader(in, w)
}

// decompressed goes by the file's first bytes, or else by its name, so that a damaged file is an error.
func decompressed(in *input, stored *bufio.Reader) (*bufio.Reader, error) {
	start, err := stored.Peek(10)
	if err != nil && err != io.EOF {
		return nil, err
	}
	kind := compressions[strings.ToLower(filepath.Ext(in.File))]
	switch magic := string(start); {
	case strings.HasPrefix(magic, "\x1f\x8b"):
		kind = "gzip"
	case strings.HasPrefix(magic, "\x28\xb5\x2f\xfd"), strings.HasPrefix(magic, "\x50\x2a\x4d\x18"):
		kind = "zstd"
	case bzip2Magic.MatchString(magic):
		kind = "bzip2"
	case strings.HasPrefix(magic, "PK\x03\x04"), strings.HasPrefix(magic, "\xfd7zXZ"):
		return nil, errors.New("it is a zip, Excel or xz file: unpack it, or export it as CSV")
	case strings.HasPrefix(magic, parquetMagic+"\x15"):
		return nil, errors.New("it is a Parquet file: use --format parquet")
	}
	var text io.Reader
	switch kind {
	case "":
		return stored, nil
	case "gzip":
		text, err = gzip.NewReader(stored)
	case "zstd": // without concurrency the decoder starts no goroutine, and needs no Close
		text, err = zstd.NewReader(stored, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
	case "bzip2":
		text, err = bzip2.NewReader(stored), nil
	}
	if err == io.EOF || len(start) == 0 {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, fmt.Errorf("decompress %s: %w", kind, err)
	}
	return bufio.NewReader(decompressor{text, kind}), nil
}

// decompressor names the compression in errors.
type decompressor struct {
	io.Reader
	kind string
}

func (d decompressor) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	switch {
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		err = fmt.Errorf("its zstd window exceeds %d MiB: pipe zstd -dc --long=31 into --input -", maxZstdWindow>>20)
	case err != nil && err != io.EOF:
		err = fmt.Errorf("decompress %s: %w", d.kind, err)
	}
	return n, err
}

// decoded follows a byte order mark, and removes it.
func decoded(from *bufio.Reader) (io.Reader, error) {
	start, err := from.Peek(4)
	if err != nil && err != io.EOF {
		return nil, err
	}
	switch mark := string(start); {
	case strings.HasPrefix(mark, byteOrderMark):
		_, err := from.Discard(len(byteOrderMark))
		return from, err
	case mark == "\xff\xfe\x00\x00", mark == "\x00\x00\xfe\xff":
		return nil, errors.New("it is UTF-32: save it as UTF-8")
	case strings.HasPrefix(mark, "\xff\xfe"), strings.HasPrefix(mark, "\xfe\xff"):
		return transform.NewReader(from, unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder()), nil
	case bytes.IndexByte(start, 0) >= 0:
		return nil, errors.New("it is not text, or is UTF-16 without a byte-order mark: save it as UTF-8")
	}
	return from, nil
}
