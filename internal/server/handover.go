package server

import (
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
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
		return &handover.Job{Kind: kind, Here: here, Network: network, LoadLink: intake.FollowedLink}, network.Close
	}})
}
