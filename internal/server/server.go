// Package server assembles a node. It opens the stores, raft groups, control plane and listeners in
// dependency order, and closes them in reverse.
package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
	"github.com/pegasuskv/pegasus/internal/basics/logqueue"
	"github.com/pegasuskv/pegasus/internal/server/descriptors"
	"github.com/pegasuskv/pegasus/internal/server/metrics"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/jobs/clusterbackup"
	"github.com/pegasuskv/pegasus/internal/services/jobs/comparejob"
	"github.com/pegasuskv/pegasus/internal/services/linker"
	"github.com/pegasuskv/pegasus/internal/services/protection"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Build describes the running build.
type Build struct{ Version, Commit string }

// Server is one node. It only opens, runs and closes the parts: a feature has a type of its own, which
// receives what the feature uses.
type Server struct {
	cfg   config.Server
	live  liveConfig
	log   *slog.Logger
	build Build
	files fileBudget

	ownsProcess bool

	logQueue  *logqueue.Queue // nil if the log has none
	recentLog recentLog

	damage *damagelog.Log
	small  *smallFiles
	logEnd logEnd

	lock *os.File
	logs *logstore.Store
	// startSequence is the log's sequence before this process wrote anything: the age of the disk shows by it.
	startSequence uint64
	lostData      bool // the log has lost its end
	shared        *engine.Shared
	transport     *transport.Transport
	host          *replica.Host
	meta          *meta.Service
	member        *metagroup.Member         // nil without the meta role, as meta is
	data          atomic.Pointer[node.Node] // nil without the data role; the host calls back before it is there
	remotes       linker.Remotes
	links         *linker.Linker // nil without the data role; set before data is
	loads         *node.Loads
	jobs          map[string]*job.BackgroundRunner
	comparer      comparejob.Comparer
	verifier      *verify.Scheduler   // nil without the meta role
	regular       *checkpoint.Regular // nil without the meta role
	protection    *protection.Monitor // nil without the meta role
	findings      *overview.Watch
	tableLists    *clusterbackup.Lists // likewise
	identity      *node.Identity
	book          *node.AddressBook
	registry      *prometheus.Registry
	listeners     listeners

	plane       *controlPlane
	security    security
	reach       *reachability
	grants      *grants
	addresses   addresses
	pacing      *pacing
	disks       *disks
	remote      *remoteFiles
	backups     *backups
	restores    *restores
	compactions *compactions
	failovers   *failovers // nil without the meta role

	metaLn, dataLn, peerLn net.Listener
	hostPortsLn            net.Listener // nil without listen.host_ports
	started                time.Time
	fatal                  chan error
	killed                 chan struct{}
	stopping               atomic.Bool
	killOnce               sync.Once
}

// Open opens the stores and binds the listeners of a node; nothing is served before Run. It waits
// until the node's own host names resolve, and up to a minute for a port that an outgoing connection
// holds; ctx bounds only these waits. On failure whatever was opened is closed.
func Open(ctx context.Context, cfg config.Server, log *slog.Logger, build Build) (_ *Server, err error) {
	s := &Server{cfg: cfg, build: build, started: time.Now(), fatal: make(chan error, 1), killed: make(chan struct{}), registry: prometheus.NewRegistry()}
	s.log, s.plane = s.recentLog.beside(log), new(controlPlane)
	s.security = security{cfg: &s.cfg, archiveFolders: s.archiveFolders, log: s.log}
	s.addresses = addresses{cfg: &s.cfg, log: s.log}
	s.remote = &remoteFiles{storage: remote.New(cfg.HDFS, cfg.S3), security: &s.security, log: s.log}
	s.damage, s.small = damagelog.New(time.Now), &smallFiles{dir: node.Dir(cfg.Node.DataDir), known: map[string][]byte{}}
	s.live.cfg, s.files = cfg, fileBudget{Budget: descriptors.Plan(cfg, descriptors.Limit()), listeners: &s.listeners}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := CheckNesting(cfg); err != nil {
		return nil, err
	}
	if err := s.security.openKeys(); err != nil {
		return nil, err
	}
	s.pacing = newPacing(&s.live)
	if err := s.addresses.resolveAdvertised(ctx); err != nil {
		return nil, err
	}
	if err := s.listen(ctx); err != nil {
		return nil, err
	}
	if err := s.openStores(); err != nil {
		return nil, err
	}
	if err := s.openGroups(); err != nil {
		return nil, err
	}
	s.reach = newReachability(s)
	s.openLoads()
	s.openBackups()
	s.openRestores()
	s.openCompactions()
	s.openComparisons()
	if err := s.openMeta(); err != nil {
		return nil, err
	}
	if err := s.openGuard(); err != nil {
		return nil, err
	}
	s.registerMetrics()
	metrics.RegisterDamage(s.registry, s.damage, s.configuredDirs())
	if err := s.openData(); err != nil {
		return nil, err
	}
	s.live.onReload(s.applyRates)
	return s, nil
}

func (s *Server) listen(ctx context.Context) error {
	var errs []error
	open := func(into *net.Listener, key, addr string) {
		if len(errs) > 0 && ctx.Err() != nil {
			return
		}
		ln, err := bind(ctx, key, addr, bindPatience, s.log)
		if err != nil {
			errs = append(errs, err)
			return
		}
		*into = ln
	}
	open(&s.peerLn, "listen.peer", s.cfg.Listen.Peer)
	if s.cfg.HasRole("meta") {
		open(&s.metaLn, "listen.meta", s.cfg.Listen.Meta)
		if addr := s.cfg.Listen.HostPorts; addr != "" {
			open(&s.hostPortsLn, "listen.host_ports", addr)
		}
	}
	if s.cfg.HasRole("data") {
		open(&s.dataLn, "listen.data", s.cfg.Listen.Data)
	}
	return errors.Join(errs...)
}

func (s *Server) path(name string) string { return filepath.Join(s.cfg.Node.DataDir, name) }

// lockFile in the data directory is locked by the process that uses it.
const lockFile = "LOCK"

// openStores opens what is on disk. The lock keeps a second process out: two of them on one log would break every promise.
func (s *Server) openStores() (err error) {
	// The parent is not made: where a disk is not mounted, the node would fill the one below it.
	if err := makeDataDir(s.cfg.Node.DataDir); err != nil {
		return fmt.Errorf("node.data_dir: %w", err)
	}
	if s.lock, err = os.OpenFile(s.path(lockFile), os.O_CREATE|os.O_RDWR, 0o644); err != nil {
		return fmt.Errorf("node.data_dir: %w", err)
	}
	if err := unix.Flock(int(s.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("node.data_dir: %s is in use by another process: a node or pegasus debug is running there", s.cfg.Node.DataDir)
	} else if err != nil {
		return fmt.Errorf("node.data_dir: lock %s: %w", s.cfg.Node.DataDir, err)
	}
	sizes := s.cfg.Storage.Sized()
	s.warnOf(s.cfg)
	s.log.Info("memory budget", "total", sizes.MemoryBytes, "cache", sizes.CacheBytes, "unflushed", sizes.MemtableBytes,
		"log_memtable", sizes.LogMemtableBytes, "log_cache", sizes.LogCacheBytes)
	s.log.Info("budget of open files", "limit", s.files.Limit, "data_files", s.files.DataFiles, "max_replicas", s.files.MaxReplicas(),
		"data_connections", s.files.Connections(true, 0))
	shared := engine.SharedOptions{
		CompactionsAtOnce:   sizes.Compactions,
		CacheBytes:          int64(sizes.CacheBytes),
		MemTableBudgetBytes: int64(sizes.MemtableBytes),
		TableCacheFiles:     s.files.DataFiles,
		GrowWithTables:      true,
	}
	shared.MergesAtOnce, shared.Rest = s.pacing.merges()
	s.shared = engine.NewShared(shared)
	counted := metrics.NewLog(s.registry)
	s.logs, err = logstore.Open(s.path("log"), logstore.Options{
		Logger:          s.log,
		MemTableBytes:   uint64(sizes.LogMemtableBytes),
		EntryCacheBytes: int64(sizes.LogCacheBytes),
		MaxOpenFiles:    s.files.LogFiles,
		SmoothFlushes:   true,
		GrowWithLogs:    true,
		MayUpgrade:      func() bool { return s.identity.ClusterVersion() >= metaapi.Version3 },
		OnFatal:         s.stopOn,
		OnBatch:         func(b logstore.BatchInfo) { counted.Batch(b); s.pacing.observeBatch(b) },
		Monotonic:       func() time.Duration { return time.Since(s.started) },
	})
	if err != nil {
		return explainLog(err, s.path("log"))
	}
	return s.checkLogEnd()
}

// makeDataDir makes the directory unless it is there. A new one is still there after a power failure: what the node promises from its
// first start on, it promises on what is in there.
func makeDataDir(dir string) error {
	if err := os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	} else if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: create %s first; a node creates only its own directory", err, filepath.Dir(dir))
	} else if err != nil {
		return fmt.Errorf("%w: choose a directory that the node's user can write to", err)
	}
	return dirsync.OS(filepath.Dir(filepath.Clean(dir)))
}

// stopOn ends the node: a log that could not be written must not be written again as if nothing had happened.
func (s *Server) stopOn(err error) {
	select {
	case s.fatal <- err:
	default:
	}
}

// openIdentity reads whom the data directory belongs to, and where the other nodes were last seen.
func (s *Server) openIdentity(files node.Files) (err error) {
	if s.identity, err = node.OpenIdentity(files, s.cfg.Cluster.Name, keys.NodeID(s.cfg.Node.ID), rand.Text); err == nil {
		err = s.identity.CheckClusterID(uint8(s.cfg.Cluster.ID))
	}
	if err != nil {
		return fmt.Errorf("node.data_dir: %s: %w", s.cfg.Node.DataDir, err)
	}
	var configured []metaapi.NodeAddr
	for _, m := range s.cfg.Meta.Members {
		configured = append(configured, metaapi.NodeAddr{Node: keys.NodeID(m.ID), PeerAddr: m.Peer})
	}
	s.book, err = node.OpenAddressBook(files, configured)
	return err
}

// openGroups opens the replicas. Transport and host need each other: the handler passes on once the host is there.
func (s *Server) openGroups() (err error) {
	if err := s.openIdentity(s.small); err != nil {
		return err
	}
	s.live.onReload(s.applyMembers)
	handler, paceIncoming := &lateHandler{}, s.pacing.incomingSnapshots()
	s.transport = transport.New(transport.Options{
		Self: keys.NodeID(s.cfg.Node.ID), ClusterName: s.cfg.Cluster.Name, Incarnation: s.identity.Incarnation(), Handler: handler, Resolver: resolver{s},
		TLS: s.security.certificates(), QueueBytes: int(s.cfg.Limits.PeerQueueBytes),
		SnapshotSends: s.cfg.Snapshot.Parallel, SnapshotReceives: s.cfg.Snapshot.Parallel, Logger: s.log,
		MaxConns:           s.files.PeerConns,
		AllowPlaintext:     s.security.plaintextPeers.Load,
		ClusterVersion:     s.identity.ClusterVersion,
		OnSnapshotProgress: func(h transport.SnapshotHeader, bytes int) { s.host.SnapshotProgress(h, bytes); paceIncoming(bytes) },
	})
	paced := s.pacing.outgoingSnapshots(s.transport, func(to keys.NodeID) bool { return s.book.Site(to) != s.book.Site(keys.NodeID(s.cfg.Node.ID)) })
	s.host, err = replica.OpenHost(replica.HostOptions{
		Dir: s.path("replicas"), Dirs: s.replicaDirs(), Node: keys.NodeID(s.cfg.Node.ID), Shared: s.shared, Log: s.logs, Transport: paced, Logger: s.log,
		TickInterval: s.cfg.Raft.Tick, ElectionTicks: s.cfg.Raft.ElectionTicks, HeartbeatTicks: s.cfg.Raft.HeartbeatTicks,
		LeaseDrift: float64(s.cfg.Raft.LeaseDriftPercent) / 100, LogKeepBytes: uint64(s.cfg.Raft.RetainLogBytes),
		MaxWriteBytes: int(s.cfg.Limits.WriteRequestBytes), MaxQueuedBytes: int(s.cfg.Limits.PartitionQueueBytes),
		Reserved: func(p keys.PartitionID) bool { return p == metagroup.Partition }, OnChange: s.changed, Wall: wall, Damage: s.damage,
		Timelines: func() bool { return s.identity.ClusterVersion() >= metaapi.Version3 },
		Gated:     true, SnapshotSends: s.cfg.Snapshot.Parallel, Room: node.DiskRoom, MoveBytesPerSecond: int64(fixedSnapshotRate(s.cfg)),
		Site: func(id keys.NodeID) string {
			if s.identity.ClusterVersion() < metaapi.Version4 { // an older receiver takes the sender's node for the leader's
				return ""
			}
			return s.book.Site(id)
		},
		Delegate: connect(s, endpoint.DelegateSnapshot, func(ctx context.Context, q *endpoint.Delegation) (*endpoint.Delegated, error) {
			return s.host.SendDelegated(ctx, q)
		}),
		Collectable: func(p keys.PartitionID, origin uint8) hlc.Timestamp {
			if s.links == nil {
				return 0
			}
			return s.links.Collectable(p, origin)
		},
	})
	if err != nil {
		return err
	}
	s.host.SetClusterID(uint8(s.cfg.Cluster.ID))
	handler.Handler, s.files.host = s.host, s.host
	s.disks = &disks{dataDir: s.cfg.Node.DataDir, host: s.host, logs: s.logs, log: s.log, truncated: make(chan struct{}, 1)}
	return nil
}

// changed tells the control plane at once that a leader or a configuration changed.
func (s *Server) changed() {
	if n := s.data.Load(); n != nil {
		n.Notify()
		s.links.Wake()
	}
}

// lateHandler is what the transport talks to; it serves only after the host is set.
type lateHandler struct{ transport.Handler }

// calmOnce calms the monitor of this process, however many servers run in it.
var calmOnce = sync.OnceValue(calmMonitor)

// Run serves until ctx ends or the node cannot go on. Every goroutine that it starts has ended when it returns.
//
// It stops in this order: hand the leaderships to other nodes, so that clients hardly notice; stop the listeners, which answer what they
// have taken in; stop the groups, which nobody asks any more; stop the log store, on which what the groups had under way is still written.
func (s *Server) Run(ctx context.Context) error {
	if err := calmOnce(); err != nil {
		s.log.Info("cannot slow down the Go runtime's monitor thread, which costs CPU: see CAP_SYS_NICE in docs/guides/deploy.md", "error", err)
	}
	base := context.WithoutCancel(ctx)
	log, stopLog := layer(base, func(ctx context.Context, g *errgroup.Group) {
		written, done := context.WithCancel(base)
		g.Go(func() error { defer done(); return s.logs.Run(ctx) })
		g.Go(func() error { return s.disks.runCompact(ctx) })
		g.Go(func() error { return s.runLogEnd(written) })
	})
	groups, stopGroups := layer(base, func(ctx context.Context, g *errgroup.Group) {
		g.Go(func() error { return s.host.Run(ctx) })
		g.Go(func() error { return s.shared.Run(ctx) })
		g.Go(func() error { return s.runScrub(ctx) })
		g.Go(func() error { return watchFiles(ctx, s.path("identity.json"), s.path("log")) })
		g.Go(func() error { s.runMemory(ctx); return nil })
		g.Go(func() error { return s.pacing.governor.Run(ctx) })
		g.Go(func() error { return s.transport.Serve(ctx, s.peerLn) })
		g.Go(func() error { return s.grants.followSnapshots(ctx) })
		s.security.run(ctx, g, s.host.SetCertificateFault)
		s.runControl(ctx, g)
	})
	front, stopFront := layer(base, s.runListeners)
	var err error
	select {
	case <-ctx.Done():
		s.stopping.Store(true)
		s.handOff(base)
	case err = <-s.fatal:
	case <-s.killed:
		s.host.Abort()
	case <-log:
	case <-groups:
	case <-front:
	}
	return errors.Join(err, stopFront(), stopGroups(), stopLog())
}

// layer starts goroutines that end together. done is closed when they have ended, by themselves or because of stop, which returns why.
func layer(base context.Context, start func(context.Context, *errgroup.Group)) (done <-chan struct{}, stop func() error) {
	ctx, cancel := context.WithCancel(base)
	g, ctx := errgroup.WithContext(ctx)
	start(ctx, g)
	ended := make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = g.Wait()
	}()
	return ended, func() error {
		cancel()
		<-ended
		if errors.Is(err, context.Canceled) {
			return nil
		}
		return err
	}
}

// Kill makes Run end at once, as after a crash: nothing is handed over and nobody is told.
func (s *Server) Kill() { s.killOnce.Do(func() { close(s.killed) }) }

// handOffPoll is the pause between two looks at which leaderships are left.
const handOffPoll = 20 * time.Millisecond

// handOff transfers leaderships until none is left, or the time to stop is over.
func (s *Server) handOff(ctx context.Context) {
	if n := s.data.Load(); n != nil {
		n.SetDraining(true) // the control plane must not give leaderships back meanwhile
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Node.StopTimeout)
	defer cancel()
	asked := map[keys.PartitionID]time.Time{}
	for s.transferAll(asked) > 0 {
		select {
		case <-ctx.Done():
			s.log.Warn("stopping before all leaderships were transferred")
			return
		case <-time.After(handOffPoll):
		}
	}
}

// transferAgain is after how long an unanswered transfer is tried with another member.
const transferAgain = time.Second

// transferAll asks another voter to take over each group that this node leads, and returns how many are left.
func (s *Server) transferAll(asked map[keys.PartitionID]time.Time) (left int) {
	s.host.Each(func(g *replica.Group) {
		st := g.Status()
		if st.Role != "leader" {
			return
		}
		heir := uint64(0)
		for _, m := range st.Members {
			able := m.Number != st.ID.Member && !m.Learner && !slices.Contains(st.Lagging, m.Number)
			if able && (heir == 0 || !s.host.Impaired(m.Node)) {
				heir = m.Number
			}
		}
		if heir == 0 {
			return // alone: there is nobody to hand over to
		}
		left++
		if p := st.ID.Partition; time.Since(asked[p]) > transferAgain {
			asked[p] = time.Now()
			if err := g.TransferLeader(heir); err != nil {
				s.log.Debug("cannot transfer leadership", "partition", p.String(), "error", err)
			}
		}
	})
	return left
}

// Close closes what Open opened, in reverse order: groups before the stores they live on.
func (s *Server) Close() error {
	errs := []error{s.remotes.Close()}
	for _, ln := range []net.Listener{s.metaLn, s.hostPortsLn, s.dataLn, s.peerLn} {
		if ln != nil {
			if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
				errs = append(errs, err)
			}
		}
	}
	if s.host != nil {
		errs = append(errs, s.host.Close())
	}
	if s.logs != nil {
		errs = append(errs, s.logs.Close())
	}
	if s.shared != nil {
		errs = append(errs, s.shared.Close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	return errors.Join(errs...)
}
