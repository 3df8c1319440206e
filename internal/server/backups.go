package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// settingsTimeout is for each question about links and schedules.
const settingsTimeout = 10 * time.Second

// backupCall goes from a backup's job to the nodes that have its partitions.
const backupCall endpoint.Endpoint[create.Question, create.Answer] = "/internal/v1/backup"

// backups connects backups, log archives and mirrors to the cluster.
type backups struct {
	meta      *controlPlane
	control   controlClient
	folders   folderUses
	histories histories
	identity  *node.Identity
	remote    *remoteFiles
	pacing    *pacing
	key       *store.Key
	log       *slog.Logger

	cuts  *node.Cuts
	local *create.Node
	ask   endpoint.Ask[create.Question, create.Answer]
}

// jobs is the runner of backups, on the control plane's leader.
func (b *backups) jobs(patience time.Duration) *job.BackgroundRunner {
	return job.Background(&create.Worker{
		Cluster: b, Open: b.remote.create, Patience: patience, Key: b.key, Logger: b.log.With("part", "backup"),
		Reopen: b.remote.reopen, Expected: b.folders.scheduled, Remembered: b.folders.remembered, Live: b.histories.live,
		Incarnations: b.histories.incarnations, Schedules: b.folders.schedules, Archives: b.scheduledArchives(),
		Compact:  func() bool { return b.identity.ClusterVersion() >= metaapi.Version5 },
		Writers:  awaitWriters(func(_ context.Context, q writers.Query) (map[int32]writers.Live, error) { return b.meta.Writers(q) }),
		IsMirror: func(url, identity string) bool { return b.folders.mirrorInto(url, identity, "") != "" },
		Identified: func(ctx context.Context, url, identity string) error {
			return b.meta.NoteBackupFolderIdentity(ctx, url, identity)
		},
		Stored: func(ctx context.Context, url string) error { return b.meta.NoteBackup(ctx, url) },
	})
}

// openBackups has this node do its part of cuts and backups.
func (s *Server) openBackups() {
	b := &backups{
		meta: s.plane, control: s.control, folders: folderUses{s.plane}, histories: histories{s.plane}, identity: s.identity,
		remote: s.remote, pacing: s.pacing, key: s.security.backupKey, log: s.log,
	}
	b.cuts = node.NewCuts(node.CutsOptions{
		Self: keys.NodeID(s.cfg.Node.ID), Peers: s.transport, Book: s.book, Leaders: s.plane.leaders,
		Find: func(p keys.PartitionID) node.Cutter {
			if g := s.host.Group(p); g != nil && p != metagroup.Partition {
				return g
			}
			return nil
		},
	})
	for path, h := range b.cuts.Handlers() {
		s.transport.Handle(path, h)
	}
	b.local = create.NewNode(create.NodeOptions{
		Checkpoints: checkpoints{s.host}, Open: s.remote.create, Limit: s.pacing.backupLimit(), Key: s.security.backupKey,
		Background: s.pacing.background, Logger: s.log.With("part", "backup"),
		Suspect: func(p keys.PartitionID) {
			if g := s.host.Group(p); g != nil {
				g.Suspect()
			}
		},
	})
	b.ask, s.backups = connect(s, backupCall, b.local.Serve), b
}

// Tables implements create.Cluster.
func (b *backups) Tables(names []string) (owner manifest.Cluster, tables []create.Table, err error) {
	inv, err := b.meta.Inventory(names)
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
		if b.identity.ClusterVersion() >= metaapi.Version3 {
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
func (b *backups) Settings(ctx context.Context) (out create.Settings, err error) {
	own := b.control(settingsTimeout)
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
	pair, err := own.Pair(ctx)
	if err != nil {
		return out, err
	}
	if out.Links, err = linkplan.FileOf(info, pair, known, remotes, feeds...); err != nil {
		return out, err
	}
	list, err := own.Schedules(ctx)
	if err == nil {
		out.Schedules = []manifest.Schedule{} // tells a cluster without settings from a backup without them
	}
	for _, c := range list {
		out.Schedules = append(out.Schedules, manifest.Schedule{Name: c.Name, Kind: c.Kind, Cron: c.Cron, Spec: c.Spec, Paused: c.Paused})
	}
	mirror.Record(out.Schedules, b.meta.Jobs().List())
	return out, err
}

// Leaders implements create.Cluster.
func (b *backups) Leaders() checkpoint.Leaders { return b.cuts }

// Ask implements create.Cluster.
func (b *backups) Ask(ctx context.Context, node keys.NodeID, q *create.Question) (*create.Answer, error) {
	return b.ask(ctx, node, q)
}

// checkpoints are those that the replicas here keep.
type checkpoints struct{ host *replica.Host }

// Checkpoint implements create.Checkpoints.
func (c checkpoints) Checkpoint(p keys.PartitionID, cut string) (create.Checkpoint, error) {
	g := c.host.Group(p)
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
	if g := c.host.Group(p); g != nil {
		g.KeepCheckpoint(cut, d)
	}
}

// Drop implements create.Checkpoints.
func (c checkpoints) Drop(p keys.PartitionID, cut string) {
	if g := c.host.Group(p); g != nil {
		g.DropCheckpoint(cut)
	}
}
