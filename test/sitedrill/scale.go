package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// scaleRounds is how often each command is timed.
const scaleRounds = 3

// timeCommands compares the site commands for one table with those for many, on the same idle sites.
func timeCommands(ctx context.Context, opts twosites.Options, tables int, out io.Writer) error {
	opts.Manual, opts.Nodes, opts.Settings = true, 1, "" // with three nodes each, 100 idle tables alone keep two cores busy
	var medians [2]map[string]time.Duration
	for i, count := range []int{1, tables} {
		o := opts
		o.Tables, o.Topics, o.Dir = count, fmt.Sprint("of", count, "."), filepath.Join(opts.Dir, fmt.Sprint("run", i))
		times, err := timeSites(ctx, o)
		if err != nil {
			return err
		}
		medians[i] = map[string]time.Duration{}
		for command, list := range times {
			medians[i][command] = slices.Sorted(slices.Values(list))[len(list)/2]
		}
	}
	for _, command := range []string{"switch", "failover", "failback"} {
		one, many := medians[0][command].Seconds(), medians[1][command].Seconds()
		fmt.Fprintf(out, "site %-8s  1 table: %.2f s  %d tables: %.2f s  %.1fx\n", command, one, tables, many, many/one)
	}
	return nil
}

func timeSites(ctx context.Context, opts twosites.Options) (times map[string][]time.Duration, err error) {
	s, err := twosites.Start(ctx, opts)
	defer func() { err = errors.Join(err, s.Close()) }()
	times = map[string][]time.Duration{}
	timed := func(site int, args ...string) error {
		began := time.Now()
		err := s.Run(ctx, site, nil, append([]string{"site"}, args...)...)
		times[args[0]] = append(times[args[0]], time.Since(began))
		return err
	}
	for i := 0; i < scaleRounds && err == nil; i++ {
		heal := faults[1].strike(s, 0) // frozen, so that it need not open its replicas again
		err = errors.Join(timed(1, "failover", "--yes"), heal())
		for _, step := range []func() error{
			func() error { return s.Await(ctx, func() error { return s.Run(ctx, 0, nil, "cluster", "health") }) },
			func() error { return timed(1, "failback", "--yes") },
			func() error { return s.AwaitReady(ctx, 0) },
			func() error { return timed(1, "switch", "--to", twosites.Names[0]) },
			func() error { return s.AwaitReady(ctx, 1) },
		} {
			if err == nil {
				err = step()
			}
		}
	}
	return times, err
}
