package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/linker/linkplan"
)

// settingsTimeout is for each question about links and schedules.
const settingsTimeout = 10 * time.Second

// pathBackup is the call of a backup's job to the nodes that have its partitions, on the node-to-node listener.
const pathBackup = "/internal/v1/backup"

// backupJobs is the runner of backups, on the control plane's leader.
func (s *Server) backupJobs() *job.BackgroundRunner {
	return job.Background(&create.Worker{
		Cluster: backedUp{s}, Open: s.openRemote, Patience: s.cfg.Meta.NodeTimeout, Key: s.backupKey, Logger: s.log.With("part", "backup"),
		Reopen: s.reopenRemote, Expected: s.scheduledFolder, Remembered: s.rememberedFolder, Live: s.liveHistory,
		Incarnations: s.incarnations, Schedules: s.backupSchedules, Archives: s.scheduledArchives(),
		IsMirror: func(url, identity string) bool { return s.mirrorInto(url, identity, "") != "" },
		Identified: func(ctx context.Context, url, identity string) error {
			return s.meta.NoteBackupFolderIdentity(ctx, url, identity)
		},
		Stored: func(ctx context.Context, url string) error { return s.meta.NoteBackup(ctx, url) },
	})
}

// backupSchedules is create.Worker.Schedules.
func (s *Server) backupSchedules() (running, paused []create.Spec) {
	for _, schedule := range s.meta.Schedules() {
		var spec create.Spec
		switch {
		case schedule.Kind != create.Kind || json.Unmarshal(schedule.Spec, &spec) != nil || spec.Schedule == "":
		case schedule.Paused == "":
			running = append(running, spec)
		default:
			paused = append(paused, spec)
		}
	}
	return running, paused
}

// openBackups has this node do its part of cuts and backups.
func (s *Server) openBackups() {
	s.cuts = node.NewCuts(node.CutsOptions{
		Self: keys.NodeID(s.cfg.Node.ID), Peers: s.transport, Book: s.book, Leaders: s.leaders,
		Find: func(p keys.PartitionID) node.Cutter {
			if g := s.host.Group(p); g != nil && p != metagroup.Partition {
				return g
			}
			return nil
		},
	})
	for path, h := range s.cuts.Handlers() {
		s.transport.Handle(path, h)
	}
	s.backups = create.NewNode(create.NodeOptions{
		Checkpoints: checkpoints{s}, Open: s.openRemote, Limit: s.backupLimit(), Key: s.backupKey,
		Background: s.background, Logger: s.log.With("part", "backup"),
		Suspect: func(p keys.PartitionID) {
			if g := s.host.Group(p); g != nil {
				g.Suspect()
			}
		},
	})
	s.transport.Handle(pathBackup, transport.HandleCall(func(ctx context.Context, _ keys.NodeID, q *create.Question) (*create.Answer, error) {
		return s.backups.Serve(ctx, q)
	}))
}

// leaders says where a table is led; only the control plane's leader knows.
func (s *Server) leaders(table int32) ([]keys.NodeID, error) {
	if s.meta == nil {
		return nil, errors.New("this node is not a member of the control plane")
	}
	reply, err := s.meta.Leaders(&metaapi.LeadersQuery{Table: table})
	if err != nil {
		return nil, err
	}
	return reply.Nodes, nil
}

func ownerOf(inv *meta.Inventory) manifest.Cluster {
	return manifest.Cluster{UUID: inv.Cluster.UUID, ID: inv.Cluster.ID, Name: inv.Cluster.Name}
}

// backedUp is the cluster as the job of a backup sees it.
type backedUp struct{ s *Server }

// Tables implements create.Cluster.
func (b backedUp) Tables(names []string) (owner manifest.Cluster, tables []create.Table, err error) {
	inv, err := b.s.meta.Inventory(names)
	if err != nil {
		return owner, nil, err
	}
	owner = ownerOf(inv)
	for i := range inv.Tables {
		t := &inv.Tables[i]
		envs := t.Envs
		if envs == nil {
			envs = map[string]string{}
		}
		var created int64
		var archives []string
		if b.s.identity.ClusterVersion() >= metaapi.Version3 {
			created = archive.LiveIncarnation(inv.Cluster.CreateUnix, t.CreateUnix).Created
			archives = archiveFolders(t.Streams)
		}
		tables = append(tables, create.Table{Voters: t.Voters, Dividing: t.Dividing(), Archives: archives, Table: manifest.Table{
			ID: t.ID, Name: t.Name, PartitionCount: t.PartitionCount, ReplicaCount: t.ReplicaCount, Envs: envs, Linked: t.Linked,
			CreatedUnix: created,
		}})
	}
	if len(tables) == 0 {
		return owner, nil, errors.New("the cluster has no tables yet")
	}
	return owner, tables, nil
}

// Settings implements create.Cluster. They are asked for as by an operator.
func (b backedUp) Settings(ctx context.Context) (out create.Settings, err error) {
	own := b.s.control(settingsTimeout)
	policy, err := own.Policy(ctx)
	if err != nil {
		return out, err
	}
	if len(policy.Grants) > 0 {
		out.Grants, _ = json.Marshal(policy.Grants) // plain fields
	}
	if len(policy.Revoked) > 0 {
		out.RevokedCertificates, _ = json.Marshal(policy.Revoked)
	}
	info, err := own.Info(ctx)
	if err != nil {
		return out, err
	}
	known, err := own.Links(ctx)
	if err != nil {
		return out, err
	}
	remotes, err := own.Remotes(ctx)
	if err != nil {
		return out, err
	}
	feeds, err := own.Feeds(ctx)
	if err != nil {
		return out, err
	}
	if out.Links, err = linkplan.FileOf(info, known, remotes, feeds...); err != nil {
		return out, err
	}
	list, err := own.Schedules(ctx)
	if err == nil {
		out.Schedules = []manifest.Schedule{} // tells a cluster without settings from a backup without them
	}
	for _, c := range list {
		out.Schedules = append(out.Schedules, manifest.Schedule{Name: c.Name, Kind: c.Kind, Cron: c.Cron, Spec: c.Spec, Paused: c.Paused})
	}
	mirror.Record(out.Schedules, b.s.meta.Jobs().List())
	return out, err
}

// Leaders implements create.Cluster.
func (b backedUp) Leaders() checkpoint.Leaders { return b.s.cuts }

// Ask implements create.Cluster.
func (b backedUp) Ask(ctx context.Context, node keys.NodeID, q *create.Question) (*create.Answer, error) {
	if node == keys.NodeID(b.s.cfg.Node.ID) {
		return b.s.backups.Serve(ctx, q)
	}
	addr, known := b.s.book.PeerAddr(node)
	if !known {
		return nil, fmt.Errorf("the address of node %d is unknown", node)
	}
	answer := new(create.Answer)
	return answer, b.s.transport.Call(ctx, addr, pathBackup, q, answer)
}

// checkpoints are those that the replicas here keep.
type checkpoints struct{ s *Server }

// Checkpoint implements create.Checkpoints.
func (c checkpoints) Checkpoint(p keys.PartitionID, cut string) (create.Checkpoint, error) {
	g := c.s.host.Group(p)
	if g == nil {
		return create.Checkpoint{}, fmt.Errorf("this node has no replica of partition %s", p)
	}
	cp, made, err := g.Checkpoint(cut)
	return create.Checkpoint{
		Dir: cp.Dir, Ready: made, SweptTo: cp.SweptTo, RowsAt: cp.RowsAt, Index: cp.Place.Index, Term: cp.Place.Term, Epoch: cp.Place.Epoch, HLC: uint64(cp.Place.Time),
		Timelines: cp.Timelines,
	}, err
}

// Keep implements create.Checkpoints.
func (c checkpoints) Keep(p keys.PartitionID, cut string, d time.Duration) {
	if g := c.s.host.Group(p); g != nil {
		g.KeepCheckpoint(cut, d)
	}
}

// Drop implements create.Checkpoints.
func (c checkpoints) Drop(p keys.PartitionID, cut string) {
	if g := c.s.host.Group(p); g != nil {
		g.DropCheckpoint(cut)
	}
}
