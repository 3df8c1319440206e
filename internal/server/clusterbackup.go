package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/services/jobs/clusterbackup"
	"github.com/pegasuskv/pegasus/internal/services/protection"
)

// scheduledArchives is create.Worker.Archives.
func (b *backups) scheduledArchives() *clusterbackup.Archives {
	return &clusterbackup.Archives{
		Control: func() clusterbackup.Control { return b.control(settingsTimeout) },
		Tables:  func() []*metaapi.Table { return b.meta.AvailableTables() },
		Owner:   b.meta.owner, Version: b.identity.ClusterVersion,
		NoteBased: func(ctx context.Context, stream string, bases map[int32]string) error {
			return b.meta.NoteBased(ctx, stream, bases)
		},
	}
}

func (b *backups) newTableLists() *clusterbackup.Lists {
	return &clusterbackup.Lists{
		Tables: func() []*metaapi.Table {
			if b.identity.ClusterVersion() < metaapi.Version3 {
				return nil
			}
			return b.meta.AvailableTables()
		},
		ClusterCreated: func() (int64, error) {
			inv, err := b.meta.Inventory(nil)
			if err != nil {
				return 0, err
			}
			return inv.Cluster.CreateUnix, nil
		},
		Reopen: b.remote.reopen,
	}
}

// runFirsts starts a backup of each archived table that lacks a base.
func (b *backups) runFirsts(ctx context.Context, g *errgroup.Group, monitor *protection.Monitor) {
	broken := func(url string) (tables []int32, at time.Time) {
		if b.identity.ClusterVersion() < metaapi.Version3 { // earlier releases know no first backups
			return nil, at
		}
		return monitor.Broken(url)
	}
	firsts := &clusterbackup.Firsts{
		Schedules: b.meta.Schedules, Tables: b.meta.AvailableTables, Jobs: func() []*job.Job { return b.meta.Jobs().List() },
		Broken: broken, Interrupted: monitor.Interrupted, Start: b.startFirstBackup, Logger: b.log.With("part", "backup"),
	}
	g.Go(func() error { firsts.Run(ctx); return nil })
	g.Go(func() error { monitor.WatchLogs(ctx, firsts.Wanted); return nil })
}

func (b *backups) startFirstBackup(ctx context.Context, schedule string, spec *create.Spec) error {
	by := "schedule " + schedule
	if schedule == "" {
		schedule, by = "archive", "log archive"
	}
	id := fmt.Sprintf("%s-first-%s-%s", schedule, time.Now().UTC().Format("20060102T150405"), strings.ToLower(rand.Text()[:4]))
	defer b.meta.Attribute(id, by)()
	_, err := b.control(settingsTimeout).CreateJob(ctx, id, create.Kind, spec)
	return err
}
