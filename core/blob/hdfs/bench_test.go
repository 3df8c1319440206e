package hdfs

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// One unit as backups have them: written and verified, and read back. The disk and the machine are shared with the DataNodes.
func BenchmarkUnit(b *testing.B) {
	const size = 64 << 20
	s, err := Open(b.Context(), Options{URL: "hdfs://" + cluster.Address + fmt.Sprintf("/bench/%d", time.Now().UnixNano()), User: hadoop.OSUser(), BlockBytes: 128 << 20})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	data := blobtest.Pattern(1, size)
	b.Run("create", func(b *testing.B) {
		b.SetBytes(size)
		for i := range b.N {
			name := fmt.Sprintf("%d/%d", b.N, i)
			if _, err := s.Create(b.Context(), name, blob.Bytes(data)); err != nil {
				b.Fatal(err)
			}
			if err := s.Remove(b.Context(), name); err != nil {
				b.Fatal(err)
			}
		}
	})
	if _, err := s.Create(b.Context(), "file", blob.Bytes(data)); err != nil {
		b.Fatal(err)
	}
	b.Run("read", func(b *testing.B) {
		b.SetBytes(size)
		for range b.N {
			r, err := s.Open(b.Context(), "file", 0, -1)
			if err != nil {
				b.Fatal(err)
			}
			if n, err := io.Copy(io.Discard, r); err != nil || n != size {
				b.Fatal(n, err)
			}
			r.Close()
		}
	})
	// What the library does alone, with nothing verified.
	c := s.client(b).Client
	b.Run("library/create", func(b *testing.B) {
		b.SetBytes(size)
		for i := range b.N {
			name := s.path(fmt.Sprintf("library-%d-%d", b.N, i))
			w, err := c.CreateFile(name, 1, 128<<20, 0o644)
			if err != nil {
				b.Fatal(err)
			}
			if _, err := w.Write(data); err != nil {
				b.Fatal(err)
			}
			for err := w.Close(); err != nil; err = w.Close() {
				time.Sleep(firstCloseWait)
			}
			if err := c.Remove(name); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("library/read", func(b *testing.B) {
		b.SetBytes(size)
		for range b.N {
			r, err := c.Open(s.path("file"))
			if err != nil {
				b.Fatal(err)
			}
			if n, err := io.Copy(io.Discard, r); err != nil || n != size {
				b.Fatal(n, err)
			}
			r.Close()
		}
	})
}
