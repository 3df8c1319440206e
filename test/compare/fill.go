package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

var fillGroup = &group{Title: "A large table", About: `One node with default settings and one replica is filled with single puts from 256 clients. Rows have
1,000 incompressible bytes and arrive in random key order. Bytes written are ` + "`write_bytes`" + ` of the
node in /proc, including the raft log. User bytes are keys and values.

Reads and the backup follow once compactions have settled. Reads of the large table are warmed up for
20 s, and each kind is measured for 10 s. Absent keys lie between present ones. The table exceeds the
default block cache, and part of it is [read from the disk](#provenance). The backup goes to an HDFS
with one DataNode on the same disk, and the plain copy is Hadoop's put of the same files with 4 threads,
without the start of its JVM.`}

// fillRows share one filled node.
var fillRows = []row{
	{name: "fill", what: "fill", special: onFilled((*filled).writing), group: fillGroup, filled: true},
	{name: "fill-reads", what: "reads", special: onFilled((*filled).reading), group: fillGroup, filled: true},
	{name: "fill-backup", what: "backup of the idle node", special: onFilled((*filled).backingUp), group: fillGroup, filled: true},
}

const (
	gibibyte = float64(1 << 30)
	// stallTimeout is so long that a write stall shows as a low rate, and loses no rows.
	stallTimeout = 2 * time.Minute
	fillWindow   = 30.0 // seconds
	readFor      = 10 * time.Second
	// A node has settled when it writes less than settledBytes in settledFor.
	settledBytes  = 4 << 20
	settledFor    = 3 * time.Second
	settleTimeout = 10 * time.Minute
)

// Growth is the course of a fill.
type Growth struct {
	// Rates are the rows per second in each second.
	Rates []int `json:"rates"`
	// Steps are taken at each GiB, or at each quarter of a fill below 2 GiB.
	Steps []GrowthStep `json:"steps"`
}

// GrowthStep describes a node that has reached a size. The rate and p99 cover the time since the previous step.
type GrowthStep struct {
	UserBytes     int64   `json:"user_bytes"`
	RowsPerSecond float64 `json:"rows_per_second"`
	P99           float64 `json:"p99_ms"` // the median of each second's p99
	WrittenBytes  int64   `json:"written_bytes"`
	DiskBytes     int64   `json:"disk_bytes"`
	PeakRSS       int64   `json:"peak_rss_bytes"`
}

// filled is one node with a large table.
type filled struct {
	*lake
	table     *dataset
	smallHits float64 // reads per second on a small table, before the fill
	figures   []Figure
	growth    Growth
	failure   error // of the fill, which later rows do not repeat
}

// onFilled makes a row of a measurement on the runner's filled node, which the first such row fills.
func onFilled(measure func(*filled) (*Special, error)) func(*runner, *row) (*Special, error) {
	return func(r *runner, w *row) (*Special, error) {
		if r.filled == nil {
			l, err := r.openCluster(1, "")
			if err != nil {
				return nil, err
			}
			r.filled = &filled{lake: l}
			r.filled.failure = r.filled.prepare()
		}
		f := r.filled
		if f.failure != nil {
			return nil, f.failure
		}
		got, err := measure(f)
		if err != nil {
			return nil, err
		}
		got.Command = fmt.Sprintf("make bench ROWS=%s COMPARE='--fill %s'", w.name, r.lake.fill)
		return got, f.disturbance(got)
	}
}

func (f *filled) close() error {
	var err error
	if f.table != nil {
		err = f.table.close()
	}
	return errors.Join(err, f.lake.close())
}

func (f *filled) node() *process { return f.cluster.procs[0] }

func (f *filled) prepare() (err error) {
	if f.smallHits, err = f.readSmall(); err != nil {
		return err
	}
	rows := int64(math.Ceil(float64(f.runner.lake.fill) / float64(datasetRowBytes)))
	if f.table, err = openDataset(f.ctx, f.cluster, lakeTable, rows); err != nil {
		return err
	}
	return f.fillTable()
}

// readSmall returns the rate of reads on a table that fits the cache.
func (f *filled) readSmall() (_ float64, err error) {
	small, err := openDataset(f.ctx, f.cluster, "small", readKeys)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, small.close()) }()
	if err := small.fillAll(f.ctx); err != nil {
		return 0, err
	}
	return f.read(small, 1, readFor)
}

// read returns the rate of uniform reads of which one in so many finds its row.
func (f *filled) read(d *dataset, oneIn int64, length time.Duration) (float64, error) {
	res, err := bench.Run(f.ctx, d, bench.Options{
		Workload: string(bench.Read), Clients: 256, KeySpace: d.rows * oneIn, Duration: length, WarmUp: f.warmUp,
		Seed: uint64(oneIn) + uint64(length), // a warm-up must not read the keys that are measured
	})
	if err := errors.Join(err, f.ctx.Err()); err != nil {
		return 0, err
	}
	found := quotient(float64(res.Total.Rows), float64(res.Total.Ops))
	if failures(res) > 0 || math.Abs(found-1/float64(oneIn)) > 0.02 {
		return 0, fmt.Errorf("%.1f %% of the reads found a row, want one in %d; errors: %v", 100*found, oneIn, res.Total.Errors)
	}
	return res.Total.OpsPerSecond, nil
}

func (f *filled) fillTable() error {
	base, err := writtenBytes(f.node().Pid())
	if err != nil {
		return err
	}
	w := &fillWatch{filled: f, base: base, stepBytes: 1 << 30}
	if f.runner.lake.fill < 2<<30 {
		w.stepBytes = int64(f.runner.lake.fill) / 4
	}
	o := f.table.filling()
	o.Progress = w.second
	res, err := bench.Fill(f.ctx, f.table, o)
	if err := errors.Join(err, f.ctx.Err(), w.err); err != nil {
		return err
	}
	atEnd, err := w.step(res.Seconds)
	if err != nil {
		return err
	}
	began := time.Now()
	settled, err := f.settle()
	if err != nil {
		return err
	}
	peak, err := peakMemoryBytes(f.node().Pid())
	window := windowOf(res.Seconds)
	user := float64(atEnd.UserBytes)
	f.figures = []Figure{
		{Key: "size", What: "user data", Value: user / gibibyte, Unit: "GiB"},
		{What: "mean rate", Value: res.Total.RowsPerSecond, Unit: "rows/s"},
		{Key: "steady", What: fmt.Sprintf("worst %.0f s window, relative to the median", window), Value: steadiness(w.marks, window), Unit: "x"},
		{What: "slowest write", Value: millis(res.Total.Latency.Max), Unit: "ms"},
		{What: "failed writes", Value: float64(failures(res)), Unit: "writes"},
		{Key: "amplification", What: "bytes written per user byte", Value: float64(atEnd.WrittenBytes) / user, Unit: "x"},
		{What: "the same, once compactions have settled", Value: float64(settled-base) / user, Unit: "x"},
		{What: "time for them to settle", Value: (time.Since(began) - settledFor).Seconds(), Unit: "s"},
		{Key: "rss", What: "peak resident memory", Value: float64(peak) / gibibyte, Unit: "GiB"},
	}
	return err
}

// windowOf is the window that a fill of this length is judged by: shorter than usual for a short fill.
func windowOf(seconds float64) float64 { return min(fillWindow, math.Ceil(seconds/4)) }

// settle waits until the first node stops writing, and returns the bytes that it has written since its start.
func (l *lake) settle() (int64, error) { return settle(l.ctx, l.cluster.procs[0].Pid()) }

func settle(ctx context.Context, pids ...int) (int64, error) {
	last := int64(-settledBytes)
	for until := time.Now().Add(settleTimeout); time.Now().Before(until); {
		now, err := writtenBytes(pids...)
		if err != nil || now-last < settledBytes {
			return now, err
		}
		last = now
		if err := retry.Sleep(ctx, settledFor); err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("the node still writes to its disk %s after the last put", settleTimeout)
}

// mark is how many rows had been written at a second of the fill.
type mark struct{ at, rows float64 }

// fillWatch records the course of a fill.
type fillWatch struct {
	*filled
	base      int64 // bytes that the node had written before
	stepBytes int64
	marks     []mark
	lastStep  mark
	p99s      []float64 // of each second since lastStep
	err       error
}

func (w *fillWatch) second(p bench.Progress) {
	rows := w.table.done.Load()
	w.marks = append(w.marks, mark{p.AtSeconds, float64(rows)})
	w.growth.Rates = append(w.growth.Rates, int(p.OpsPerSecond))
	w.p99s = append(w.p99s, millis(p.P99Micros))
	if w.err == nil && rows < w.table.rows && rows*int64(datasetRowBytes) >= int64(len(w.growth.Steps)+1)*w.stepBytes {
		_, w.err = w.step(p.AtSeconds)
	}
}

func (w *fillWatch) step(at float64) (GrowthStep, error) {
	now := mark{at, float64(w.table.done.Load())}
	written, err1 := writtenBytes(w.node().Pid())
	peak, err2 := peakMemoryBytes(w.node().Pid())
	var disk int64
	err3 := eachFile(w.cluster.dir, func(_ string, info fs.FileInfo) error { disk += info.Size(); return nil })
	s := GrowthStep{
		UserBytes: int64(now.rows) * int64(datasetRowBytes), RowsPerSecond: math.Round(quotient(now.rows-w.lastStep.rows, at-w.lastStep.at)),
		P99: middle(w.p99s), WrittenBytes: written - w.base, DiskBytes: disk, PeakRSS: peak,
	}
	w.growth.Steps = append(w.growth.Steps, s)
	w.lastStep = now
	w.p99s = nil
	fmt.Fprintf(w.stderr, "  %4.0f s  %5.2f GiB  %6.0f rows/s  p99 %5.1f ms  written %4.1fx  peak RSS %d MiB\n",
		at, float64(s.UserBytes)/gibibyte, s.RowsPerSecond, s.P99, quotient(float64(s.WrittenBytes), float64(s.UserBytes)), peak>>20)
	return s, errors.Join(err1, err2, err3)
}

// steadiness is the lowest rate of all sliding windows of so many seconds, relative to their median.
func steadiness(marks []mark, window float64) float64 {
	marks = append([]mark{{}}, marks...)
	var rates []float64
	for i, from := range marks {
		// Marks are about a second apart.
		if n := slices.IndexFunc(marks[i:], func(m mark) bool { return m.at-from.at > window-0.5 }); n > 0 {
			to := marks[i+n]
			rates = append(rates, (to.rows-from.rows)/(to.at-from.at))
		}
	}
	if len(rates) == 0 {
		return 0
	}
	return quotient(slices.Min(rates), middle(rates))
}

// eachFile visits the files below dir, except those that are deleted meanwhile.
func eachFile(dir string, visit func(path string, info fs.FileInfo) error) error {
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			err = visit(path, info)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil
		}
		return err
	})
}

func (f *filled) writing() (*Special, error) {
	return &Special{Figures: f.figures, Growth: &f.growth}, nil
}

func (f *filled) reading() (*Special, error) {
	if _, err := f.read(f.table, 10, 2*readFor); err != nil {
		return nil, err
	}
	if _, err := f.settle(); err != nil { // memtables that are only read get flushed
		return nil, err
	}
	absent, err := f.read(f.table, 10, readFor)
	if err != nil {
		return nil, err
	}
	hits, err := f.read(f.table, 1, readFor)
	if err != nil {
		return nil, err
	}
	return &Special{Figures: []Figure{
		{What: fmt.Sprintf("hits on a table of %s rows", number(readKeys)), Value: f.smallHits, Unit: "reads/s"},
		{What: "hits on the large table", Value: hits, Unit: "reads/s"},
		{What: "90 % absent keys on the large table", Value: absent, Unit: "reads/s"},
		{Key: "absent", What: "the same, relative to hits on the small table", Value: quotient(absent, f.smallHits), Unit: "x"},
	}}, nil
}

func (f *filled) backingUp() (*Special, error) {
	if err := f.startHDFS(nil); err != nil {
		return nil, err
	}
	files := filepath.Join(f.lake.dir, "files")
	size, err := linkTables(f.cluster.dir, files)
	if err != nil {
		return nil, err
	}
	plain, err := f.copies(plainCopy{verb: "-put", source: files, target: f.url("copy"), atOnce: 1, threads: []string{"4"}})
	if err != nil {
		return nil, err
	}
	s, err := f.backUp(lakeTable, false)
	if err != nil {
		return nil, err
	}
	speed, plainSpeed := s.newBytes/mebibyte/s.took.Seconds(), float64(size)/mebibyte/plain.Seconds()
	return &Special{Figures: []Figure{
		{Key: "speed", What: "speed with default settings", Value: speed, Unit: "MiB/s"},
		{What: "speed of a plain copy", Value: plainSpeed, Unit: "MiB/s"},
		{Key: "relative", What: "speed relative to the plain copy", Value: speed / plainSpeed, Unit: "x"},
	}}, nil
}

// linkTables makes a new folder of hard links to the SSTables below dir, and returns their size.
func linkTables(dir, folder string) (size int64, err error) {
	if err := os.Mkdir(folder, 0o755); err != nil {
		return 0, err
	}
	n := 0
	err = eachFile(dir, func(path string, info fs.FileInfo) error {
		if filepath.Ext(path) != ".sst" {
			return nil
		}
		n++
		if err := os.Link(path, filepath.Join(folder, fmt.Sprintf("%d.sst", n))); err != nil {
			return err
		}
		size += info.Size()
		return nil
	})
	return size, err
}
