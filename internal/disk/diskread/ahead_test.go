package diskread

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
)

var errBadSector = errors.New("bad sector")

// countingFile has unreadable bytes from bad on, unless that is 0.
type countingFile struct {
	content []byte
	bad     int64
	reads   int
}

func (f *countingFile) ReadAt(p []byte, off int64) (int, error) {
	if f.reads++; f.bad > 0 && off+int64(len(p)) > f.bad {
		return copy(p, f.content[min(off, f.bad):f.bad]), errBadSector
	}
	return bytes.NewReader(f.content).ReadAt(p, off)
}

func randomFile(size int) *countingFile {
	f := &countingFile{content: make([]byte, size)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(f.content)
	return f
}

func TestAheadReadsLikeTheFile(t *testing.T) {
	for _, bad := range []int64{0, 150_001} {
		f, random := randomFile(200_000), rand.New(rand.NewPCG(1, 2))
		f.bad = bad
		r, off := Ahead(f, int64(len(f.content))), int64(0)
		for range 20_000 {
			if random.IntN(20) == 0 || off > int64(len(f.content)) {
				off = random.Int64N(int64(len(f.content)))
			}
			size := 1 + random.IntN([]int{100, 5000, 2 * aheadBytes}[random.IntN(3)])
			got, want := make([]byte, size), make([]byte, size)
			n, err := r.ReadAt(got, off)
			m, wantErr := f.ReadAt(want, off)
			if !bytes.Equal(got[:n], want[:m]) || !errors.Is(err, wantErr) {
				t.Fatalf("%d bytes at %d: got %d and %v, want %d and %v", size, off, n, err, m, wantErr)
			}
			off += int64(size)
		}
	}
}

func TestAheadCombinesConsecutiveReads(t *testing.T) {
	const size, block = 1 << 20, 4 << 10
	f := randomFile(size)
	r := io.NewSectionReader(Ahead(f, size), 0, size)
	if _, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, make([]byte, block)); err != nil || f.reads != size/aheadBytes {
		t.Errorf("%d reads of the file, want %d: %v", f.reads, size/aheadBytes, err)
	}
}
