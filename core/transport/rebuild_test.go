package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// sendOffering sends a snapshot to node 2 with an offer of a hash.
func sendOffering(ctx context.Context, from *node, offer string, h SnapshotHeader, dir string) error {
	conn, err := from.dialStream(ctx, 2, snapshotStream)
	if err != nil {
		return err
	}
	s := &snapshotSender{t: from.Transport, conn: conn, header: h, dir: dir, hash: offer, answers: make(chan answerFrame), gone: make(chan struct{})}
	return s.run(ctx)
}

// An older sender offers no hash, and an older receiver does not know the offered one.
func TestSnapshotHashIsNegotiated(t *testing.T) {
	h, dir := makeSnapshot(t, 1000, 0)
	for _, offer := range []string{"", "unknown", hashXXH64} {
		nodes := loopbackNodes(t, 2, nil)
		nodes[1].dir = t.TempDir()
		testenv.Must(t, sendOffering(t.Context(), nodes[0], offer, h, dir))
	}
}

func TestSnapshotEndsAtADamagedFile(t *testing.T) {
	h, dir := makeSnapshot(t, 1000)
	h.Open = func(string) (io.ReadCloser, error) {
		r, w := io.Pipe()
		return r, w.CloseWithError(damage.ErrTable)
	}
	nodes := loopbackNodes(t, 2, nil)
	nodes[1].dir = t.TempDir()
	if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); !errors.Is(err, damage.ErrTable) || (<-nodes[1].finished).err == nil {
		t.Error(err)
	}
}

// checkpointOfRows writes some 64 MiB of rows, whose values of 256 bytes compress to a half.
func checkpointOfRows(b *testing.B) (SnapshotHeader, string) {
	e, err := engine.Open(b.TempDir(), engine.Options{MemTableBytes: 64 << 20})
	testenv.Must(b, err)
	value, rng := make([]byte, 256), rand.NewChaCha8([32]byte{})
	for i := range 440 {
		batch := e.NewBatch()
		for j := range 1000 {
			_, _ = rng.Read(value[:128])
			batch.Put(keys.Encode(fmt.Appendf(nil, "%04d%04d", i, j), nil), mutation.Value{Data: value})
		}
		batch.SetApplied(engine.Applied{Index: uint64(i + 1), Term: 1})
		testenv.Must(b, e.Commit(batch))
		batch.Close()
	}
	h, dir := SnapshotHeader{Group: group}, filepath.Join(b.TempDir(), "snapshot")
	testenv.Must(b, errors.Join(e.Checkpoint(dir), e.Close()))
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		info, _ := entry.Info()
		h.Files, h.TotalBytes = append(h.Files, FileInfo{Name: info.Name(), Bytes: info.Size()}), h.TotalBytes+info.Size()
	}
	return h, dir
}

// BenchmarkRebuild reports the CPU time that sender and receiver together spend on a snapshot.
func BenchmarkRebuild(b *testing.B) {
	h, dir := checkpointOfRows(b)
	for _, c := range []struct {
		name, offer string
		verified    bool
	}{{"sha256", "", false}, {"xxh64", hashXXH64, false}, {"xxh64-verified", hashXXH64, true}} {
		b.Run(c.name, func(b *testing.B) {
			if c.verified {
				h.Open = func(path string) (io.ReadCloser, error) { return damage.OpenChecked(engine.OSFS, path) }
			}
			nodes, began := loopbackNodes(b, 2, nil), testenv.CPUTime()
			for b.Loop() {
				nodes[1].dir = b.TempDir()
				testenv.Must(b, sendOffering(b.Context(), nodes[0], c.offer, h, dir))
				if got := <-nodes[1].finished; c.verified {
					e, err := engine.Open(got.dir, engine.Options{ReadOnly: true})
					testenv.Must(b, err)
					testenv.Must(b, errors.Join(e.Scrub(damage.Unpaced), e.Close()))
				}
				testenv.Must(b, os.RemoveAll(nodes[1].dir))
			}
			b.ReportMetric((testenv.CPUTime()-began).Seconds()*(1<<30)/float64(h.TotalBytes)/float64(b.N), "cpu-s/GiB")
		})
	}
}
