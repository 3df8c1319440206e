package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/command"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Options configure a Node. Zero values take the default named behind the field; what has none is required.
type Options struct {
	Cluster    string
	ClusterID  uint8 // the node joins no cluster with another id: any
	Node       keys.NodeID
	ClientAddr string              // IPv4:port of the data listener that clients are told, until SetClientAddr
	PeerAddr   string              // host:port of the node-to-node listener
	Labels     map[string]string   // none
	BackupKeys *metaapi.BackupKeys // not reported
	Version    string
	Commit     string   // ""
	DataDirs   []string // whose disks are watched and reported

	Host        Host
	Caller      Caller
	Metas       []string // node-to-node addresses of the control plane's members
	Identity    *Identity
	Book        *AddressBook
	LogSequence func() uint64 // of the node's log store
	// StartSequence is what LogSequence was when the store was opened, before anything was written to it: an old copy of a disk shows by
	// it. 0 = what it is when New is called.
	StartSequence uint64
	// LostData says that the log is known to have lost its end.
	LostData bool
	// PaceVerify is called before each read of a verification that the scrub has not reached yet. Default: no limit.
	PaceVerify func(ctx context.Context, bytes int) error

	// MaxReplicas is how many replicas the node has file descriptors for, 0 = any number. ReserveReplica,
	// if set, is asked before each is created.
	MaxReplicas    int
	ReserveReplica func() error

	Handler HandlerOptions // Server, Find, Tools, Clock, Rand and Logger are filled in

	HeartbeatInterval time.Duration // 1 s
	JoinInterval      time.Duration // until the control plane has taken the first one, and while nobody takes any: 100 ms
	CallTimeout       time.Duration // of one heartbeat: 2 s
	ReserveBytes      uint64        // writes are refused when a disk has less: a twentieth of it, at most 10 GiB
	DiskUsage         func(dir string) (metaapi.Disk, error)
	// Starved says whether what is written finds no room, whatever DiskUsage says. Default: never.
	Starved func() bool
	// SyncLatency is how long the slowest write of the raft log took since the last call, one that is under way included. At SlowSync the
	// node gives its leaderships away. Default: never.
	//
	// Deprecated: call replica.Host.SetSlowDir, which needs no control plane.
	SyncLatency func() time.Duration
	SlowSync    time.Duration // 1 s
	// Reclaim gives space back to the file system that is held for nothing; it is called when a disk is nearly full, and again from time
	// to time while it is. It may take long. None: nothing is given back.
	Reclaim        func() error
	SweepPerSecond int           // rows read by the sweep while little has expired: 20480
	SweepPause     time.Duration // between two such passes over a partition: 10 min
	// Ready says why the node does not take part yet, nil when it does. Default: heard by the control plane.
	Ready func() error
	// OnTables is told of all tables whenever the control plane has news of one: also of what they publish and receive. It must not block,
	// and not change what it gets. None: nobody is told.
	OnTables func([]metaapi.Table)
	// OnGoals is told with each heartbeat up to where links that go by consistent points may apply. It must not block. None: there are no such links.
	OnGoals func([]metaapi.LinkGoal)
	// LinkReports says what became of that on this node, for each heartbeat. It must not block. None: nothing is published or received.
	LinkReports func() []metaapi.LinkReport
	// Damage, if set, is reported in each heartbeat.
	Damage *damagelog.Log
	// BlockCacheBytes is how much the block cache holds, for tools; none.
	BlockCacheBytes func() int64
	// Settings are shown by /configs; none.
	Settings Settings
	// Export bounds what other clusters read directly, for seeds and verification.
	Export ExportOptions
	// Pprof serves profiles.
	Pprof bool

	Clock  func() time.Time
	Rand   func() uint64
	Logger *slog.Logger // discards
}

func (o *Options) setDefaults() {
	o.HeartbeatInterval = cmp.Or(o.HeartbeatInterval, time.Second)
	o.JoinInterval = cmp.Or(o.JoinInterval, 100*time.Millisecond)
	o.CallTimeout = cmp.Or(o.CallTimeout, 2*time.Second)
	o.SlowSync = cmp.Or(o.SlowSync, time.Second)
	o.SweepPerSecond = cmp.Or(o.SweepPerSecond, 10*sweepChunkTouched)
	o.SweepPause = cmp.Or(o.SweepPause, 10*time.Minute)
	if o.DiskUsage == nil {
		o.DiskUsage = DiskUsage
	}
	if o.PaceVerify == nil {
		o.PaceVerify = func(ctx context.Context, _ int) error { return ctx.Err() }
	}
	if o.Clock == nil {
		o.Clock = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

func (o *Options) check() error {
	var errs []error
	require := func(ok bool, what string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s is required", what))
		}
	}
	require(o.Cluster != "", "Cluster")
	require(o.Node != 0, "Node")
	require(o.ClientAddr != "" && o.PeerAddr != "", "ClientAddr and PeerAddr")
	require(o.Host != nil && o.Caller != nil && o.LogSequence != nil, "Host, Caller and LogSequence")
	require(len(o.Metas) > 0, "Metas")
	require(o.Identity != nil && o.Book != nil, "Identity and Book")
	require(o.Rand != nil, "Rand")
	return errors.Join(errs...)
}

// Node keeps the replicas of a node as the control plane wants them, and serves clients on their rows. It is safe for concurrent use,
// except for its Step functions, which are for one goroutine each.
type Node struct {
	opts    Options
	log     *slog.Logger
	handler *Handler
	started time.Time
	sweeper sweeper
	disks   diskWatch
	slow    slowWatch // guarded by mu
	exports *exporter

	compactions compactions

	keeper   keeper // nil if the host is none
	verifier verifier
	salvages salvages

	wake    chan struct{} // of capacity 1: a heartbeat is due at once
	ordered chan struct{} // of capacity 1: orders came
	reclaim chan struct{} // of capacity 1: a disk is nearly full

	impatient bool // heartbeats look for a new leader while they wait; a node that is stepped starts no goroutines

	// Of the goroutine that sends heartbeats.
	leader  string // node-to-node address of who answered last, or was named; "" = unknown
	asked   int    // of Metas
	rolled  time.Time
	number  uint64 // of heartbeats
	silent  bool   // nobody took the last one
	alone   int    // heartbeats in a row that nobody took
	warnAt  time.Time
	adding  time.Time  // when the newest addOrder arrived
	adds    []addOrder // of the last reply
	links   int        // reports in the last heartbeat
	differ  metaapi.Differ
	reports []lastReport // in the order of Host.All

	refusals refusalWatch

	mu            sync.Mutex // guards what follows
	clientAddr    string
	tables        map[int32]metaapi.Table
	encoded       map[int32]json.RawMessage // the same; replaced, and never changed
	tablesVersion uint64
	joined        bool
	waits         error // why the node has not joined yet
	refused       error
	draining      bool
	reloaded      string
	orders        *metaapi.HeartbeatReply // the newest that were not carried out
	lastDisks     []metaapi.Disk
	impaired      string                    // why this node should lead nothing
	impairedCode  errcode.Code              // of impaired
	onlySlow      bool                      // that is the speed of its disk
	pushing       map[keys.PartitionID]bool // descriptors that were proposed and not answered
	sweepHolds    map[keys.PartitionID]int
}

// New returns a node. It serves requests at once; Run does everything else.
func New(opts Options) (*Node, error) {
	opts.setDefaults()
	if err := opts.check(); err != nil {
		return nil, fmt.Errorf("make node: %w", err)
	}
	if opts.StartSequence == 0 {
		opts.StartSequence = opts.LogSequence()
	}
	n := &Node{
		opts:       opts,
		log:        opts.Logger,
		started:    opts.Clock(),
		clientAddr: opts.ClientAddr,
		disks:      diskWatch{dirs: opts.DataDirs, reserve: opts.ReserveBytes, usage: opts.DiskUsage, starved: opts.Starved},
		slow:       slowWatch{latency: opts.SyncLatency, limit: opts.SlowSync},
		wake:       make(chan struct{}, 1),
		ordered:    make(chan struct{}, 1),
		reclaim:    make(chan struct{}, 1),
		tables:     map[int32]metaapi.Table{},
		pushing:    map[keys.PartitionID]bool{},
		sweepHolds: map[keys.PartitionID]int{},
	}
	n.keeper, _ = opts.Host.(keeper)
	n.verifier.wake, n.salvages.wake = make(chan struct{}, 1), make(chan struct{}, 1)
	n.compactions.init(opts.Clock)
	t := &tools{n: n}
	n.handler = NewHandler(n.handlerOptions(t))
	n.handler.identity = opts.Identity
	n.exports = newExporter(n, opts.Export)
	t.commands = command.NewSet(t.list()...)
	n.sweeper = sweeper{
		host: opts.Host, handler: n.handler, clock: opts.Clock, pause: opts.SweepPause, held: n.sweepHeld,
		passes: map[keys.PartitionID]*pass{}, settled: make(chan struct{}, 1),
	}
	if r := opts.Handler.Registerer; r != nil {
		if err := r.Register(nodeCollector{n}); err != nil {
			return nil, fmt.Errorf("make node: %w", err)
		}
	}
	return n, nil
}

func (n *Node) handlerOptions(t Tools) HandlerOptions {
	h := n.opts.Handler
	h.Server = n.opts.ClientAddr
	h.Clock = n.opts.Clock
	h.Rand = n.opts.Rand
	h.Logger = n.opts.Logger
	h.Tools = t
	h.Find = func(p keys.PartitionID) Replica {
		if g := n.opts.Host.Find(p); g != nil {
			return g
		}
		return nil
	}
	return h
}

// Handler answers the requests of the data port.
func (n *Node) Handler() *Handler { return n.handler }

// ClientAddr is the IPv4 address and port that clients are told.
func (n *Node) ClientAddr() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.clientAddr
}

// SetClientAddr makes the control plane send clients to another IPv4 address and port.
func (n *Node) SetClientAddr(addr string) {
	n.mu.Lock()
	n.clientAddr = addr
	n.mu.Unlock()
	n.handler.server.Store(&addr)
	n.Notify()
}

// Notify asks for a heartbeat at once: something changed that the control plane should know. It never blocks.
func (n *Node) Notify() { wake.Signal(n.wake) }

// Wake returns a channel that has an element when a heartbeat is due at once: for those who step the node themselves.
func (n *Node) Wake() <-chan struct{} { return n.wake }

// SetDraining tells the control plane that this node wants to get rid of its leaderships.
func (n *Node) SetDraining(draining bool) {
	n.mu.Lock()
	n.draining = draining
	n.mu.Unlock()
	n.Notify()
}

// NoteReload tells the control plane's event log that the configuration has changed.
func (n *Node) NoteReload(changed []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reloaded = fmt.Sprintf("at %s: %s", n.opts.Clock().UTC().Format(time.RFC3339), strings.Join(changed, ", "))
}

// Joined says whether the control plane has taken a heartbeat since the node started.
func (n *Node) Joined() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.joined
}

// Ready says why the node does not take part yet, nil when it does.
func (n *Node) Ready() error {
	n.mu.Lock()
	joined := n.joined
	waits := n.waits
	refused := n.refused
	n.mu.Unlock()
	switch {
	case refused != nil:
		return refused
	case !joined && waits != nil:
		if n.opts.Ready != nil { // a member of the control plane may know why that has no leader
			if err := n.opts.Ready(); err != nil {
				return fmt.Errorf("%w; waiting for the control plane to confirm that this node's disk was not replaced or rolled back: %w", err, waits)
			}
		}
		return fmt.Errorf("waiting for the control plane to confirm that this node's disk was not replaced or rolled back: %w", waits)
	case !joined:
		return errors.New("waiting for the control plane to confirm that this node's disk was not replaced or rolled back")
	case n.opts.Ready != nil:
		return n.opts.Ready()
	}
	return nil
}

// HoldSweep keeps expired rows of a partition where they are until release is called: somebody compares what is stored.
func (n *Node) HoldSweep(p keys.PartitionID) (release func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sweepHolds[p]++
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.sweepHolds[p]--
		if n.sweepHolds[p] == 0 {
			delete(n.sweepHolds, p)
		}
	})
}

// sweepHeld says whether somebody compares what is stored, or the partition's rows are still being brought.
func (n *Node) sweepHeld(p keys.PartitionID) bool {
	if n.handler.filling(p) {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sweepHolds[p] > 0
}

// Run keeps the node as the control plane wants it until ctx ends, or the control plane wants no such node: then the error wraps
// metaapi.ErrRefused or ErrForeign. It does not run the handler, which has to outlive the listener: see Handler.Run.
func (n *Node) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.runHeartbeats(ctx) })
	g.Go(func() error { return n.runOrders(ctx) })
	g.Go(func() error { return n.sweeper.run(ctx, n.opts.SweepPerSecond) })
	g.Go(func() error { return n.compactions.run(ctx) })
	g.Go(func() error { return n.runReclaim(ctx) })
	g.Go(func() error { wake.On(ctx, n.verifier.wake, func() { n.StepVerify(ctx) }); return nil })
	g.Go(func() error { wake.On(ctx, n.salvages.wake, func() { n.salvage(ctx, n.awaitCopy) }); return nil })
	return g.Wait()
}

func (n *Node) runHeartbeats(ctx context.Context) error {
	n.disks.patience, n.impatient = diskPatience, true
	for {
		began := time.Now()
		if err := n.Beat(ctx); err != nil {
			return err
		}
		interval, rest := n.beatInterval(time.Since(began)), n.beatRest()
		if retry.Sleep(ctx, rest) != nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(interval - rest):
		case <-n.wake:
		}
	}
}

// minHeartbeatPause keeps a node whose groups all elect leaders at once from sending nothing but heartbeats.
const minHeartbeatPause = 50 * time.Millisecond

func (n *Node) runOrders(ctx context.Context) error {
	wake.On(ctx, n.ordered, func() {
		for n.Obey() && ctx.Err() == nil {
			// newer orders came meanwhile
		}
	})
	return nil
}

// reclaimEvery is the pause between two attempts to get space back while a disk is nearly full.
const reclaimEvery = 30 * time.Second

// runReclaim gets space back whenever a disk is nearly full.
func (n *Node) runReclaim(ctx context.Context) error {
	wake.Every(ctx, reclaimEvery, n.reclaim, n.StepReclaim)
	return nil
}

// StepReclaim gets space back if a disk is nearly full.
func (n *Node) StepReclaim() {
	if n.opts.Reclaim == nil || !n.handler.diskFull.Load() {
		return
	}
	if err := n.opts.Reclaim(); err != nil {
		n.log.Warn("space cannot be reclaimed, trying again later", "error", err)
	}
}

// StepSweep looks for expired rows of one partition, and reports whether one was due. Unlike Run, it
// passes over every partition after each SweepPause, whatever the forecast.
func (n *Node) StepSweep() bool { return n.sweeper.step() > 0 }
