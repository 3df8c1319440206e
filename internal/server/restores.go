package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
)

// pathDigest is the call of a restore's job to the leaders of the new table's partitions, on the node-to-node listener.
const pathDigest = "/internal/v1/restore/digest"

// restoreJobs is the runner of restores, on the control plane's leader.
func (s *Server) restoreJobs() *job.BackgroundRunner {
	w := s.restorer()
	return job.Background(sourceRecorder{&w, s})
}

func (s *Server) restorer() restore.Worker {
	return restore.Worker{Cluster: restored{s}, Nodes: s.loads, Open: s.openExisting, Known: s.known, Key: s.backupKey, Logger: s.log.With("part", "restore")}
}

// rehearsalJobs is the runner of rehearsals, on the control plane's leader.
func (s *Server) rehearsalJobs() *job.BackgroundRunner {
	return job.Background(&restore.Rehearser{
		Worker: s.restorer(), Proven: func(ctx context.Context, table string) error { return s.meta.Proven(ctx, table) },
		ProvenOther: func(ctx context.Context, table string) error { return s.meta.ProvenOther(ctx, table) },
	})
}

// lastRehearsed has the last restore test of each name.
func (s *Server) lastRehearsed() map[string]time.Time {
	own, others := s.meta.LastProven(), s.meta.LastProvenOthers()
	if len(others) == 0 { // an inventory visits every partition, and this runs for each scrape
		return own
	}
	inv, err := s.meta.Inventory(nil)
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
	s.transport.Handle(pathDigest, transport.HandleCall(func(ctx context.Context, _ keys.NodeID, q *restore.Question) (*restore.Answer, error) {
		return s.digest(ctx, q)
	}))
}

// readPaced opens remote files for those who fetch much of them.
func (s *Server) readPaced() restore.Open { return limitReads(s.openExisting, s.backupLimit()) }

// digest answers out of a snapshot, so that nobody waits for the reading.
func (s *Server) digest(ctx context.Context, q *restore.Question) (*restore.Answer, error) {
	g := s.host.Group(q.Partition)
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
	return restore.PacedReply(ctx, snap, q, s.restoring)
}

// restored is the cluster as the job of a restore sees it.
type restored struct{ s *Server }

// Self implements restore.Cluster.
func (r restored) Self() (manifest.Cluster, error) {
	inv, err := r.s.meta.Inventory(nil)
	if err != nil {
		return manifest.Cluster{}, err
	}
	return ownerOf(inv), nil
}

// Fill implements restore.Cluster.
func (r restored) Fill(ctx context.Context, job string, t restore.Table) (int32, error) {
	return r.s.meta.Fill(ctx, job, meta.NewTable{
		Name: t.Name, Partitions: t.Partitions, Replicas: t.Replicas, Envs: t.Envs, RestoredMicros: uint64(t.Restored),
	})
}

// Filled implements restore.Cluster.
func (r restored) Filled(ctx context.Context, job string, id int32) error {
	return r.s.meta.Filled(ctx, job, id)
}

// Unfill implements restore.Cluster.
func (r restored) Unfill(ctx context.Context, job, name string) error {
	return r.s.meta.Unfill(ctx, job, name)
}

// Digest implements restore.Cluster.
func (r restored) Digest(ctx context.Context, q *restore.Question) (*restore.Answer, error) {
	leaders, err := r.s.leaders(q.Partition.Table)
	if err != nil {
		return nil, err
	}
	if int(q.Partition.Index) >= len(leaders) || leaders[q.Partition.Index] == 0 {
		return nil, errors.New("no leader is known")
	}
	node := leaders[q.Partition.Index]
	if node == keys.NodeID(r.s.cfg.Node.ID) {
		return r.s.digest(ctx, q)
	}
	addr, known := r.s.book.PeerAddr(node)
	if !known {
		return nil, fmt.Errorf("the address of node %d is unknown", node)
	}
	answer := new(restore.Answer)
	return answer, r.s.transport.Call(ctx, addr, pathDigest, q, answer)
}
