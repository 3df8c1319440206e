package archive

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// BenchmarkReplay replays rows of 1 KiB, written to random keys, out of segments of 16 MiB.
func BenchmarkReplay(b *testing.B) {
	f := newFixture(b)
	const segments, perSegment, batch = 16, 256, 64
	rng := rand.New(rand.NewPCG(1, 1))
	content := rand.NewChaCha8([32]byte{1}) // which does not compress
	index := uint64(7)
	for range segments {
		records := make([]stream.Record, perSegment)
		for i := range records {
			records[i] = f.record(index, index+1)
			index++
			at := f.stamp(index)
			var all mutation.Batch
			all.TS = at
			for range batch {
				value := make([]byte, 1<<10)
				_, _ = content.Read(value)
				key := keys.Encode(fmt.Appendf(nil, "user%09d", rng.IntN(1<<20)), []byte("s"))
				all.Mutations = append(all.Mutations, mutation.Mutation{
					Op: mutation.OpPut, Key: key, Timetag: hlc.NewTimetag(at, 1, false), Value: value,
				})
			}
			var e mutation.Builder
			e.Add(&all)
			records[i].Body = e.Seal(mutation.KindData, 1, at, 0)
		}
		f.segment(records...)
	}
	t := users(f.base)
	base := filepath.Join(b.TempDir(), "base")
	must(b, f.store.Fetch(b.Context(), t.Partitions[0].Files, base, store.FetchOptions{}))
	b.ResetTimer()
	bytes, began := int64(0), testenv.CPUTime()
	for i := range b.N {
		h, err := Find(b.Context(), f.store, t.ID, t.Sources(0, 1), Moment{At: f.stamp(index)})
		must(b, err)
		b.SetBytes(h.Bytes())
		bytes += h.Bytes()
		must(b, h.Replay(b.Context(), engine.OSFS, base, filepath.Join(b.TempDir(), strconv.Itoa(i)), 0, ReplayOptions{}))
	}
	b.ReportMetric(float64(bytes)/1e6/(testenv.CPUTime()-began).Seconds(), "MB/cpu-s") // tells what a busy machine hides
}

// BenchmarkPlanOfAMonth plans over 30 days of merged log after one backup, with 10 segments an hour:
// 15 GiB a day if they were full. A plan reads only their indexes.
func BenchmarkPlanOfAMonth(b *testing.B) {
	f := newFixture(b)
	const apart = 360 // seconds
	for index := uint64(7); index < 30*24*3600; index += apart {
		f.segment(f.record(index, index+apart))
	}
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			must(b, f.reading(&Planner{Incremental: true}).Refusal)
		}
	})
	b.Run("next", func(b *testing.B) {
		status := &Planner{Incremental: true}
		f.reading(status)
		for b.Loop() {
			must(b, f.reading(status).Refusal)
		}
	})
}
