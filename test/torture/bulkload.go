package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The loads that are broken.
const (
	loadTable      = "loads"
	loadPartitions = 4
	loadRows       = 4000
	loadTime       = time.Minute // by then a load must have ended, whatever died
	lookTime       = time.Second // for one look at the load
	writtenEvery   = 25          // this row of so many is written by a client during the load
)

// breakLoads loads a set again and again; each time all nodes die at another crash point of a load, if they get there. Afterwards the table must
// hold all of the set, and what a client has written meanwhile.
func breakLoads(ctx context.Context, dir string, rounds int, out io.Writer) (err error) {
	c, err := startCluster(ctx, clusterOptions{dir: dir, nodes: 3, points: true})
	if err != nil {
		return err
	}
	defer c.stop()
	cl, table, err := c.openTable(ctx, loadTable, loadPartitions)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	return atEachPoint(loadPoints, rounds, out, func(name, point string) (int, error) {
		return c.breakLoad(ctx, table, dir, name, point)
	})
}

// atEachPoint runs try for each crash point, rounds times. It must reach the point.
func atEachPoint(points []string, rounds int, out io.Writer, try func(name, point string) (deaths int, err error)) error {
	for round := range rounds {
		for _, point := range points {
			began := time.Now()
			deaths, err := try(strings.ToLower(fmt.Sprintf("%s_%d", point, round)), point)
			if err == nil && deaths == 0 {
				err = errors.New("no node got there")
			}
			if err != nil {
				return fmt.Errorf("crash point %s: %w", point, err)
			}
			fmt.Fprintf(out, "%-28s %d deaths, %4.1f s, passed\n", point, deaths, time.Since(began).Seconds())
		}
	}
	return nil
}

// awaitJob starts the nodes that die until the job that look returns has ended, and counts them. look returns nil while there is no job.
func (c *cluster) awaitJob(ctx context.Context, pause time.Duration, look func(context.Context) (*admin.Job, error)) (deaths int, _ error) {
	for {
		for _, n := range c.nodes {
			if n.Alive() {
				continue
			}
			deaths++
			if err := n.Start(); err != nil {
				return deaths, err
			}
		}
		// Nobody answers while most nodes are dead, and they are started here.
		asking, cancel := context.WithTimeout(ctx, lookTime)
		j, err := look(asking)
		cancel()
		if err != nil || j == nil {
			j = &admin.Job{State: "unknown"}
		}
		switch {
		case j.Phase == "done":
			return deaths, nil
		case j.Ended():
			return deaths, fmt.Errorf("%s: %s", j.Phase, j.Why)
		case retry.Sleep(ctx, pause) != nil:
			return deaths, fmt.Errorf("%w; the job is at: %s: %s, last error %w", context.Cause(ctx), j.State, j.Why, err)
		}
	}
}

// breakLoad is one load.
func (c *cluster) breakLoad(ctx context.Context, table *client.Table, dir, name, point string) (deaths int, err error) {
	ctx, cancel := context.WithTimeout(ctx, loadTime)
	defer cancel()
	if err := c.aim(ctx, point); err != nil {
		return 0, err
	}
	if err := c.load(ctx, dir, name); err != nil {
		return 0, err
	}
	written := map[int]string{}
	if deaths, err = c.outlive(ctx, table, name, written, func(ctx context.Context) (*admin.Job, error) {
		j, err := c.admin.Job(ctx, name)
		return &j, err
	}); err != nil {
		return deaths, err
	}
	return deaths, compareLoad(ctx, table, name, written)
}

// aim has every node die at a point, once.
func (c *cluster) aim(ctx context.Context, point string) error {
	for _, n := range c.nodes {
		n.Doom()
		if err := testenv.Retry(ctx, loadTime, func(ctx context.Context) error { return n.set(ctx, point, "return") }); err != nil {
			return err
		}
	}
	return nil
}

// load begins to load a new set.
func (c *cluster) load(ctx context.Context, dir, name string) error {
	url := "file://" + filepath.Join(dir, "sets", name)
	if err := writeLoad(ctx, url, name); err != nil {
		return err
	}
	return testenv.Retry(ctx, loadTime, func(ctx context.Context) error {
		_, err := c.admin.CreateJob(ctx, name, intake.Kind, intake.Spec{From: url, Table: loadTable})
		if _, refused := errors.AsType[*admin.RefusedError](err); refused { // it was made, and the answer lost
			_, lookErr := c.admin.Job(ctx, name)
			if lookErr == nil {
				return nil
			}
			err = errors.Join(err, lookErr)
		}
		return err
	})
}

// outlive is awaitJob for a load. Once the partitions take part in it, rows are written, and noted.
func (c *cluster) outlive(ctx context.Context, table *client.Table, name string, written map[int]string, look func(context.Context) (*admin.Job, error)) (deaths int, err error) {
	var writing sync.WaitGroup
	started := false
	deaths, err = c.awaitJob(ctx, 20*time.Millisecond, func(asking context.Context) (*admin.Job, error) {
		j, err := look(asking)
		if err == nil && j != nil && j.Phase != "" && !started && !slices.Contains([]string{"starting", "checking", "starting load"}, j.State) {
			started = true
			writing.Go(func() { overwrite(ctx, table, name, written) })
		}
		return j, err
	})
	writing.Wait()
	if err != nil {
		return deaths, err
	}
	return deaths, c.mend(ctx)
}

func loadRow(i int) []byte { return fmt.Appendf(nil, "row-%d", i) }

// writeLoad makes a set whose rows all have its name for a value.
func writeLoad(ctx context.Context, url, name string) error {
	files, err := local.Open(url)
	if err != nil {
		return err
	}
	defer files.Close()
	var rows [][]byte
	for i := range loadRows {
		rows = append(rows, keys.Encode(loadRow(i), rowSort))
	}
	slices.SortFunc(rows, bytes.Compare)
	opts := set.Options{LoadID: name, Table: set.Table{Name: loadTable, PartitionCount: loadPartitions}}
	_, err = set.Write(ctx, files, opts, func(_ context.Context, w *set.Writer) (err error) {
		for p := range int32(loadPartitions) {
			part := w.Partition(p)
			for _, key := range rows {
				if keys.PartitionOf(keys.RouteHash(key), loadPartitions) == p {
					err = errors.Join(err, part.Add(key, 0, []byte(name)))
				}
			}
			err = errors.Join(err, part.Close())
		}
		return err
	})
	return err
}

// overwrite writes some rows, each until that is acknowledged.
func overwrite(ctx context.Context, table *client.Table, name string, written map[int]string) {
	for i := 0; i < loadRows && ctx.Err() == nil; i += writtenEvery {
		value := "written during " + name
		for ctx.Err() == nil && table.Set(ctx, loadRow(i), rowSort, []byte(value)) != nil {
			_ = retry.Sleep(ctx, 10*time.Millisecond)
		}
		written[i] = value
	}
}

// compareLoad reads all rows.
func compareLoad(ctx context.Context, table *client.Table, name string, written map[int]string) error {
	for i := range loadRows {
		want, touched := written[i]
		if !touched {
			want = name
		}
		var got []byte
		err := testenv.Retry(ctx, testPatience, func(ctx context.Context) (err error) {
			got, err = table.Get(ctx, loadRow(i), rowSort)
			return err
		})
		if err != nil || string(got) != want {
			return fmt.Errorf("row %d is %q, want %q, error %w", i, got, want, err)
		}
	}
	return nil
}

// testPatience is how long one row may take to be read.
const testPatience = 30 * time.Second
