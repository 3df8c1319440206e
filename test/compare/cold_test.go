package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

var must = testenv.Must

func TestMemoryCgroup(t *testing.T) {
	mounts := []*procfs.MountInfo{
		{FSType: "cgroup", Root: "/", MountPoint: "/cpu"},
		{FSType: "cgroup2", Root: "/", MountPoint: "/unified"},
		{FSType: "cgroup", Root: "/container", MountPoint: "/memory", SuperOptions: map[string]string{"memory": ""}},
	}
	hybrid := func(path string) []procfs.Cgroup {
		return []procfs.Cgroup{{Path: "/"}, {HierarchyID: 4, Controllers: []string{"memory"}, Path: path}}
	}
	for _, c := range []struct {
		groups []procfs.Cgroup
		dir    string
		v2     bool
	}{
		{hybrid("/container/job"), "/memory/job", false},
		{hybrid("/container"), "/memory", false},
		{hybrid("/elsewhere"), "", false},
		{[]procfs.Cgroup{{Path: "/a.scope"}}, "/unified/a.scope", true},
		{nil, "", false},
	} {
		if dir, v2, err := memoryCgroup(c.groups, mounts); dir != c.dir || v2 != c.v2 || (err != nil) != (c.dir == "") {
			t.Errorf("%v: got %q, %v, %v; want %q, %v", c.groups, dir, v2, err, c.dir, c.v2)
		}
	}
}

func TestCleanupsRunOnceInReverseDespiteErrors(t *testing.T) {
	var c cleanups
	var order []int
	for i := range 3 {
		c.onClose(func() error { order = append(order, i); return os.ErrInvalid })
	}
	if first, second := c.close(), c.close(); first == nil || second != nil || !slices.Equal(order, []int{2, 1, 0}) {
		t.Errorf("order %v, errors %v and %v", order, first, second)
	}
}

func TestCachedReadsAreRefused(t *testing.T) {
	if cold, cached := checkDelayed(80, 100), checkDelayed(50, 100); cold != nil || cached == nil {
		t.Errorf("80 reads for 100 rows: %v; 50 reads: %v", cold, cached)
	}
	for _, c := range []struct {
		diskBytes int64
		rowBytes  int
		cold      bool
	}{{80 * 4096, 1000, true}, {50 * 4096, 1000, false}, {8e6, 100_000, true}, {5e6, 100_000, false}} {
		if err := checkCold(c.diskBytes, 100, c.rowBytes, coldShare); (err == nil) != c.cold {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestCheckOut(t *testing.T) {
	e, dir, writes := &coldEnv{originals: t.TempDir(), memory: 2}, filepath.Join(t.TempDir(), "node"), 0
	write := func(dir string) error {
		writes++
		return os.WriteFile(filepath.Join(dir, "log"), []byte("original"), 0o600)
	}
	if e.checkOut("a", dir, func(string) error { return os.ErrInvalid }) == nil {
		t.Fatal("a failed fill was accepted")
	}
	for range 2 {
		must(t, e.checkOut("a", dir, write))
		if got, err := os.ReadFile(filepath.Join(dir, "log")); string(got) != "original" || writes != 1 {
			t.Fatalf("a run starts from %q after %d fills: %v", got, writes, err)
		}
		must(t, os.WriteFile(filepath.Join(dir, "log"), []byte("modified"), 0o600))
	}
	if e.memory++; e.checkOut("a", dir, write) == nil {
		t.Error("a table of less than four times the memory was accepted")
	}
}

func TestParseFio(t *testing.T) {
	out := []byte(`fio: a note
		{"jobs": [{"read": {"iops": 900, "lat_ns": {"percentile": {"50.000000": 1100000}}}}]}`)
	if got, err := parseFio(out, time.Millisecond); err != nil || got != (diskSpeed{900, 1.1}) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := parseFio(out, 3*time.Millisecond); err == nil {
		t.Error("a disk that ignores its delay was accepted")
	}
}

func TestParseDBBench(t *testing.T) {
	const line = "readrandom   :    6812.1 micros/op 9325 ops/sec 2.1 seconds 19000 operations;    9.1 MB/s "
	if got, err := parseDBBench(line + "(299 of 299 found)"); err != nil || got != 9325 {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := parseDBBench(line + "(190 of 299 found)"); err == nil {
		t.Error("reads of absent rows were accepted")
	}
}

func TestRepeatStopsAtAFailure(t *testing.T) {
	var calls atomic.Int64
	do := operation(func(context.Context) error { return found(calls.Add(1) <= 10, nil) })
	must(t, do.repeat(t.Context(), 4, 10))
	if err := do.repeat(t.Context(), 1, 10); err == nil || errors.Is(err, context.Canceled) || calls.Load() != 11 {
		t.Errorf("%d calls, want 11: %v", calls.Load(), err)
	}
}

func TestMedianLatencyCountsAWholeStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run, cancel := context.WithTimeout(t.Context(), 1005*time.Millisecond)
		defer cancel()
		stall, cancel := context.WithTimeout(t.Context(), 800*time.Millisecond)
		defer cancel()
		if got, err := medianLatency(run, func(context.Context) error { <-stall.Done(); return nil }); err != nil || got != 300 {
			t.Errorf("got %v ms, %v; want 300", got, err)
		}
	})
}

func TestPageOfDataBeyondMemory(t *testing.T) {
	f := headlineFigures()
	if _, details := pagesOf(t, f); strings.Contains(details, "beyond memory") || strings.Contains(details, "cold-") {
		t.Fatalf("the page has sections without figures:\n%s", details)
	}
	mixes := func(peak int64, p99 float64) (all []MixResult) {
		for _, mix := range ycsbMixes {
			all = append(all, MixResult{Mix: mix.name, Peak: &Measure{Seconds: 1, Ops: peak}, Fixed: &Measure{P99: p99}})
		}
		return all
	}
	disk := DiskMixes{3 * time.Millisecond, map[string][]MixResult{"Pegasus": mixes(600, 5), "HBase": mixes(100, 10), "Cassandra": mixes(200, 20)}}
	f.putSpecial(&Special{Row: "ycsb-slow", Disks: []DiskMixes{disk}, Figures: disk.figures()})
	f.putSpecial(&Special{Row: "cold-get-local", Figures: []Figure{{Key: "gets", Value: 1000, Unit: "/s"}, {Key: "rocksdb", Value: 4000, Unit: "/s"}}})
	main, details := pagesOf(t, f)
	contains(t, main, "| gets beyond memory, one node | 1,000 |", "| 4,000 | 0.25x |")
	contains(t, details, "`cold-get-1ms`", "\n\n## Data beyond memory", "\n\n## YCSB beyond memory", "| 3 ms disk | A | Cassandra | 200 |")
	if peak, p99 := byKey(disk.figures(), "A-3ms-peak"), byKey(disk.figures(), "A-3ms-p99"); peak.Value != 3 || p99.Value != 0.5 {
		t.Errorf("relative to the better rival: %v and %v", peak, p99)
	}
}
