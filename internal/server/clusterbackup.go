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
	"github.com/pegasuskv/pegasus/internal/jobs/clusterbackup"
)

// scheduledArchives is create.Worker.Archives.
func (s *Server) scheduledArchives() *clusterbackup.Archives {
	return &clusterbackup.Archives{
		Control: func() clusterbackup.Control { return s.control(settingsTimeout) },
		Tables:  func() []*metaapi.Table { return s.meta.AvailableTables() },
		Owner:   restored{s}.Self, Version: s.identity.ClusterVersion,
		NoteBased: func(ctx context.Context, stream string, bases map[int32]string) error {
			return s.meta.NoteBased(ctx, stream, bases)
		},
	}
}

func (s *Server) newTableLists() *clusterbackup.Lists {
	return &clusterbackup.Lists{
		Tables: func() []*metaapi.Table {
			if s.identity.ClusterVersion() < metaapi.Version3 {
				return nil
			}
			return s.meta.AvailableTables()
		},
		ClusterCreated: func() (int64, error) {
			inv, err := s.meta.Inventory(nil)
			if err != nil {
				return 0, err
			}
			return inv.Cluster.CreateUnix, nil
		},
		Reopen: s.reopenRemote,
	}
}

// runClusterBackup runs the loops of package clusterbackup.
func (s *Server) runClusterBackup(ctx context.Context, g *errgroup.Group) {
	firsts := &clusterbackup.Firsts{
		Schedules: s.meta.Schedules, Tables: s.meta.AvailableTables, Jobs: func() []*job.Job { return s.meta.Jobs().List() },
		Broken: s.brokenLogs, Interrupted: s.protection.Interrupted, Start: s.startFirstBackup, Logger: s.log.With("part", "backup"),
	}
	g.Go(func() error { firsts.Run(ctx); return nil })
	g.Go(func() error { s.protection.WatchLogs(ctx, firsts.Wanted); return nil })
	g.Go(func() error { s.tableLists.Run(ctx); return nil })
}

// brokenLogs is clusterbackup.Firsts.Broken. Releases before cluster version 3 know no first backups.
func (s *Server) brokenLogs(url string) (tables []int32, at time.Time) {
	if s.identity.ClusterVersion() < metaapi.Version3 {
		return nil, at
	}
	return s.protection.Broken(url)
}

func (s *Server) startFirstBackup(ctx context.Context, schedule string, spec *create.Spec) error {
	by := "schedule " + schedule
	if schedule == "" {
		schedule, by = "archive", "log archive"
	}
	id := fmt.Sprintf("%s-first-%s-%s", schedule, time.Now().UTC().Format("20060102T150405"), strings.ToLower(rand.Text()[:4]))
	defer s.meta.Attribute(id, by)()
	_, err := s.control(settingsTimeout).CreateJob(ctx, id, create.Kind, spec)
	return err
}
