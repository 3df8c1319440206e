package server

import (
	"context"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/jobs/backlogjob"
)

// handoverJobs runs the switchovers, failovers or failbacks of links.
func (s *Server) handoverJobs(kind string) *job.BackgroundRunner {
	return job.Background(handover.Worker{Site: kind == handover.KindSite, New: func() (*handover.Job, func() error) {
		here := admin.Remote{Name: s.cfg.Cluster.Name, ID: uint8(s.cfg.Cluster.ID), Meta: s.metas()}
		network := &handover.Live{Timeout: settingsTimeout, Reach: func(cluster admin.Remote) (direct.Options, error) {
			if cluster.ID == here.ID {
				return s.self(kind)(), nil
			}
			return direct.Reach(cluster, direct.Access{})
		}}
		salvage := handover.Salvage{KeepApplying: s.meta.KeepApplying}
		if s.identity.ClusterVersion() >= metaapi.Version4 {
			salvage.SaveBacklog = s.saveBacklog
		}
		return &handover.Job{Kind: kind, Here: here, Network: network, LoadLink: intake.FollowedLink, Salvage: salvage}, network.Close
	}})
}

// saveBacklog is handover.Salvage.SaveBacklog.
func (s *Server) saveBacklog(
	ctx context.Context, target *handover.Site, lost handover.Table, held []handover.Origin, heads []export.Header,
) (string, error) {
	id, spec := backlogjob.For(target, lost, held, heads)
	if _, err := s.meta.Jobs().Get(id); err == nil { // an earlier attempt has started it, perhaps at lower positions
		return id, nil
	}
	_, err := s.control(settingsTimeout).CreateJob(ctx, id, backlogjob.Kind, spec)
	return id, err
}

func (s *Server) backlogJobs() *job.BackgroundRunner {
	self := s.self(backlogjob.Kind)
	return job.Background(backlogjob.Worker{
		Open: func(ctx context.Context) (backlogjob.Nodes, error) { return direct.Open(ctx, self()) },
		Link: func(ctx context.Context, name string) (admin.Link, error) {
			return s.control(settingsTimeout).Link(ctx, name)
		},
	})
}
