package main

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

func measureRebuild(r *runner, w *row) (*Special, error) {
	return watched(r.lakeCommand(w), func(got *Special) (err error) {
		l, err := r.openCluster(3, "")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, l.close()) }()
		if err := l.fillTwoNodes(); err != nil {
			return err
		}
		size, plain, err := copyTables(l.cluster.Nodes[0].DataDir, filepath.Join(l.dir, "copy"))
		if err != nil {
			return err
		}
		before, beforeErr := cpuSeconds(l.pids())
		took, err := timeAll(1, func(int) error { return l.fillThirdNode() })
		after, afterErr := cpuSeconds(l.pids())
		got.Figures = []Figure{
			{Key: "speed", What: "speed", Value: float64(size) / mebibyte / took.Seconds(), Unit: "MiB/s"},
			{What: "speed of a plain synced copy", Value: float64(size) / mebibyte / plain.Seconds(), Unit: "MiB/s"},
			{Key: "relative", What: "speed relative to the plain copy", Value: plain.Seconds() / took.Seconds(), Unit: "x"},
			{What: "CPU per GiB, all three nodes", Value: quotient(after-before, float64(size)/gibibyte), Unit: "s"},
		}
		return errors.Join(beforeErr, err, afterErr)
	})
}

func (l *lake) fillTwoNodes() (err error) {
	if _, err := l.verb("node", "drain", "3"); err != nil {
		return err
	}
	if l.cluster.client, err = client.Open(l.ctx, client.Options{Metas: l.cluster.endpoints, Timeout: tableTimeout}); err != nil {
		return err
	}
	t, err := l.cluster.client.CreateTable(l.ctx, lakeTable, client.TableSpec{Partitions: parts, Replicas: 2})
	if err != nil {
		return err
	}
	if _, err := l.fillIdle(l.cluster, t); err != nil {
		return err
	}
	_, err = l.settle()
	return err
}

// fillThirdNode returns once its replicas vote. The count is raised first, or the balancer would move
// replicas to the empty node, and those partitions would be copied twice.
func (l *lake) fillThirdNode() error {
	for _, args := range [][]string{{"table", "replicas", lakeTable, "3"}, {"node", "undrain", "3"}} {
		if _, err := l.verb(args...); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(l.ctx, movingTimeout)
	defer cancel()
	return harness.Poll(ctx, 50*time.Millisecond, func() error {
		all, err := l.cluster.client.TablePartitions(ctx, lakeTable)
		if slices.ContainsFunc(all, func(p client.PartitionInfo) bool { return p.Leader == "" || len(p.Followers) < 2 }) {
			return errors.New("a partition lacks its third replica")
		}
		return err
	})
}

// copyTables times a synced copy of the SSTables below dir into a new folder.
func copyTables(dir, folder string) (size int64, took time.Duration, err error) {
	if size, err = linkTables(dir, folder); err != nil {
		return 0, 0, err
	}
	began := time.Now()
	err = eachFile(folder, func(path string, _ fs.FileInfo) error { return copySynced(path, path+".copy") })
	return size, time.Since(began), err
}
