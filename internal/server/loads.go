package server

import (
	"context"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
	"github.com/pegasuskv/pegasus/internal/server/scratch"
)

// openLoads has what this node does for loads: with the data role it makes and copies files, and as the leader of the control plane it
// drives them.
func (s *Server) openLoads() {
	s.loads = node.NewLoads(node.LoadsOptions{
		Self: keys.NodeID(s.cfg.Node.ID), Peers: s.transport, Book: s.book, Leaders: s.plane.leaders, Makers: s.makers(),
		Limit: s.pacing.loadLimit(), Parallel: s.cfg.LoadParallel(), Background: s.pacing.background,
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
	sets, backups := limitReads(s.remote.openSet, s.pacing.loadLimit()), limitReads(s.remote.openExisting, s.pacing.backupLimit())
	makers := map[string]load.Maker{
		intake.Kind:  intake.Maker(intake.MakerOptions{Open: sets, Far: s.remoteLoad, Pace: s.pacing.rows(), Logger: s.log.With("part", "loads")}),
		restore.Kind: restore.PacedMake(backups, s.security.backupKey, s.pacing.restoring, s.log.With("part", "restore")),
		fill.Kind: func(ctx context.Context, stage load.Stage, o load.Order, progress func(completed, total int64)) (load.Files, error) {
			if s.links == nil { // see remoteLoad
				return load.Files{}, errNoLinker
			}
			return s.links.MakeSyncFiles(ctx, stage, o, progress)
		},
	}
	if s.cfg.Load.Parallel == 0 { // auto
		space := scratch.New(node.DiskRoom)
		for kind, maker := range makers {
			makers[kind] = space.Limit(maker)
		}
	}
	return makers
}
