package server

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/server/metrics"
	"github.com/pegasuskv/pegasus/internal/services/linker"
)

// seedScratch is the folder of the data directory to which syncs fetch backups.
const seedScratch = "seeds"

// openLinker connects links, feeds and log archives to this node. metas are the peer addresses of
// the control plane.
func (s *Server) openLinker(metas []string) {
	inbound := node.NewInbound(node.InboundOptions{
		Self: keys.NodeID(s.cfg.Node.ID), Peers: s.transport, Book: s.book, Metas: metas,
		Find: func(p keys.PartitionID) node.Receiver {
			if g := s.host.Group(p); g != nil && p != metagroup.Partition {
				return g
			}
			return nil
		},
	})
	for path, h := range inbound.Handlers() {
		s.transport.Handle(path, h)
	}
	s.links = linker.New(linker.Options{
		Cluster: s.cfg.Cluster.Name, ClusterID: uint8(s.cfg.Cluster.ID), ClusterVersion: s.identity.ClusterVersion,
		ClusterUUID: s.identity.ClusterUUID,
		Host:        s.host, Inbound: inbound, Control: s.control, Self: s.self("seeds"), Writers: awaitWriters(askWriters(s.book, s.transport)),
		Archive: archive.Options{
			Open: s.remote.lasting(s.remote.create), Reopen: s.remote.lasting(s.remote.reopen),
			Node: uint32(s.cfg.Node.ID), Key: s.security.backupKey, Every: s.cfg.Backup.ArchiveInterval, Logger: s.log.With("part", "archive"),
			MayShare: func() bool { return s.identity.ClusterVersion() >= metaapi.Version5 },
			File: func(ctx context.Context, table, partition int32, load string, f stream.LoadedFile) (io.ReadCloser, error) {
				return s.loads.OpenStaged(ctx, keys.PartitionID{Table: table, Index: partition}, load, f.XXH64)
			},
			Loads: blob.Meter{WriteLimit: s.pacing.backupLimit(), Rest: s.pacing.background.Rest},
		},
		Backups:            linker.Backups{Open: s.remote.openSet, Key: s.security.backupKey, Limit: s.pacing.backupLimit(), ScratchDir: s.path(seedScratch)},
		FeedBytesPerSecond: int(s.cfg.Export.BytesPerSecond), ApplyBytesPerSecond: int64(s.cfg.Limits.LinkBytesPerSecond),
		Node: keys.NodeID(s.cfg.Node.ID), Loads: s.loads, Pace: s.pacing.rows(),
		SaveRolledBack: s.saveRolledBack, Logger: s.log,
	})
	s.registry.MustRegister(metrics.Links(s.links.Reports), metrics.Archives(s.links.Archive().Merges))
}

// remoteLoad reads s.links when it is called: loads are opened before the linker.
func (s *Server) remoteLoad(ctx context.Context, f *intake.Followed, want intake.Want) ([]iter.Seq2[intake.Row, error], error) {
	if s.links == nil {
		return nil, errNoLinker
	}
	return s.links.RemoteLoad(ctx, f, want)
}

var errNoLinker = errors.New("this node has no data role yet")

// maxLinkCheckBytes bounds an admin.LinkCheck.
const maxLinkCheckBytes = 1 << 20

func (s *Server) serveLinkCheck(w http.ResponseWriter, r *http.Request) {
	var q admin.LinkCheck
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxLinkCheckBytes)).Decode(&q); err != nil {
		serving.JSON(w, http.StatusBadRequest, admin.Failure{Error: "read the request: " + err.Error()})
		return
	}
	own := s.security.forLinks()
	own.Version = s.identity.ClusterVersion()
	if s.data.Load() != nil {
		own.Publishes = s.links.Publishes
	}
	serving.JSON(w, http.StatusOK, linker.Preflight(r.Context(), &q, own, s.cfg.HasRole("data"), s.cfg.HasRole("meta")))
}

// archiveFolders lists the folders of all log archives, as far as this node knows them.
func (s *Server) archiveFolders() (folders []string) {
	if s.data.Load() == nil {
		return nil
	}
	for _, t := range s.links.Tables() {
		for _, stream := range t.Streams {
			if folder, is := strings.CutPrefix(stream.Name, archive.StreamPrefix); is {
				folders = append(folders, folder)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(folders)))
}
