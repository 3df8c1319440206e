package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/guard"
	"github.com/pegasuskv/pegasus/internal/services/jobs/tooljobs"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

func (s *Server) openData() (err error) {
	if !s.cfg.HasRole("data") {
		return nil
	}
	client, err := s.addresses.clientAddr(s.dataLn)
	if err != nil {
		return err
	}
	var metas []string
	for _, m := range s.cfg.Meta.Members {
		metas = append(metas, m.Peer)
	}
	s.openLinker(metas)
	endpoint.Salvage.Serve(s.transport, func(_ context.Context, q *salvage.Query) (*salvage.Answer, error) { return s.host.Readable(q) })
	n, err := node.New(node.Options{
		Cluster: s.cfg.Cluster.Name, ClusterID: uint8(s.cfg.Cluster.ID), Node: keys.NodeID(s.cfg.Node.ID),
		ClientAddr: client, PeerAddr: s.cfg.PeerAddr(),
		Labels: s.cfg.Labels(), Version: s.build.Version, Commit: s.build.Commit, DataDirs: s.disks.dataDirs(), DiskUsage: s.disks.diskUsage,
		Host: node.ReplicaHost{Host: s.host}, Caller: s.reach.prober, Metas: metas, Identity: s.identity, Book: s.book, LogSequence: s.logs.Sequence,
		BackupKeys: s.security.backupKeys(), MaxReplicas: s.files.maxDataReplicas(), ReserveReplica: s.files.reserveReplica,
		StartSequence: s.startSequence, LostData: s.lostData, PaceVerify: s.pacing.verifications(), Settings: dataSettings{settings{&s.live}},
		BlockCacheBytes: func() int64 { return s.shared.Metrics().BlockCacheBytes },
		Handler: node.HandlerOptions{
			MaxWriteBytes: int(s.cfg.Limits.WriteRequestBytes), SlowRequest: s.cfg.Log.SlowRequest, Registerer: s.registry,
			OnAnswer: s.pacing.observeRequest,
		},
		Damage: s.damage, Reclaim: s.disks.reclaim, Starved: s.disks.starved, SlowSync: s.cfg.Storage.SlowSync, Ready: s.startedUp, OnTables: s.links.SetTables, OnGoals: s.links.Appliers().Reach, LinkReports: s.links.Reports, Export: s.exportOptions(), Pprof: s.cfg.HTTP.Pprof, Rand: rand.Uint64, Logger: s.log,
	})
	s.data.Store(n)
	return err
}

// exportOptions bound what other clusters read directly.
func (s *Server) exportOptions() node.ExportOptions {
	o := node.ExportOptions{CertificateNames: s.cfg.Export.CertificateNames, BytesPerSecond: int(s.cfg.Export.BytesPerSecond), Parallel: s.cfg.Export.Parallel}
	o.Saver, o.Authorized = saved.NewStore(s.path(removedDir), s.roomToSave, s.log), guard.Authorized
	unapplied := saved.NewStore(s.path(unappliedDir), s.roomToSave, s.log)
	o.Unapplied = unapplied
	o.Backlog = s.links.Backlog
	o.SaveBacklog = s.links.SaveBacklog(unapplied)
	if path := s.cfg.Export.TokenFile; path != "" {
		o.Token = func() (string, error) {
			data, err := os.ReadFile(path)
			if err == nil && len(bytes.TrimSpace(data)) == 0 {
				err = fmt.Errorf("export.token_file: %s is empty", path)
			}
			return string(bytes.TrimSpace(data)), err
		}
	}
	return o
}

// startedUp says whether this node takes part in elections: shortly after its start it must not vote, and a member of the control plane not
// before the others have confirmed it.
func (s *Server) startedUp() error {
	if s.stopping.Load() {
		return errors.New("shutting down")
	}
	if time.Since(s.started) < s.host.StartupWait() {
		return errors.New("just started: not voting yet")
	}
	if s.member != nil {
		return s.member.Ready()
	}
	return nil
}

// runControl runs the control plane and what keeps this node as it wants it.
func (s *Server) runControl(ctx context.Context, g *errgroup.Group) {
	s.reach.run(ctx, g)
	if s.meta != nil {
		g.Go(func() error { return s.runMeta(ctx) })
		g.Go(func() error { return s.member.Run(ctx) })
		g.Go(func() error { return s.bindClusterID(ctx) })
		g.Go(func() error { return s.regular.Run(ctx) })
		g.Go(func() error { return s.verifier.Run(ctx) })
		g.Go(func() error { s.protection.Run(ctx); return nil })
		g.Go(func() error { s.findings.Run(ctx); return nil })
		g.Go(func() error { s.protection.Watch(ctx, s.hasObjectives); return nil })
		g.Go(func() error { return s.backups.identifyArchives(ctx) })
		s.backups.runFirsts(ctx, g, s.protection)
		g.Go(func() error { s.tableLists.Run(ctx); return nil })
		g.Go(func() error { return s.compactions.runTriggers(ctx) })
		g.Go(func() error { s.comparer.RunRegularly(ctx, s.cfg.Meta.CompareEvery); return nil })
		g.Go(func() error { return s.security.peers.Watch(ctx, s.meta.LinkPerRemote, s.log) })
		g.Go(func() error { return s.addresses.followMembers(ctx, s.metas) })
		g.Go(func() error { s.failovers.failOverLostSites(ctx); return nil })
	}
	if n := s.data.Load(); n != nil {
		g.Go(func() error { return n.Run(ctx) })
		g.Go(func() error { return s.addresses.followAdvertised(ctx, n) })
		g.Go(func() error { return s.files.followReplicas(ctx) })
		g.Go(func() error { return s.backups.local.Run(ctx) })
		g.Go(func() error { return s.links.Run(ctx) })
		g.Go(func() error { return s.loads.Run(ctx) })
	}
}

// runMeta runs the control plane's member, and the jobs that it leads.
func (s *Server) runMeta(ctx context.Context) error {
	err := s.meta.Run(ctx)
	for _, r := range s.jobs {
		r.Wait()
	}
	return err
}

func runners(jobs map[string]*job.BackgroundRunner) map[string]job.Runner {
	out := map[string]job.Runner{}
	for kind, r := range jobs {
		out[kind] = r
	}
	return out
}

// drainTimeout is how long a stopping listener waits for what it has taken in: by then the leaderships are handed over.
const drainTimeout = 2 * time.Second

// runListeners serves clients and tools.
func (s *Server) runListeners(ctx context.Context, g *errgroup.Group) {
	if s.meta != nil {
		spawn := func(f func(context.Context)) { g.Go(func() error { f(ctx); return nil }) }
		tools := s.followRDSN(tooljobs.New(tooljobs.Options{
			Meta: s.meta, Providers: s.cfg.Providers(), Open: s.remote.openExisting, Logger: s.log.With("part", "tools"),
			Go: spawn,
		}), spawn)
		web := s.withStatus(s.metaHTTP())
		srv := s.newRPC("meta", tools, web)
		g.Go(func() error { return srv.Serve(ctx, s.metaLn) })
		if s.hostPortsLn != nil {
			second := s.newRPC(config.HostPortsListener, tools, web)
			g.Go(func() error { return second.Serve(ctx, s.hostPortsLn) })
		}
	}
	n := s.data.Load()
	if n == nil {
		return
	}
	// The handler answers what the listener has taken in until the listener is done.
	handlerCtx, stopHandler := context.WithCancel(context.WithoutCancel(ctx))
	g.Go(func() error { return n.Handler().Run(handlerCtx) })
	srv := s.newRPC("data", n.Handler(), s.withStatus(s.withCopies(n, n.HTTP(s.registry))))
	g.Go(func() error {
		defer stopHandler()
		return srv.Serve(ctx, s.dataLn)
	})
}

func (s *Server) newRPC(name string, h rpc.Handler, web http.Handler) *rpc.Server {
	g := s.security.guard
	guarded := g.RPC(name, h)
	if rows, ok := h.(*node.Handler); ok {
		guarded = rows.Unalias(guarded)
	}
	web = g.HTTP(name, web)
	if name != "data" {
		web = browsersToConsole(web)
	}
	srv := rpc.NewServer(rpc.ServerOptions{
		Handler: guarded, HTTP: web, TLS: s.security.listenerTLS(), Gate: g,
		MaxFrameBytes: int(s.cfg.Limits.FrameBytes),
		MaxConns:      s.files.Connections(name == "data", s.files.replicaCount()), ReservedConns: s.files.AdminConns,
		MaxOutstandingBytesPerConn: int(s.cfg.Limits.ConnectionQueueBytes), MaxOutstandingBytes: s.listenerQueueBytes(),
		WriteTimeout: s.cfg.Limits.ReplyTimeout, DrainTimeout: drainTimeout, Logger: s.log,
		HostPorts: s.cfg.Protocol.HostPorts || name == config.HostPortsListener,
	})
	s.listeners.add(name, srv)
	return srv
}
