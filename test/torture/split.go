package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// splitPoints are the crash points of a partition split, in the order in which it gets to them.
var splitPoints = []string{
	"crashInReplicaCreation", "crashBeforeSplitPhase", "crashAfterSplit", "crashAfterSplitCheckpoint", "crashAfterSnapshotSwap",
	"crashAfterBirth", "crashInPurge",
}

const (
	splitTime = 2 * time.Minute // by then a split must have ended, whatever died
	splitRows = 200             // written before a split, and never again
)

// splitTable doubles the partitions of the tortured table, amid the faults of the other decks. It is
// refused while a partition is not healthy.
func splitTable(ctx context.Context, r *run, _ *rand.Rand) string {
	ctx, cancel := context.WithTimeout(ctx, operatorTime)
	defer cancel()
	parts, err := r.cluster.admin.Partitions(ctx, tortureTable)
	if err != nil || len(parts) == 0 || len(parts) >= r.opts.mostPartitions() {
		return outcome(fmt.Sprintf("stays at %d partitions", len(parts)), err)
	}
	spec := admin.SplitSpec{Table: tortureTable, Partitions: 2 * len(parts)}
	err = testenv.Retry(ctx, operatorTime, func(ctx context.Context) error {
		_, err := admin.SplitPlanRoute.At(spec.Table).With("partitions", spec.Partitions).Call(ctx, r.cluster.admin, nil)
		return err
	})
	if err == nil {
		_, err = r.cluster.admin.CreateJob(ctx, "", admin.SplitKind, spec)
	}
	return outcome(fmt.Sprintf("into %d partitions", spec.Partitions), err)
}

// mostPartitions is where splits of the tortured table end.
func (o *Options) mostPartitions() int {
	if o.Duration < 5*time.Minute {
		return 2 * torturePartitions
	}
	return 8 * torturePartitions
}

// splitsEnded returns the table's partition count, or an error while a split is running.
func (c *cluster) splitsEnded(ctx context.Context, table string) (partitions int, err error) {
	jobs, err := c.admin.Jobs(ctx)
	if err != nil {
		return 0, err
	}
	for i := range jobs {
		if j := &jobs[i]; j.Kind == admin.SplitKind && !j.Ended() {
			return 0, fmt.Errorf("job %s has not ended: %s: %s", j.ID, j.State, j.Why)
		}
	}
	parts, err := c.admin.Partitions(ctx, table)
	return len(parts), err
}

// breakSplits splits one table after the other under load. Each time, every node dies at another
// crash point if it gets there. Each client pauses between its operations.
func breakSplits(ctx context.Context, dir string, rounds int, pause time.Duration, out io.Writer) error {
	c, err := startCluster(ctx, clusterOptions{dir: dir, nodes: 3, points: true})
	if err != nil {
		return err
	}
	defer c.stop()
	return atEachPoint(splitPoints, rounds, out, func(name, point string) (int, error) { return c.breakSplit(ctx, name, point, pause) })
}

func (c *cluster) breakSplit(ctx context.Context, name, point string, pause time.Duration) (deaths int, err error) {
	ctx, cancel := context.WithTimeout(ctx, splitTime)
	defer cancel()
	cl, table, err := c.openTable(ctx, name, 2)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	for i := range splitRows {
		if err := testenv.Retry(ctx, splitTime, func(ctx context.Context) error { return table.Set(ctx, loadRow(i), rowSort, loadRow(i)) }); err != nil {
			return 0, err
		}
	}
	var plan admin.SplitPlan
	if err := testenv.Retry(ctx, splitTime, func(ctx context.Context) (err error) {
		plan, err = admin.SplitPlanRoute.At(name).With("partitions", 4).Call(ctx, c.admin, nil)
		return err
	}); err != nil {
		return 0, err
	}

	load := newLoad(table)
	load.pause = pause
	loading, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { load.run(loading, uint64(plan.TableID)) })
	deaths, err = c.outliveSplit(ctx, name, point)
	stop()
	work.Wait()
	if err != nil {
		return deaths, err
	}
	problems := load.finish(ctx)
	compared, unequal, err := c.compareReplicas(ctx, plan.TableID, 3)
	problems = append(problems, unequal...)
	if compared != 3*4 {
		problems = append(problems, fmt.Sprintf("%d replicas were compared, want 12", compared))
	}
	if len(problems) > 0 {
		err = errors.Join(err, errors.New(strings.Join(problems, "; ")))
	}
	err = errors.Join(err, checkSplitRows(ctx, table))
	return deaths, errors.Join(err, cl.DropTable(ctx, name, client.DropOptions{KeepData: time.Second}))
}

// outliveSplit runs a split, and starts the nodes that die.
func (c *cluster) outliveSplit(ctx context.Context, name, point string) (deaths int, err error) {
	if err := c.aim(ctx, point); err != nil {
		return 0, err
	}
	deaths, err = c.awaitJob(ctx, 50*time.Millisecond, func(ctx context.Context) (*admin.Job, error) {
		j, err := c.admin.CreateJob(ctx, name, admin.SplitKind, admin.SplitSpec{Table: name, Partitions: 4}) // or the one with this id
		return &j, err
	})
	if err != nil {
		return deaths, err
	}
	return deaths, c.mend(ctx)
}

// checkSplitRows scans the table: each of the first rows must be there exactly once.
func checkSplitRows(ctx context.Context, table *client.Table) error {
	seen := map[string]int{}
	for row, err := range table.ScanAll(ctx, client.ScanOptions{}) {
		if err != nil {
			return err
		}
		if string(row.HashKey) == string(row.Value) {
			seen[string(row.Value)]++
		}
	}
	for i := range splitRows {
		if n := seen[string(loadRow(i))]; n != 1 {
			return fmt.Errorf("a scan finds %s %d times", loadRow(i), n)
		}
	}
	return nil
}
