package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/jobs/tooljobs"
	"github.com/pegasuskv/pegasus/internal/salvage"
	"github.com/pegasuskv/pegasus/internal/security/guard"
	"github.com/pegasuskv/pegasus/internal/server/config"
	"github.com/pegasuskv/pegasus/internal/storage/saved"
)

func (s *Server) openData() (err error) {
	if !s.cfg.HasRole("data") {
		return nil
	}
	client, err := s.clientAddr()
	if err != nil {
		return err
	}
	var metas []string
	for _, m := range s.cfg.Meta.Members {
		metas = append(metas, m.Peer)
	}
	s.openLinker(metas)
	s.transport.Handle(salvage.Path, s.readableHandler())
	n, err := node.New(node.Options{
		Cluster: s.cfg.Cluster.Name, ClusterID: uint8(s.cfg.Cluster.ID), Node: keys.NodeID(s.cfg.Node.ID),
		ClientAddr: client, PeerAddr: s.cfg.PeerAddr(),
		Labels: s.cfg.Labels(), Version: s.build.Version, Commit: s.build.Commit, DataDirs: s.dataDirs(), DiskUsage: s.diskUsage,
		Host: node.ReplicaHost{Host: s.host}, Caller: s.transport, Metas: metas, Identity: s.identity, Book: s.book, LogSequence: s.logs.Sequence,
		BackupKeys: s.backupKeys(), MaxReplicas: s.maxDataReplicas(), ReserveReplica: s.reserveReplica,
		StartSequence: s.startSequence, LostData: s.lostData, PaceVerify: s.verifyPacer(), Settings: dataSettings{settings{&s.live}},
		BlockCacheBytes: func() int64 { return s.shared.Metrics().BlockCacheBytes },
		Handler: node.HandlerOptions{
			MaxWriteBytes: int(s.cfg.Limits.WriteRequestBytes), SlowRequest: s.cfg.Log.SlowRequest, Registerer: s.registry,
			OnAnswer: s.observeRequest,
		},
		Damage: s.damage, Reclaim: s.reclaim, Starved: s.starved, SlowSync: s.cfg.Storage.SlowSync, Ready: s.startedUp, OnTables: s.links.SetTables, OnGoals: s.links.Appliers().Reach, LinkReports: s.links.Reports, Export: s.exportOptions(), Pprof: s.cfg.HTTP.Pprof, Rand: rand.Uint64, Logger: s.log,
	})
	s.data.Store(n)
	return err
}

// exportOptions bound what other clusters read directly.
func (s *Server) exportOptions() node.ExportOptions {
	o := node.ExportOptions{CertificateNames: s.cfg.Export.CertificateNames, BytesPerSecond: int(s.cfg.Export.BytesPerSecond), Parallel: s.cfg.Export.Parallel}
	o.Saver, o.Authorized = saved.NewStore(s.path(removedDir), s.roomToSave, s.log), guard.Authorized
	unapplied := saved.NewStore(s.path(unappliedDir), s.roomToSave, s.log)
	o.Unapplied, o.Backlog, o.SaveBacklog = unapplied, s.links.Backlog, s.links.SaveBacklog(unapplied)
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
	if s.meta != nil {
		g.Go(func() error { return s.runMeta(ctx) })
		g.Go(func() error { return s.member.Run(ctx) })
		g.Go(func() error { return s.bindClusterID(ctx) })
		g.Go(func() error { return s.regular.Run(ctx) })
		g.Go(func() error { return s.verifier.Run(ctx) })
		g.Go(func() error { s.protection.Run(ctx); return nil })
		g.Go(func() error { s.protection.Watch(ctx, s.hasObjectives); return nil })
		g.Go(func() error { return s.identifyArchives(ctx) })
		s.runClusterBackup(ctx, g)
		g.Go(func() error { return s.runCompactionTriggers(ctx) })
		g.Go(func() error { s.comparer.RunRegularly(ctx, s.cfg.Meta.CompareEvery); return nil })
		g.Go(func() error { return s.security.peers.Watch(ctx, s.meta.LinkPerRemote, s.log) })
		g.Go(func() error { return s.followMembers(ctx) })
		g.Go(func() error { s.failOverLostSites(ctx); return nil })
	}
	if n := s.data.Load(); n != nil {
		g.Go(func() error { return n.Run(ctx) })
		g.Go(func() error { return s.followAdvertised(ctx) })
		g.Go(func() error { return s.followReplicas(ctx) })
		g.Go(func() error { return s.backups.Run(ctx) })
		g.Go(func() error { return s.links.Run(ctx) })
	}
	s.runLoads(ctx, g)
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
			Meta: s.meta, Providers: s.cfg.Providers(), Open: s.openExisting, Logger: s.log.With("part", "tools"),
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

// heartbeatHandler is the control plane's side of heartbeats.
func (s *Server) heartbeatHandler() http.Handler {
	return transport.HandleCall(func(ctx context.Context, _ keys.NodeID, hb *metaapi.Heartbeat) (*metaapi.HeartbeatReply, error) {
		reply, err := s.meta.HeartbeatWait(ctx, hb)
		// A member without the data role sends no heartbeats, and its jobs must find the nodes too.
		if err == nil && s.data.Load() == nil {
			if err := s.book.Update(reply); err != nil {
				s.log.Warn("cannot write the address book", "error", err)
			}
		}
		return reply, misdirected(err)
	})
}

// leadersHandler says where the partitions of a table are led.
func (s *Server) leadersHandler() http.Handler {
	return transport.HandleCall(func(_ context.Context, _ keys.NodeID, q *metaapi.LeadersQuery) (*metaapi.LeadersReply, error) {
		reply, err := s.meta.Leaders(q)
		return reply, misdirected(err)
	})
}

// misdirected tells a caller which member of the control plane to ask, where that is the error.
func misdirected(err error) error {
	var not *metaapi.NotLeaderError
	if !errors.As(err, &not) {
		return err
	}
	detail, merr := json.Marshal(not)
	return errors.Join(&transport.CallError{Status: http.StatusMisdirectedRequest, Message: err.Error(), Detail: detail}, merr)
}

func (s *Server) newRPC(name string, h rpc.Handler, web http.Handler) *rpc.Server {
	g := s.security.guard
	guarded := g.RPC(name, h)
	if rows, ok := h.(*node.Handler); ok {
		guarded = rows.Unalias(guarded)
	}
	srv := rpc.NewServer(rpc.ServerOptions{
		Handler: guarded, HTTP: g.HTTP(name, web), TLS: s.listenerTLS(), Gate: g,
		MaxFrameBytes: int(s.cfg.Limits.FrameBytes),
		MaxConns:      s.files.Connections(name == "data", s.replicaCount()), ReservedConns: s.files.AdminConns,
		MaxOutstandingBytesPerConn: int(s.cfg.Limits.ConnectionQueueBytes), MaxOutstandingBytes: s.listenerQueueBytes(),
		WriteTimeout: s.cfg.Limits.ReplyTimeout, DrainTimeout: drainTimeout, Logger: s.log,
		HostPorts: s.cfg.Protocol.HostPorts || name == config.HostPortsListener,
	})
	s.listeners.add(name, srv)
	return srv
}
