package server

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
)

// openLoads has what this node does for loads: with the data role it makes and copies files, and as the leader of the control plane it
// drives them.
func (s *Server) openLoads() {
	s.loads = node.NewLoads(node.LoadsOptions{
		Self: keys.NodeID(s.cfg.Node.ID), Peers: s.transport, Book: s.book, Leaders: s.leaders, Makers: s.makers(),
		Limit: s.loadLimit(), Parallel: s.cfg.Load.Parallel, Background: s.background,
		Logger: s.log.With("part", "loads"),
		Find: func(p keys.PartitionID) node.Loader {
			if g := s.host.Group(p); g != nil && p != metagroup.Partition {
				return g
			}
			return nil
		},
		Each: func(fn func(node.Loader)) { s.host.EachLoading(func(g *replica.Group) { fn(g) }) },
	})
	for path, h := range s.loads.Handlers() {
		s.transport.Handle(path, h)
	}
}

// makers make the files of loads, by the kind of job.
func (s *Server) makers() map[string]load.Maker {
	sets := intake.Maker(intake.MakerOptions{Open: s.pacedSets(), Far: s.remoteLoad, Pace: s.paceRows(), Logger: s.log.With("part", "loads")})
	return map[string]load.Maker{intake.Kind: sets, restore.Kind: restore.PacedMake(s.readPaced(), s.backupKey, s.restoring, s.log.With("part", "restore"))}
}

// runLoads makes and copies files.
func (s *Server) runLoads(ctx context.Context, g *errgroup.Group) {
	if s.cfg.HasRole("data") {
		g.Go(func() error { return s.loads.Run(ctx) })
	}
}
