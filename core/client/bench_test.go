package client_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// benchmark runs do from 2,048 goroutines against a cluster in this process, which takes a share of the processor too.
func benchmark(bench *testing.B, opts client.Options, do func(tab *client.Table, i int64) error) {
	_, c := start(bench, clienttest.Options{}, opts)
	tab := table(bench, c)
	fill(bench, tab, "h", 1000)
	for i := range int64(1024) {
		must(bench, tab.Set(bench.Context(), key(i), b("s"), value))
	}
	var n atomic.Int64
	bench.SetParallelism(1024) // times GOMAXPROCS
	bench.ReportAllocs()
	bench.ResetTimer()
	before := testenv.CPUTime()
	bench.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := do(tab, n.Add(1)); err != nil {
				bench.Error(err)
				return
			}
		}
	})
	bench.ReportMetric(float64(bench.N)/bench.Elapsed().Seconds(), "ops/s")
	bench.ReportMetric(float64((testenv.CPUTime()-before).Nanoseconds())/float64(bench.N), "cpu-ns/op")
}

var value = make([]byte, 100)

func key(i int64) []byte { return fmt.Appendf(nil, "user%d", i%1024) }

func BenchmarkGet(bench *testing.B) {
	benchmark(bench, client.Options{}, func(tab *client.Table, i int64) error {
		_, err := tab.Get(bench.Context(), key(i), b("s"))
		return err
	})
}

func BenchmarkSet(bench *testing.B) {
	benchmark(bench, client.Options{}, func(tab *client.Table, i int64) error {
		return tab.Set(bench.Context(), key(i), b("s"), value)
	})
}

func BenchmarkIncr(bench *testing.B) {
	benchmark(bench, client.Options{}, func(tab *client.Table, i int64) error {
		_, err := tab.Incr(bench.Context(), key(i), b("counter"), 1)
		return err
	})
}

func BenchmarkMultiGet100(bench *testing.B) {
	benchmark(bench, client.Options{}, func(tab *client.Table, _ int64) error {
		_, _, err := tab.MultiGetRange(bench.Context(), b("h"), client.SortKeyRange{Start: b("s0300")}, client.ReadOptions{MaxRows: 100})
		return err
	})
}

func BenchmarkScan1000(bench *testing.B) {
	benchmark(bench, client.Options{}, func(tab *client.Table, _ int64) error {
		for _, err := range tab.Scan(bench.Context(), b("h"), client.SortKeyRange{}, client.ScanOptions{}) {
			if err != nil {
				return err
			}
		}
		return nil
	})
}
