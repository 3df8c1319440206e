package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// The node of docs/design/measurements.md, and the factor by which the model shrinks all sizes but a row's.
const (
	modelReplicas = 307
	modelRowBytes = 1000
	modelScale    = 64
	modelRows     = 10_000_000_000 / modelRowBytes / modelScale
)

func TestTheBaseLevelFollowsTheFlushes(t *testing.T) {
	for budget, want := range map[int64]int64{16 << 20: 64 << 20, 1 << 30: 64 << 20, 4 << 30: 64 << 20, 64 << 30: 256 << 20} {
		shared := NewShared(SharedOptions{MemTableBudgetBytes: budget})
		if got := pebbleOptions(Options{MemTableBytes: shared.MemTableBytes(modelReplicas)}, nil, shared).LBaseMaxBytes; got != want {
			t.Errorf("a budget of %d bytes: got %d, want %d", budget, got, want)
		}
		must(t, shared.Close())
	}
}

// BenchmarkWriteAmplification counts the bytes that flushes and compactions write per byte of random
// overwrites. An iteration overwrites as many rows as half a replica has.
func BenchmarkWriteAmplification(b *testing.B) {
	const byAge = 3000 * modelRowBytes * 300 / modelReplicas // 3,000 rows/s for the five minutes of MaxUnflushed
	for _, machineGiB := range []int64{32, 128} {
		budget := machineGiB << 30 / 32 // the default of storage.memtable_bytes
		for _, flushBytes := range []int64{2 * budget / modelReplicas, byAge} {
			b.Run(fmt.Sprintf("machine=%dGiB/flush=%.1fMiB", machineGiB, float64(flushBytes)/(1<<20)), func(b *testing.B) {
				m, flushRows := newScaledReplica(b, budget), int(flushBytes/modelScale/modelRowBytes)
				m.overwrite(modelRows/3, flushRows) // fills the upper levels
				m.rows, m.flushes, m.runs = 0, 0, 0
				before := m.writtenBytes()
				for b.Loop() {
					m.overwrite(modelRows/2, flushRows)
				}
				b.ReportMetric(float64(m.writtenBytes()-before)/float64(m.rows*modelRowBytes), "amplification")
				b.ReportMetric(float64(m.runs)/float64(m.flushes), "sorted-runs")
			})
		}
	}
}

// scaledReplica is a Pebble in memory with an engine's options.
type scaledReplica struct {
	b         *testing.B
	db        *pebble.DB
	random    *rand.ChaCha8
	compacted chan struct{}

	rows, flushes int
	runs          int // summed over the flushes
}

// newScaledReplica returns a replica with all its rows in the last level.
func newScaledReplica(b *testing.B, budgetBytes int64) *scaledReplica {
	m := &scaledReplica{b: b, random: rand.NewChaCha8([32]byte{}), compacted: make(chan struct{}, 1)}
	shared := NewShared(SharedOptions{MemTableBudgetBytes: budgetBytes})
	opts := pebbleOptions(Options{MemTableBytes: shared.MemTableBytes(modelReplicas)}, vfs.NewMem(), shared)
	opts.LBaseMaxBytes /= modelScale
	for i := range opts.Levels {
		opts.Levels[i].TargetFileSize /= modelScale
	}
	opts.EventListener = &pebble.EventListener{CompactionEnd: func(pebble.CompactionInfo) { wake.Signal(m.compacted) }}
	var err error
	m.db, err = pebble.Open("", opts)
	must(b, err)
	b.Cleanup(func() { must(b, errors.Join(m.db.Close(), shared.Close())) })
	for i := range uint64(modelRows) {
		m.put(i)
	}
	must(b, m.db.Compact(nil, []byte{0xff}, false))
	return m
}

func (m *scaledReplica) put(row uint64) {
	var data [modelRowBytes]byte
	_, _ = m.random.Read(data[8:])
	binary.BigEndian.PutUint64(data[:], row)
	must(m.b, m.db.Set(data[:8], data[8:], pebble.NoSync))
	m.rows++
}

// overwrite lets the compactions finish after each flush, as on a node that keeps up with its writes.
func (m *scaledReplica) overwrite(rows, flushRows int) {
	for range rows / flushRows {
		for range flushRows {
			m.put(m.random.Uint64() % modelRows)
		}
		must(m.b, m.db.Flush())
		for m.db.Metrics().Compact.NumInProgress > 0 {
			select {
			case <-m.compacted:
			case <-time.After(time.Millisecond): // Pebble reports the end before it lowers the count
			}
		}
		m.flushes++
		m.runs += m.db.Metrics().ReadAmp()
	}
}

func (m *scaledReplica) writtenBytes() (n uint64) {
	for _, level := range m.db.Metrics().Levels {
		n += level.BytesFlushed + level.BytesCompacted
	}
	return n
}
