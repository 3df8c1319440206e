package server

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// digestCall goes from a restore's job to the leaders of the new table's partitions.
const digestCall endpoint.Endpoint[restore.Question, restore.Answer] = "/internal/v1/restore/digest"

// restores connects restores, restore tests and imports to the cluster.
type restores struct {
	meta      *controlPlane
	histories histories
	host      *replica.Host
	loads     *node.Loads
	remote    *remoteFiles
	share     *pace.Share
	key       *store.Key
	log       *slog.Logger
	ask       endpoint.Ask[restore.Question, restore.Answer]
}

// jobs is the runner of restores, on the control plane's leader.
func (r *restores) jobs() *job.BackgroundRunner {
	w := r.restorer()
	return job.Background(sourceRecorder{&w, r.meta})
}

func (r *restores) restorer() restore.Worker {
	return restore.Worker{Cluster: r, Nodes: r.loads, Open: r.remote.openExisting, Known: r.histories.known, Key: r.key, Logger: r.log.With("part", "restore")}
}

// rehearsalJobs is the runner of rehearsals, on the control plane's leader.
func (r *restores) rehearsalJobs() *job.BackgroundRunner {
	return job.Background(&restore.Rehearser{
		Worker: r.restorer(), Proven: func(ctx context.Context, table string) error { return r.meta.Proven(ctx, table) },
		ProvenOther: func(ctx context.Context, table string) error { return r.meta.ProvenOther(ctx, table) },
	})
}

// lastRehearsed has the last restore test of each name.
func (r *restores) lastRehearsed() map[string]time.Time {
	own, others := r.meta.LastProven(), r.meta.LastProvenOthers()
	if len(others) == 0 { // an inventory visits every partition, and this runs for each scrape
		return own
	}
	inv, err := r.meta.Inventory(nil)
	if err != nil {
		return nil
	}
	return mergeRehearsals(own, others, inv.Tables)
}

// mergeRehearsals adds the tests of this cluster's tables to those of others. The latter stand in for
// a table here only if it is linked, as a standby that tests its source's backups is, and untested.
func mergeRehearsals(own, others map[string]time.Time, tables []meta.InventoryTable) map[string]time.Time {
	for i := range tables {
		if !tables[i].Linked {
			delete(others, tables[i].Name)
		}
	}
	maps.Copy(others, own)
	return others
}

// openRestores has this node answer for the partitions that it leads.
func (s *Server) openRestores() {
	s.restores = &restores{
		meta: s.plane, histories: histories{s.plane}, host: s.host, loads: s.loads, remote: s.remote,
		share: s.pacing.restoring, key: s.security.backupKey, log: s.log,
	}
	s.restores.ask = connect(s, digestCall, s.restores.digest)
}

// digest answers out of a snapshot, so that nobody waits for the reading.
func (r *restores) digest(ctx context.Context, q *restore.Question) (*restore.Answer, error) {
	g := r.host.Group(q.Partition)
	if g == nil {
		return nil, fmt.Errorf("this node has no replica of partition %s", q.Partition)
	}
	var snap *engine.Snapshot
	err := g.Read(ctx, func(v replica.View) error {
		if snap != nil { // it is read again when the lease ran out meanwhile
			snap.Close()
		}
		snap = v.Engine().NewSnapshot()
		return nil
	})
	if snap != nil {
		defer snap.Close()
	}
	if err != nil {
		return nil, err
	}
	return restore.PacedReply(ctx, snap, q, r.share)
}

// Self implements restore.Cluster.
func (r *restores) Self() (manifest.Cluster, error) { return r.meta.owner() }

// Fill implements restore.Cluster.
func (r *restores) Fill(ctx context.Context, job string, t restore.Table) (int32, error) {
	return r.meta.Fill(ctx, job, meta.NewTable{
		Name: t.Name, Partitions: t.Partitions, Replicas: t.Replicas, Envs: t.Envs, RestoredMicros: uint64(t.Restored),
	})
}

// Filled implements restore.Cluster.
func (r *restores) Filled(ctx context.Context, job string, id int32) error {
	return r.meta.Filled(ctx, job, id)
}

// Unfill implements restore.Cluster.
func (r *restores) Unfill(ctx context.Context, job, name string) error {
	return r.meta.Unfill(ctx, job, name)
}

// Digest implements restore.Cluster.
func (r *restores) Digest(ctx context.Context, q *restore.Question) (*restore.Answer, error) {
	leaders, err := r.meta.leaders(q.Partition.Table)
	if err != nil {
		return nil, err
	}
	leader, err := endpoint.LeaderOf(leaders, q.Partition)
	if err != nil {
		return nil, err
	}
	return r.ask(ctx, leader, q)
}
