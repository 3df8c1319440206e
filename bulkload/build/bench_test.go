package build_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// BenchmarkBuild makes a set of a CSV file with rows of 100 bytes.
func BenchmarkBuild(b *testing.B) {
	const rows = 1_000_000
	order := rand.New(rand.NewPCG(1, 1)).Perm(rows)
	for _, c := range []struct {
		name string
		row  func(i int) int
	}{{"sorted", func(i int) int { return i }}, {"unsorted", func(i int) int { return order[i] }}} {
		b.Run(c.name, func(b *testing.B) {
			path, size := csvFile(b, rows, c.row)
			b.SetBytes(size)
			began := testenv.CPUTime().Seconds()
			defer func() {
				b.ReportMetric(float64(size)*float64(b.N)/(1<<20)/(testenv.CPUTime().Seconds()-began), "MiB/cpu-s")
			}()
			for b.Loop() {
				source, err := rowfile.Open([]string{path}, rowfile.Options{})
				if err != nil {
					b.Fatal(err)
				}
				store, err := local.Open(b.TempDir())
				if err != nil {
					b.Fatal(err)
				}
				// Little memory, so that there is something to merge.
				opts := build.Options{MemoryBytes: 64 << 20, Set: set.Options{Table: set.Table{Name: "t", PartitionCount: 8}, Scratch: b.TempDir()}}
				report, err := build.Build(b.Context(), source, store, opts)
				if err != nil || report.Manifest.Rows != rows {
					b.Fatalf("%v, %+v", err, report)
				}
			}
		})
	}
}

func csvFile(b *testing.B, rows int, number func(i int) int) (path string, size int64) {
	b.Helper()
	r := rand.New(rand.NewPCG(2, 2))
	var text bytes.Buffer
	text.WriteString("hash_key,sort_key,value\n")
	for i := range rows {
		fmt.Fprintf(&text, "user%09d,profile,%016x%016x%016x%016x%012x\n", number(i), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64()>>16)
	}
	path = filepath.Join(b.TempDir(), "rows.csv")
	if err := os.WriteFile(path, text.Bytes(), 0o644); err != nil {
		b.Fatal(err)
	}
	return path, int64(text.Len())
}
