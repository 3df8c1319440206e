package main

import (
	"bytes"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// headlineFigures has a few of the headline rows, all of revision abc.
func headlineFigures() *Figures {
	at := Machine{Revision: "abc"}
	rate := func(perSecond int64) []*Measure { return []*Measure{{Seconds: 1, Ops: perSecond, P99: 2, P999: 4}} }
	f := &Figures{Version: figuresVersion}
	for row, perSecond := range map[string]int64{"parts1": 1000, "parts64": 600, "parts1024": 300} {
		f.put(&Comparison{Row: row, Machine: at, Ours: rate(perSecond)})
	}
	y := &YCSB{}
	for _, mix := range ycsbMixes {
		y.Pegasus = append(y.Pegasus, MixResult{Mix: mix.name, Peak: rate(400)[0], Rate: 50, Fixed: rate(50)[0]})
		y.HBase = append(y.HBase, MixResult{Mix: mix.name, Peak: rate(100)[0], Rate: 50, Fixed: rate(50)[0]})
	}
	f.putSpecial(&Special{Row: "hbase", Machine: at, YCSB: y, Figures: y.figures()})
	f.putSpecial(&Special{Row: "fill", Machine: at, Growth: &Growth{
		Rates: []int{10, 20, 30}, Steps: []GrowthStep{{UserBytes: 1 << 30, RowsPerSecond: 2000, WrittenBytes: 3 << 30}},
	}})
	return f
}

func TestMainPage(t *testing.T) {
	f, dir := headlineFigures(), t.TempDir()
	f.putSpecial(&Special{Row: "spark", Machine: Machine{Revision: "older"}})
	page := func() string {
		t.Helper()
		if err := writePage(f, filepath.Join(dir, "page.md")); err != nil {
			t.Fatal(err)
		}
		raw, err := os.ReadFile(filepath.Join(dir, "page.md"))
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	got := page()
	for _, want := range []string{
		"All come from commit abc.", "relative to 1 | 0.60x / 0.30x |", "throughput relative to HBase | 4x / 4x / 4x |",
		"| 1.0 GiB | 2,000 | 0.00 | 3.0 |", "(page/partitions.svg)", "(page/fill.svg)", "(page/hbase.svg)",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the page lacks %q:\n%s", want, got)
		}
	}
	for _, unwanted := range []string{"older", "etcd.svg", "| writes relative to etcd"} {
		if strings.Contains(got, unwanted) {
			t.Errorf("the page has %q:\n%s", unwanted, got)
		}
	}
	if drawn, _ := filepath.Glob(filepath.Join(dir, "page", "*.svg")); len(drawn) != 3 {
		t.Errorf("plots: %v, want three", drawn)
	}
	f.putSpecial(&Special{Row: "idle", Machine: Machine{Revision: "def"}})
	if got := page(); !strings.Contains(got, "several commits") {
		t.Errorf("the page hides that it mixes commits:\n%s", got)
	}
}

func TestHeadlineRowsExist(t *testing.T) {
	if got, err := pick(headlineName); err != nil || len(got) != len(headlineRows) {
		t.Errorf("%d rows, %v; want %d", len(got), err, len(headlineRows))
	}
}

func TestZipfRow(t *testing.T) {
	const draws, rows = 100_000, 1_000_000
	seen := map[uint64]float64{}
	for i := range draws {
		seen[zipfRow(float64(i)/draws, rows)] += 1.0 / draws
	}
	for rank, want := range []float64{1 / zipfZeta, math.Pow(2, -zipfTheta) / zipfZeta} {
		if got := seen[scramble(uint64(rank))%rows]; math.Abs(got-want) > 0.001 {
			t.Errorf("rank %d has a share of %.4f, want %.4f", rank, got, want)
		}
	}
	if len(seen) < draws/2 {
		t.Errorf("%d draws hit only %d rows", draws, len(seen))
	}
}

func TestSummaryComparesPeakMemory(t *testing.T) {
	f := &Figures{Version: figuresVersion}
	for _, row := range []string{"write64", "write2048", "read256"} {
		f.put(&Comparison{Row: row, Ours: []*Measure{{MemoryBytes: 30}, {MemoryBytes: 10}}, Rivals: []*Measure{{MemoryBytes: 10}}})
	}
	want := summaryLine{"memory relative to etcd in those three runs", "3.00x / 3.00x / 3.00x"}
	if got := summarize(f); !slices.Contains(got, want) {
		t.Errorf("%v lacks %v", got, want)
	}
}

// An edit of a generated page would be lost at the next measurement.
func TestCommittedPagesAreGenerated(t *testing.T) {
	dir := t.TempDir()
	args := []string{"--figures", "../../docs/benchmarks.json", "--page", filepath.Join(dir, "benchmarks.md")}
	if err := runPage(args, io.Discard); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"benchmarks.md", "benchmarks/other.md"} {
		want, wantErr := os.ReadFile(filepath.Join(dir, name))
		got, err := os.ReadFile(filepath.Join("../../docs", name))
		if err := errors.Join(wantErr, err); err != nil || !bytes.Equal(got, want) {
			t.Errorf("docs/%s differs from its template (%v): edit page.md.tmpl, and run bin/compare page", name, err)
		}
	}
}
