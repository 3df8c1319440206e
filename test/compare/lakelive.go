package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const (
	liveClients = 256 // enough that one is free when a write is due
	liveRate    = 2000
	liveSeconds = 10 * time.Second
	liveBackups = 3
	cuts        = 20
	replayBytes = 256 << 20
)

// writes to rows of the table, at a rate; 0 = as fast as it goes.
func (l *lake) writes(rate float64) bench.Options {
	return bench.Options{Workload: string(bench.Write), Clients: liveClients, ValueBytes: lakeValueBytes, KeySpace: l.rows(), Rate: rate, Duration: time.Hour, Seed: 1}
}

// beside puts load on a table while work runs, or for as long as the load says if that is nil, and returns what the load has seen.
func (l *lake) beside(o bench.Options, table string, work func() error) (*Measure, error) {
	d, err := openPegasus(l.ctx, &loadOrder{Endpoints: l.cluster.endpoints, Table: table, Parts: parts, Shape: Shape{Connections: 1}, Bench: o})
	if err != nil {
		return nil, err
	}
	defer d.Close()
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	worked := make(chan error, 1)
	if work == nil {
		worked <- nil
	} else {
		go func() {
			defer cancel()
			worked <- work()
		}()
	}
	res, err := bench.Run(ctx, d, o)
	if err := errors.Join(err, <-worked); err != nil {
		return nil, err
	}
	m := &Measure{}
	m.take(res)
	fmt.Fprintf(l.stderr, "  %5.1f s of writes: %.0f/s  p50 %.2f ms  p99 %.2f ms  max %.0f ms  errors %d\n", m.Seconds, m.perSecond(false), m.P50, m.P99, m.Max, m.Errors)
	return m, l.ctx.Err()
}

// phases writes to the table at liveRate during each piece of work in turn, after a warm-up.
func (l *lake) phases(all ...func() error) (seen []*Measure, err error) {
	for _, work := range append([]func() error{l.quiet(liveSeconds / 2)}, all...) {
		m, err := l.beside(l.writes(liveRate), lakeTable, work)
		if err != nil {
			return nil, err
		}
		seen = append(seen, m)
	}
	return seen[1:], nil
}

func (l *lake) quiet(d time.Duration) func() error {
	return func() error { return retry.Sleep(l.ctx, d) }
}

// backupLive is the effect on writes of a backup with default settings.
func (l *lake) backupLive() ([]Figure, error) {
	if err := l.fill(); err != nil {
		return nil, err
	}
	if _, err := l.settle(); err != nil { // merges after the load would raise the p99 without a backup
		return nil, err
	}
	syscall.Sync()
	// One stall of the disk can decide the p99 of a phase, so there are several of each kind.
	var work []func() error
	var speeds []float64
	for i := range liveBackups {
		work = append(work, l.quiet(2*liveSeconds), func() error {
			s, err := l.backUpTo(fmt.Sprint(backups, i), lakeTable, false)
			speeds = append(speeds, quotient(s.newBytes/mebibyte, s.took.Seconds()))
			return err
		})
	}
	seen, err := l.phases(work...)
	if err != nil {
		return nil, err
	}
	var without, during []*Measure
	for pair := range slices.Chunk(seen, 2) {
		without, during = append(without, pair[0]), append(during, pair[1])
	}
	base := median(without, p99)
	return []Figure{
		{What: fmt.Sprintf("p99 of %s writes/s without a backup", number(liveRate)), Value: base, Unit: "ms"},
		{Key: "p99", What: "p99 during a backup, relative to that", Value: quotient(median(during, p99), base), Unit: "x"},
		{Key: "worst", What: "the same for the worst backup", Value: quotient(slices.Max(values(during, p99)), base), Unit: "x"},
		{What: "failed writes", Value: float64(errorsOf(during)), Unit: "writes"},
		{Key: "speed", What: "speed of a backup meanwhile", Value: middle(speeds), Unit: "MiB/s"},
	}, nil
}

// background is the effect on writes of a bulk load with default settings. The table already has
// the loaded rows, which is the harder case: they must be merged afterwards.
func (l *lake) background() ([]Figure, error) {
	if err := l.fill(); err != nil {
		return nil, err
	}
	set, err := l.buildSet(true)
	if err != nil {
		return nil, err
	}
	load := func() error {
		_, _, err := l.job("bulkload", "start", set, "--table", lakeTable)
		return err
	}
	quiet := l.quiet(3 * liveSeconds)
	seen, err := l.phases(quiet, load, quiet)
	if err != nil {
		return nil, err
	}
	between := seen[0]
	loading := seen[1]
	after := seen[2]
	figures := []Figure{
		{What: fmt.Sprintf("p99 of %d writes/s before a bulk load", liveRate), Value: between.P99, Unit: "ms"},
		{What: "p99 during the load, relative to before", Value: quotient(loading.P99, between.P99), Unit: "x"},
		{What: "p99 in the 30 s after it, relative to before", Value: quotient(after.P99, between.P99), Unit: "x"},
		{What: "writes refused during the load and after it", Value: float64(loading.Errors + after.Errors), Unit: "writes"},
		{What: "speed of the load meanwhile", Value: float64(l.lake.data) / mebibyte / loading.Seconds, Unit: "MiB/s"},
	}
	more, err := l.archive()
	return append(figures, more...), err
}

// archive looks at the lag of a log archive, and at the pauses of cuts, in a small table that is written all the time.
func (l *lake) archive() ([]Figure, error) {
	const table = "archived"
	if err := l.create(table); err != nil {
		return nil, err
	}
	if _, err := l.verb("archive", "start", table, "--to", l.url(backups)); err != nil {
		return nil, err
	}
	if _, err := l.backUp(table, true); err != nil { // archive status is unhealthy without one
		return nil, err
	}
	o := l.writes(liveRate)
	o.KeySpace = 10_000
	var lags, pauses []float64
	_, err := l.beside(o, table, func() (err error) { lags, err = l.lags(3 * liveSeconds); return err })
	if err != nil {
		return nil, err
	}
	_, err = l.beside(o, table, func() error {
		for range cuts {
			s, err := l.backUp(table, true)
			if err != nil {
				return err
			}
			pauses = append(pauses, s.paused)
		}
		return nil
	})
	return []Figure{
		{What: fmt.Sprintf("lag of a log archive at %d writes/s, p99", liveRate), Value: quantile(lags, 0.99), Unit: "s"},
		{What: fmt.Sprintf("write pause for a cut, p50 of %d", cuts), Value: quantile(pauses, 0.5), Unit: "ms"},
		{What: fmt.Sprintf("write pause for a cut, p99 of %d", cuts), Value: quantile(pauses, 0.99), Unit: "ms"},
	}, err
}

// lags asks for the lag of the archive, again and again, in seconds.
func (l *lake) lags(d time.Duration) (all []float64, err error) {
	for began := time.Now(); time.Since(began) < d; {
		lag, _, err := l.archived()
		if err != nil {
			return nil, err
		}
		all = append(all, lag.Seconds())
		if err := retry.Sleep(l.ctx, 300*time.Millisecond); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// archived asks the only archive for its lag, and up to when it has everything.
func (l *lake) archived() (lag time.Duration, reached time.Time, err error) {
	out, err := l.verb("archive", "status", "-o", "json")
	if err != nil {
		return 0, reached, err
	}
	var list []struct {
		Out struct {
			LagMS   int64 `json:"lag_ms"`
			Reached time.Time
		}
	}
	if err := json.Unmarshal(out, &list); err != nil || len(list) != 1 {
		return 0, reached, fmt.Errorf("read the status of one archive: %w: %s", err, out)
	}
	return time.Duration(list[0].Out.LagMS) * time.Millisecond, list[0].Out.Reached, nil
}

func (l *lake) awaitArchived(moment time.Time) error {
	return l.await(300*time.Millisecond, func() error {
		_, reached, err := l.archived()
		if err != nil || reached.After(moment) {
			return harness.Abort(err)
		}
		return fmt.Errorf("the archive does not reach to %s", moment)
	})
}

// archiveWrites archives an empty table, and returns a moment after write that can be restored.
func (l *lake) archiveWrites(table string, write func() error) (moment string, err error) {
	if _, err := l.verb("archive", "start", table, "--to", l.url(backups)); err != nil {
		return "", err
	}
	if _, err := l.backUp(table, true); err != nil {
		return "", err
	}
	if err := write(); err != nil {
		return "", err
	}
	now := time.Now().UTC()
	return now.Format(time.RFC3339Nano), l.awaitArchived(now)
}

// restoreAt brings back a table most of which is in the log archive.
func (l *lake) restoreAt() ([]Figure, error) {
	if err := l.create(lakeTable); err != nil {
		return nil, err
	}
	moment, err := l.archiveWrites(lakeTable, func() error {
		// A fixed amount of log, so that a program that writes faster does not get more to replay.
		table, err := openDataset(l.ctx, l.cluster, lakeTable, int64(min(l.lake.data, replayBytes))/int64(datasetRowBytes))
		if err != nil {
			return err
		}
		return errors.Join(table.fillAll(l.ctx), table.close())
	})
	if err != nil {
		return nil, err
	}
	_, whole, err := l.job("restore", "start", "--table", "again", "--source", lakeTable, "--from", l.url(backups), "--exact", moment)
	if err != nil {
		return nil, err
	}
	found, err := l.logged(replayed)
	if err != nil {
		return nil, err
	}
	var replays []span
	bytes, alone := 0.0, 0.0
	for _, f := range found {
		end, err := time.Parse(time.RFC3339Nano, f[1])
		if err != nil {
			return nil, err
		}
		n, err := strconv.ParseFloat(f[2], 64)
		if err != nil {
			return nil, err
		}
		took, err := time.ParseDuration(f[3])
		if err != nil {
			return nil, err
		}
		replays = append(replays, span{end.Add(-took), end})
		bytes, alone = bytes+n, alone+took.Seconds()
	}
	return []Figure{
		{Key: "replay", What: fmt.Sprintf("replay of %.0f MiB of log, all partitions", bytes/mebibyte), Value: bytes / mebibyte / covered(replays).Seconds(), Unit: "MiB/s"},
		{What: "the same for one partition, while others are replayed beside it", Value: bytes / mebibyte / alone, Unit: "MiB/s"},
		{Key: "job", What: "the whole restore job", Value: whole.Seconds(), Unit: "s"},
	}, nil
}

// span is from when to when something was done.
type span struct{ from, to time.Time }

// covered is for how long at least one of them was.
func covered(spans []span) (sum time.Duration) {
	slices.SortFunc(spans, func(a, b span) int { return a.from.Compare(b.from) })
	end := time.Time{}
	for _, s := range spans {
		if s.from.Before(end) {
			s.from = end
		}
		if s.to.After(s.from) {
			sum, end = sum+s.to.Sub(s.from), s.to
		}
	}
	return sum
}
