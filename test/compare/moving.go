package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
)

var movingGroup = &group{Title: "Filling a node or a site", Optional: true, About: `The clusters are idle and have default settings, and the table is compacted.
Rows have 1,000 incompressible bytes, 16 to a hash key.

The initial sync runs between [linked clusters](#linked-clusters) with three replicas each. Its CPU time
is per GiB of keys and values, and includes the compactions that follow. In the rebuild, two nodes fill
an empty third one with a replica of each partition. The plain copy reads one node's SSTables in turn,
and writes and syncs each on the same disk.`}

var movingRows = []row{
	{name: "initial-sync", what: "initial sync of a link", special: measureInitialSync, group: movingGroup},
	{name: "rebuild", what: "rebuilding a node's replicas", special: measureRebuild, group: movingGroup},
}

const movingTimeout = time.Hour

// fillIdle writes --data to a table, waits for compactions, and returns the number of rows.
func (r *runner) fillIdle(s *servers, t *client.Table) (int64, error) {
	const perHashKey = 16
	o := bench.Options{
		Workload: string(bench.Scan), ScanRows: perHashKey, ValueBytes: datasetValueBytes, Timeout: stallTimeout,
		KeySpace: int64(r.lake.data) / int64(perHashKey*datasetRowBytes),
	}
	if err := fill(r.ctx, &scattered{Driver: bench.Pegasus(t)}, o); err != nil {
		return 0, err
	}
	_, err := s.verb(r.ctx, "table", "compact", t.Name(), "--wait")
	return o.KeySpace * perHashKey, err
}

func measureInitialSync(r *runner, w *row) (*Special, error) {
	got, err := onPair(unlinked, (*pair).initialSync)(r, w)
	if err == nil {
		got.Command = r.lakeCommand(w)
	}
	return got, err
}

func (p *pair) initialSync() ([]Figure, error) {
	rows, err := p.fillIdle(p.source, p.from)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(p.ctx, movingTimeout)
	defer cancel()
	before, err := p.cpu()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := p.link(ctx, "one-way"); err != nil {
		return nil, err
	}
	took := time.Since(began)
	_, settleErr := settle(ctx, p.target.pids()...)
	after, cpuErr := p.cpu()
	arrived, err := p.to.Count(ctx, client.ScanOptions{})
	if err := errors.Join(settleErr, cpuErr, err); err != nil {
		return nil, err
	}
	if want := rows + p.sent.Load(); arrived != want {
		return nil, fmt.Errorf("the target has %d rows after the initial sync, want %d", arrived, want)
	}
	size := float64(rows) * float64(datasetRowBytes) / gibibyte
	source, target := (after[0]-before[0])/size, (after[1]-before[1])/size
	return []Figure{
		{Key: "speed", What: "speed", Value: size * 1024 / took.Seconds(), Unit: "MiB/s"},
		{Key: "cpu", What: "CPU per GiB, all six nodes", Value: source + target, Unit: "s"},
		{What: "of that, at the target", Value: target, Unit: "s"},
	}, nil
}
