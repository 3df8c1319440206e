//go:build unix

package engine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const (
	benchRows       = 200_000
	benchValueBytes = 256
)

// benchEngine holds benchRows rows in tables on the disk.
func benchEngine(b *testing.B) *Engine {
	b.Helper()
	e := mustOpen(b, filepath.Join(b.TempDir(), "engine"), Options{FS: vfs.Default, Shared: benchShared(b)})
	data := random(benchValueBytes * 100)
	for i := 0; i < benchRows; i += 100 {
		batch := e.NewBatch()
		for j := range 100 {
			batch.Put(benchKey(i+j), value(1, data[j*benchValueBytes:(j+1)*benchValueBytes]))
		}
		batch.SetApplied(at(uint64(i + 1)))
		must(b, e.Commit(batch))
		batch.Close()
	}
	must(b, e.Flush())
	return e
}

func benchShared(b *testing.B) *Shared {
	shared := NewShared(SharedOptions{CacheBytes: 256 << 20})
	b.Cleanup(func() { must(b, shared.Close()) })
	return shared
}

func benchKey(i int) []byte { return row(fmt.Sprintf("user%08d", i/10), fmt.Sprintf("%02d", i%10)) }

func BenchmarkGet(b *testing.B) {
	for name, absent := range map[string]bool{"present": false, "absent": true} {
		b.Run(name, func(b *testing.B) {
			e := benchEngine(b)
			b.ReportAllocs()
			defer perOp(b)()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					key := benchKey(rand.IntN(benchRows))
					if absent {
						key = append(key, 'x')
					}
					if _, found, err := e.Get(key); err != nil || found == absent {
						b.Error(found, err)
					}
				}
			})
		})
	}
}

func BenchmarkCommit(b *testing.B) {
	for _, rows := range []int{1, 10, 100} {
		b.Run(fmt.Sprintf("rows=%d", rows), func(b *testing.B) {
			e := mustOpen(b, filepath.Join(b.TempDir(), "engine"), Options{FS: vfs.Default, Shared: benchShared(b)})
			v := value(1, random(benchValueBytes))
			b.ReportAllocs()
			b.SetBytes(int64(rows * benchValueBytes))
			defer perOp(b)()
			for i := range b.N {
				batch := e.NewBatch()
				for range rows {
					batch.Put(benchKey(rand.IntN(benchRows)), v)
				}
				batch.SetApplied(at(uint64(i + 1)))
				must(b, e.Commit(batch))
				batch.Close()
			}
		})
	}
}

func BenchmarkScan(b *testing.B) {
	e := benchEngine(b)
	b.SetBytes(benchValueBytes)
	it, err := e.NewIter(IterOptions{})
	must(b, err)
	defer it.Close()
	it.First()
	defer perOp(b)()
	for range b.N {
		if _, err := it.Value(); err != nil {
			b.Fatal(err)
		}
		if !it.Next() {
			it.First()
		}
	}
}

func BenchmarkDigest(b *testing.B) {
	e := benchEngine(b)
	defer perOp(b)()
	for range b.N {
		d, err := e.Digest(context.Background(), DigestOptions{})
		if err != nil || d.Rows != benchRows {
			b.Fatal(d, err)
		}
	}
	b.ReportMetric(float64(benchRows), "rows/op")
}

func BenchmarkCheckpoint(b *testing.B) {
	e := benchEngine(b)
	base := b.TempDir()
	defer perOp(b)()
	for i := range b.N {
		batch := e.NewBatch()
		batch.Put(benchKey(i), mutation.Value{})
		batch.SetApplied(at(e.Applied().Index + 1))
		must(b, e.Commit(batch))
		batch.Close()
		must(b, e.Checkpoint(filepath.Join(base, fmt.Sprint(i))))
	}
}

// BenchmarkThousandEngines reports what a thousand engines cost that are open and have little to do. One iteration opens, writes to,
// idles, flushes and closes them all.
func BenchmarkThousandEngines(b *testing.B) {
	const count = 1000
	for range b.N {
		base := b.TempDir()
		shared := NewShared(SharedOptions{CacheBytes: 256 << 20, MemTableBudgetBytes: 256 << 20})
		filesBefore, heapBefore := openFiles(b), heapBytes()
		var engines []*Engine
		took(b, "open-s", func() {
			for i := range count {
				e, err := Open(filepath.Join(base, fmt.Sprint(i)), Options{FS: vfs.Default, Shared: shared})
				must(b, err)
				engines = append(engines, e)
			}
		})
		b.ReportMetric(float64(openFiles(b)-filesBefore)/count, "files/engine")
		b.ReportMetric(float64(heapBytes()-heapBefore)/count/1024, "heap-KiB/engine")
		for i, e := range engines {
			put(b, e, 1, row("h", fmt.Sprint(i)), value(1, "v"))
		}
		b.ReportMetric(cpuSeconds(time.Second), "idle-cpu-s/s")
		took(b, "step-us", func() {
			shared.Step()
		})
		took(b, "flush-s", func() {
			for _, e := range engines {
				must(b, e.Flush())
			}
		})
		for _, e := range engines {
			must(b, e.Close())
		}
		must(b, shared.Close())
	}
}

// took reports how long fn takes, in the unit that the name ends in.
func took(b *testing.B, name string, fn func()) {
	began := time.Now()
	fn()
	elapsed := time.Since(began).Seconds()
	if name[len(name)-2:] == "us" {
		elapsed *= 1e6
	}
	b.ReportMetric(elapsed, name)
}

func openFiles(b *testing.B) int {
	names, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		b.Skip("needs /proc to count open files: ", err)
	}
	return len(names)
}

func heapBytes() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// cpuSeconds is what the process uses while nobody asks it for anything.
func cpuSeconds(idle time.Duration) float64 {
	before := testenv.CPUTime().Seconds()
	time.Sleep(idle)
	return (testenv.CPUTime().Seconds() - before) / idle.Seconds()
}

// perOp reports the processor time of an operation, background work included: on a busy host it says more than ns/op. Call it with
// defer after the set-up.
func perOp(b *testing.B) (report func()) {
	b.ResetTimer()
	before := testenv.CPUTime().Seconds()
	return func() { b.ReportMetric((testenv.CPUTime().Seconds()-before)*1e6/float64(b.N), "cpu-us/op") }
}
