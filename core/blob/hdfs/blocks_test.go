package hdfs

import (
	"bytes"
	"io"
	"testing"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
)

// Both workarounds depend on fields of the library, and only get slower without them.
func TestRangeIsNotExceeded(t *testing.T) {
	const block = 1 << 20
	s, data := open(t, options(t)), blobtest.Pattern(30, 3*block)
	if _, err := s.Create(t.Context(), "file", blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	c, n := superuser(t)
	for _, r := range [][2]int64{{0, 1}, {1000, 200_001}, {block - 700, block + 700}, {block + 5, 2 * block}} {
		from, to := r[0], r[1]
		file, err := c.Open(s.path("file"))
		if err == nil {
			err = limitTo(file, n, s.path("file"), from, to)
		}
		if err == nil {
			_, err = file.Seek(from, io.SeekStart)
		}
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, to-from)
		if _, err := io.ReadFull(file, got); err != nil || !bytes.Equal(got, data[from:to]) {
			t.Errorf("range %v: other bytes, or %v", r, err)
		}
		if !streaming(file) {
			t.Errorf("range %v: a good read looks like a damaged one", r)
		}
		if more, _ := io.Copy(io.Discard, file); more >= chunkBytes {
			t.Errorf("range %v: %d more bytes were sent", r, more)
		}
		_ = file.Close()
	}
}
