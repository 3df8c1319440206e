package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/internal/traffic"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// HandlerOptions configure a Handler. Server, Find, Clock and Rand are required; a zero value elsewhere means the default named behind it.
type HandlerOptions struct {
	Server string // host:port of the data listener, which answers name for information
	// Find returns the replica that this node has of a partition, nil (not a nil pointer in the interface) if none.
	Find  func(keys.PartitionID) Replica
	Tools Tools // answers requests that are about the node and not about rows; nil answers that there is no such request

	Limits        kv.Limits     // kv.DefaultLimits
	MaxWriteBytes int           // of the body of a write: 1 MiB
	SlowRequest   time.Duration // from when on a request is logged as slow; 0 logs none, except of tables with a threshold of their own

	ReadWorkers     int           // reads over many rows at the same time, of one table: 8, and more on a slow disk
	MaxQueuedReads  int           // 4096
	QuorumWorkers   int           // reads that wait for a quorum at the same time: 128
	MaxQuorumQueue  int           // 4096
	QuorumTimeout   time.Duration // of such a wait: 5 s
	MaxDelayed      int           // requests that throttles make wait: 16384
	MaxContexts     int           // scans between two calls: 8192
	MaxContextBytes int           // of what they remember: 64 MiB

	// OnAnswer is called with the latency of each answered read or write. It must not block, and may be nil.
	OnAnswer func(write bool, took time.Duration)

	Registerer prometheus.Registerer // nil: metrics are kept, but shown only as JSON
	Clock      func() time.Time
	Rand       func() uint64
	Logger     *slog.Logger // discards
}

func (o *HandlerOptions) setDefaults() {
	if o.Limits == (kv.Limits{}) {
		o.Limits = kv.DefaultLimits()
	}
	o.MaxWriteBytes = cmp.Or(o.MaxWriteBytes, 1<<20)
	o.ReadWorkers = cmp.Or(o.ReadWorkers, 8)
	o.MaxQueuedReads = cmp.Or(o.MaxQueuedReads, 4096)
	o.QuorumWorkers = cmp.Or(o.QuorumWorkers, 128)
	o.MaxQuorumQueue = cmp.Or(o.MaxQuorumQueue, 4096)
	o.QuorumTimeout = cmp.Or(o.QuorumTimeout, 5*time.Second)
	o.MaxDelayed = cmp.Or(o.MaxDelayed, 16384)
	o.MaxContexts = cmp.Or(o.MaxContexts, 8192)
	o.MaxContextBytes = cmp.Or(o.MaxContextBytes, 64<<20)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Tools answers what tools ask a node about itself: requests that are not about rows.
type Tools interface {
	// Ask answers a request of this name. known is false when there is none of that name. It must not block for long.
	Ask(name string, body []byte) (answer wire.Message, err error, known bool)
}

// Handler answers the requests of the data port. It is an rpc.Handler and safe for concurrent use.
type Handler struct {
	opts       HandlerOptions
	log        *slog.Logger
	partitions *partitions
	aliases    aliases
	registry   *metrics.Registry
	contexts   *kv.Contexts
	bookmarks  kv.Bookmarks
	reads      *pool // long reads
	waits      *pool // reads that wait for a quorum
	diskReads  *diskReads
	delays     *delays
	slow       *slowLog
	traffic    *traffic.Recorder
	era        era
	identity   *Identity              // nil in a handler without a node
	server     atomic.Pointer[string] // the address that answers name; at first HandlerOptions.Server

	neighbours neighbours
	running    atomic.Bool // Run was called
	deny       atomic.Bool // an operator wants no client answered
	refuseAll  atomic.Bool // this node must not serve
	diskFull   atomic.Bool

	failures *prometheus.CounterVec
	failed   [2]atomic.Int64 // reads, writes: answered with an error of the frame
	busy     [2]atomic.Int64 // of these, because something was full
}

var _ rpc.Handler = (*Handler)(nil)

// clusterVersion is the finalized cluster version, or 0 if it is unknown.
func (h *Handler) clusterVersion() metaapi.ClusterVersion {
	if h.identity == nil {
		return 0
	}
	return h.identity.ClusterVersion()
}

// NewHandler returns a handler. It answers at once; Run does what cannot be done at once.
func NewHandler(opts HandlerOptions) *Handler {
	opts.setDefaults()
	h := &Handler{
		opts: opts,
		log:  opts.Logger,
		contexts: kv.NewContexts(kv.ContextOptions{
			MaxContexts: opts.MaxContexts, MaxBytes: opts.MaxContextBytes, Clock: opts.Clock, Rand: opts.Rand,
		}),
		reads:     newPool(opts.ReadWorkers, opts.MaxQueuedReads, opts.QuorumTimeout),
		waits:     newPool(opts.QuorumWorkers, opts.MaxQuorumQueue, opts.QuorumTimeout),
		diskReads: newDiskReads(),
		traffic:   traffic.New(opts.Clock()),
		delays:    newDelays(opts.Clock, opts.MaxDelayed),
		slow:      newSlowLog(opts.SlowRequest, opts.Clock, opts.Logger),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "pegasus_frame_errors_total", Help: "Requests answered with an error instead of a result.",
		}, []string{"code"}),
	}
	h.reads.extra, h.reads.widened = slowDiskWorkers, func() bool { return h.diskReads.widens(opts.Clock) }
	h.server.Store(&opts.Server)
	h.registry = metrics.NewRegistry(func(table int32) string { return h.partitions.tableName(table) })
	h.partitions = newPartitions(opts.Find, h.registry, opts.Logger, opts.ReadWorkers)
	if opts.Registerer != nil {
		h.register(opts.Registerer)
	}
	return h
}

func (h *Handler) register(r prometheus.Registerer) {
	gauge := func(name, help string, value func() int) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) }))
	}
	r.MustRegister(h.registry, h.failures)
	gauge("pegasus_queued_reads", "Multi-row reads waiting for a worker.", h.reads.Len)
	gauge("pegasus_queued_quorum_reads", "Reads without a lease waiting for a worker.", h.waits.Len)
	gauge("pegasus_delayed_requests", "Requests being delayed by a throttle.", h.delays.Len)
	gauge("pegasus_scan_contexts", "Open scans waiting for their next request.", h.contexts.Len)
}

// Serve implements rpc.Handler.
func (h *Handler) Serve(c *rpc.Conn, req *wire.Request) { h.serve(c, req) }

func (h *Handler) serve(conn replier, req *wire.Request) { h.serveAt(conn, req, h.opts.Clock()) }

func (h *Handler) serveAt(conn replier, req *wire.Request, arrived time.Time) {
	op := operationOf(req.Name)
	if op == nil {
		h.serveTool(conn, req)
		return
	}
	if h.deny.Load() {
		conn.Drop(req)
		return
	}
	p := h.partitions.get(keys.PartitionID{Table: req.AppID, Index: req.PartitionIndex})
	refused := h.refuseAll.Load()
	switch {
	case p != nil && !refused:
		if p = h.serverFor(p); p == nil {
			(&awaitingBirth{h: h, conn: conn, req: req, arrived: arrived}).wait()
			return
		}
		h.neighbours.note(req.AppID, arrived)
		op.serve(h, p, conn, req, arrived)
	case req.Name == wire.RPCClearScanner:
		conn.Drop(req)
	case refused:
		h.refuse(conn, req, wire.ErrInvalidState)
	default:
		h.refuse(conn, req, wire.ErrObjectNotFound)
	}
}

// serveTool answers what is not about rows.
func (h *Handler) serveTool(conn replier, req *wire.Request) {
	if h.opts.Tools == nil {
		h.refuse(conn, req, wire.ErrHandlerNotFound)
		return
	}
	answer, err, known := h.opts.Tools.Ask(req.Name, req.Body)
	switch {
	case !known:
		h.refuse(conn, req, wire.ErrHandlerNotFound)
	case err != nil:
		h.log.Debug("request cannot be read", "name", req.Name, "error", err)
		h.refuse(conn, req, wire.ErrInvalidData)
	default:
		conn.Reply(req, wire.ErrOK, answer)
	}
}

// refuse answers with an error of the frame.
func (h *Handler) refuse(conn replier, req *wire.Request, code wire.ErrorCode) {
	h.failures.WithLabelValues(string(code)).Inc()
	conn.Reply(req, code, nil)
}

// countFailure counts an error that is about a partition.
func (h *Handler) countFailure(op metrics.Op, code wire.ErrorCode) {
	h.failures.WithLabelValues(string(code)).Inc()
	kind := 0
	if op.Write() {
		kind = 1
	}
	h.failed[kind].Add(1)
	if code == wire.ErrBusy {
		h.busy[kind].Add(1)
	}
}

// SetTables puts the settings of tables into effect at once.
func (h *Handler) SetTables(tables []metaapi.Table) {
	h.partitions.setTables(tables)
	h.aliases.set(tables)
	h.registry.Keep(func(id int32) bool {
		return slices.ContainsFunc(tables, func(t metaapi.Table) bool { return t.ID == id })
	})
}

// SetRoles says for how long after since clients may write to tables that need a role, by their ids and in milliseconds. Such a table takes no
// writes unless this was said of it, and none afterwards.
func (h *Handler) SetRoles(since time.Time, roles map[int32]int64) {
	h.partitions.setRoles(since, roles)
}

// SetDiskFull makes every write fail, or accepts writes again.
func (h *Handler) SetDiskFull(full bool) { h.diskFull.Store(full) }

// SetLearner says whether a replica does not hold the whole state yet.
func (h *Handler) SetLearner(id keys.PartitionID, learner bool) {
	if p := h.partitions.get(id); p != nil {
		p.learner.Store(learner)
	}
}

// filling says whether a job is still bringing the rows of a partition's table.
func (h *Handler) filling(id keys.PartitionID) bool {
	p := h.partitions.get(id)
	return p != nil && p.policy.Load().table.Filling != ""
}

// keepOnly drops what the handler keeps of partitions that are not here any more.
func (h *Handler) keepOnly(here map[keys.PartitionID]bool) {
	for id := range *h.partitions.served.Load() {
		if !here[id] {
			h.Forget(id)
		}
	}
}

// Forget drops what the handler keeps of a partition. It is called before the storage of its replica goes away.
func (h *Handler) Forget(id keys.PartitionID) {
	h.partitions.forget(id)
	h.contexts.DropPartition(id)
	h.registry.Forget(id)
}

// Metrics returns the counters by replica.
func (h *Handler) Metrics() *metrics.Registry { return h.registry }

// Step does one piece of what Run does, if there is one: a delayed request, a queued read. ctx bounds the wait for a quorum.
func (h *Handler) Step(ctx context.Context) bool {
	before := h.delays.Len()
	h.delays.step()
	return h.reads.step(ctx) || h.waits.step(ctx) || h.delays.Len() < before
}

// Housekeep ends scans whose clients do not come back, and ages the traffic. Whoever owns the handler calls it every few seconds.
func (h *Handler) Housekeep() {
	h.contexts.Expire()
	h.traffic.Roll(h.opts.Clock())
}

// Run answers what cannot be answered at once, until ctx ends; then it answers the rest with an error. It is to be stopped after the
// server that calls Serve.
func (h *Handler) Run(ctx context.Context) error {
	defer h.contexts.Close()
	h.running.Store(true)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return h.reads.run(ctx) })
	g.Go(func() error { return h.waits.run(ctx) })
	g.Go(func() error { return h.diskReads.run(ctx) })
	g.Go(func() error { return h.delays.run(ctx) })
	return g.Wait()
}
