package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

var neighbourGroup = &group{
	Title: "Noisy neighbours",
	About: `A quiet table gets 200 requests per second, half of them writes, and latency counts from when a
request was due. Beside it on the same three nodes, another process floods a second table, without a
throttle: 64 clients scan 1,000 rows at a time, 256 write rows of 1 KiB, or 64 write rows of 250 kB. Each
figure is the median of its rounds. The quiet table is measured alone first, because a flood leaves
compactions behind. All share the machine's processors, so the flooding process has the lowest priority.
Busy loops, at normal priority, show what saturated processors cost without a second table.`,
}

var (
	quietRow = row{parts: 8, bench: bench.Options{
		Workload: bench.Mixed, ReadPercent: 50, Clients: 16, Rate: 200, ValueBytes: valueBytes, KeySpace: 1_000,
	}}
	floods = []row{
		{name: busyLoops},
		{name: "a flood of scans", bench: bench.Options{Workload: string(bench.Scan), Clients: 64, ScanRows: 1_000, ValueBytes: valueBytes, KeySpace: 200}},
		{name: "a flood of writes", bench: writes(256, 1<<10)},
		{name: "a flood of large writes", bench: bench.Options{Workload: string(bench.Write), Clients: 64, ValueBytes: 250_000, KeySpace: 2_000}},
	}
)

const busyLoops = "busy loops"

// spin keeps all processors busy.
func spin(lasts time.Duration) {
	var loops sync.WaitGroup
	for range runtime.NumCPU() {
		loops.Go(func() {
			for began := time.Now(); time.Since(began) < lasts; {
			}
		})
	}
	loops.Wait()
}

// floodLead is how long a flood runs before and after the quiet table is measured.
const floodLead = 2 * time.Second

// measureNeighbours compares a quiet table's p99 beside each flood with its p99 alone.
func measureNeighbours(r *runner, w *row) (*Special, error) {
	if err := r.only(systemPegasus); err != nil {
		return nil, err
	}
	defer r.only()
	load := func(w *row, lasts time.Duration, first bool) (*Measure, error) {
		return r.load(w, systemPegasus, r.running[systemPegasus].shapes[0], lasts, 0, first)
	}
	got := &Special{Command: r.command(w), Load1: load1()}
	if _, err := load(&quietRow, time.Second, true); err != nil { // creates and fills the table
		return nil, err
	}
	var alone, failed float64
	for _, flood := range append([]row{{}}, floods...) {
		flood.yields = true
		if flood.bench.Workload != "" {
			if _, err := load(&flood, time.Second, true); err != nil {
				return nil, err
			}
		}
		var p99s, rates []float64
		for range r.pairs {
			noise := &Measure{}
			quiet, err := beside(r.ctx, func() (*Measure, error) { return load(&quietRow, r.seconds, false) }, func() (err error) {
				if lasts := r.seconds + 2*floodLead; flood.name == busyLoops {
					spin(lasts)
				} else if flood.name != "" {
					noise, err = load(&flood, lasts, false)
				}
				return err
			})
			if err != nil {
				return nil, err
			}
			fmt.Fprintf(r.stderr, "  flood %q: p50 %.1f ms, p99 %.1f ms\n", flood.name, quiet.P50, quiet.P99)
			p99s = append(p99s, quiet.P99)
			rates = append(rates, noise.perSecond(true))
			failed += float64(quiet.Errors)
			got.OthersPercent = max(got.OthersPercent, quiet.StolenPercent)
		}
		p99 := quantile(p99s, 0.5)
		if flood.name == "" {
			alone, got.Figures = p99, []Figure{{What: "p99 alone", Value: p99, Unit: "ms"}}
			continue
		}
		got.Figures = append(got.Figures, Figure{What: "p99 beside " + flood.name + ", relative to alone", Value: p99 / alone, Unit: "x"})
		if flood.name != busyLoops {
			got.Figures = append(got.Figures, Figure{What: "that flood", Value: quantile(rates, 0.5), Unit: "rows/s"})
		}
	}
	got.Figures = append(got.Figures, Figure{What: "errors of the quiet table", Value: failed})
	return got, nil
}

// beside starts flood, measures once it is under way, and waits for its end.
func beside(ctx context.Context, measure func() (*Measure, error), flood func() error) (m *Measure, err error) {
	ended := make(chan error)
	go func() { ended <- flood() }()
	if err = retry.Sleep(ctx, floodLead); err == nil {
		m, err = measure()
	}
	return m, errors.Join(err, <-ended)
}
