package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/disk/diskread"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Transport sends messages to other nodes. Send must not block and may drop; see package transport.
type Transport interface {
	Send(to keys.NodeID, msgs []transport.Envelope)
	SendSnapshot(ctx context.Context, to keys.NodeID, h transport.SnapshotHeader, dir string) error
}

// HostOptions configure a Host. A zero field takes the default given in its comment.
type HostOptions struct {
	Dir       string   // home directory, with one subdirectory per replica
	Dirs      []string // for new replicas that are not Reserved, one per disk; default: Dir
	Node      keys.NodeID
	Shared    *engine.Shared
	Log       *logstore.Store
	Transport Transport
	FS        engine.FS // for engines and CURRENT files; default: engine.OSFS
	Logger    *slog.Logger

	Wall func() time.Time // time.Now
	Mono func() int64     // monotonic ns since an arbitrary origin, never 0
	// Lease is the clock for leases (replica.P3). Unlike Mono, it includes time for which the
	// machine was suspended, and may jump forwards at any time. It defaults to Mono if that is set.
	Lease func() int64

	TickInterval   time.Duration // 50ms
	ElectionTicks  int           // 10
	HeartbeatTicks int           // 2
	// LeaseDrift bounds the drift between two monotonic clocks during one election timeout, as a
	// fraction of that timeout. Default: 0.1.
	LeaseDrift float64

	MaxWriteBytes      int // keys and values of one request: 1 MiB
	MaxEntryBytes      int // an entry takes no more writes from this size: 256 KiB
	MaxInflightEntries int // uncommitted entries per group, or over distance the bytes of as many full ones: 4
	OverlapBytes       int // near its majority, a smaller entry waits until earlier ones are committed: 16 KiB
	MaxQueuedBytes     int // per group, waiting for raft; further writes get ErrBusy: 32 MiB
	MaxQueuedWrites    int // the same limit as a count: 16384

	LogKeepBytes    uint64 // log retained per group for lagging members: 64 MiB
	TruncateEntries uint64 // a log is truncated once it has this many applied entries: 256
	TruncateBytes   uint64 // or once it has this size: 1 MiB

	MemTableBytes              uint64 // per engine; default: its share of the budget of Shared
	DisableAutomaticCompaction bool

	// MaxSkew is how far the timetag of a received mutation may be ahead of Wall. Default: 2s.
	MaxSkew time.Duration
	// Collectable returns the timestamp up to which all clusters linked to a partition have the
	// writes of cluster origin. Tombstones and expired rows written up to then may be swept; with
	// nil or a result of 0, none may. It is called only for linked tables.
	Collectable func(p keys.PartitionID, origin uint8) hlc.Timestamp

	// Timelines reports whether timelines may be stored, which needs cluster version 3. Default: never.
	Timelines func() bool
	// Rand returns the ids of timelines and heartbeat sets, and must not repeat after a restart. Default: math/rand/v2.Uint64.
	Rand func() uint64

	// Gated keeps every replica that is opened from disk out of its group until Group.Admit.
	Gated bool

	// Reserved selects the groups that may write to a nearly full disk: they write little, and are
	// needed to free space. Default: none.
	Reserved func(keys.PartitionID) bool

	SnapshotSends int // concurrent outgoing snapshots, not counting Reserved groups: 2
	// MoveBytesPerSecond throttles the copying of a replica to another of Dirs. Default: 64 MiB.
	MoveBytesPerSecond int64
	// Room returns the bytes that fit in a directory before its disk counts as full. Default:
	// unlimited.
	Room func(dir string) uint64

	// Site returns a node's site, or "". If it is set, a snapshot for another site is sent by a follower at
	// that site, whose Host.SendDelegated is called through Delegate.
	Site     func(keys.NodeID) string
	Delegate endpoint.Ask[endpoint.Delegation, endpoint.Delegated]

	// Damage gets the damage that the host finds, repaired or not. Default: none.
	Damage *damagelog.Log

	Workers  int // raft workers and appliers: a quarter of the CPUs, at least 1
	Openers  int // replicas that OpenHost opens at a time: 8
	OnChange func()
}

func (o *HostOptions) setDefaults() {
	o.TickInterval = cmp.Or(o.TickInterval, 50*time.Millisecond)
	o.ElectionTicks = cmp.Or(o.ElectionTicks, 10)
	o.HeartbeatTicks = cmp.Or(o.HeartbeatTicks, 2)
	o.LeaseDrift = cmp.Or(o.LeaseDrift, 0.1)
	o.MaxWriteBytes = cmp.Or(o.MaxWriteBytes, 1<<20)
	o.MaxEntryBytes = cmp.Or(o.MaxEntryBytes, 256<<10)
	o.MaxInflightEntries = cmp.Or(o.MaxInflightEntries, 4)
	o.OverlapBytes = cmp.Or(o.OverlapBytes, 16<<10)
	o.MaxQueuedBytes = cmp.Or(o.MaxQueuedBytes, 32<<20)
	o.MaxQueuedWrites = cmp.Or(o.MaxQueuedWrites, 16384)
	o.LogKeepBytes = cmp.Or(o.LogKeepBytes, 64<<20)
	o.TruncateEntries = cmp.Or(o.TruncateEntries, 256)
	o.TruncateBytes = cmp.Or(o.TruncateBytes, 1<<20)
	o.Workers = cmp.Or(o.Workers, max(1, runtime.NumCPU()/4))
	o.Openers = cmp.Or(o.Openers, 8)
	o.MaxSkew = cmp.Or(o.MaxSkew, 2*time.Second)
	o.MoveBytesPerSecond = cmp.Or(o.MoveBytesPerSecond, 64<<20)
	o.SnapshotSends = cmp.Or(o.SnapshotSends, 2)
	if o.Room == nil {
		o.Room = func(string) uint64 { return math.MaxUint64 }
	}
	if o.FS == nil {
		o.FS = engine.OSFS
	}
	if o.Wall == nil {
		o.Wall = time.Now
	}
	if o.Lease == nil && o.Mono != nil {
		o.Lease = o.Mono
	}
	start := time.Now()
	if o.Mono == nil {
		o.Mono = func() int64 { return int64(time.Since(start)) + 1 }
	}
	if o.Lease == nil {
		o.Lease = sleepless(func() (wall, mono int64) {
			now := time.Now()
			return now.UnixNano(), int64(now.Sub(start)) + 1
		})
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Reserved == nil {
		o.Reserved = func(keys.PartitionID) bool { return false }
	}
	if o.Collectable == nil {
		o.Collectable = func(keys.PartitionID, uint8) hlc.Timestamp { return 0 }
	}
	if o.Timelines == nil {
		o.Timelines = func() bool { return false }
	}
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
	if o.OnChange == nil {
		o.OnChange = func() {}
	}
}

// Host runs the groups of a node. Its methods are safe for concurrent use, except that each Step
// function is for one goroutine at a time (per shard, if it takes one).
type Host struct {
	opts     HostOptions
	disk     *disk
	clock    *hlc.Clock
	lookups  *diskread.Lookups
	promises promises

	dirs   *dataDirs
	damage *damageReporter
	absent map[keys.ReplicaID]string // why each has failed (absent.go); set only by openAll
	mover  mover

	mu       sync.RWMutex // guards the fields down to the next blank line
	groups   map[keys.PartitionID]*Group
	sorted   []*Group                     // groups by ascending id; copy-on-write
	failed   map[keys.ReplicaID]string    // replicas that could not be opened, with the reason
	marks    map[keys.ReplicaID]*stopMark // of those, and of the retired replicas
	unopened map[keys.ReplicaID]unopened  // the replicas that the start has not opened
	creating map[keys.PartitionID]bool

	raft, apply     []*scheduler
	cutting         *scheduler // groups with a checkpoint to finish
	loading         *scheduler // groups that may have a load, see EachLoading
	ingests         *ingests
	aside           aside
	windows         windows
	distances       distances
	out             []outbox
	beats           outbox // heartbeats sent by Tick
	sets            beatSets
	ticking         ticking
	spreadsTicks    atomic.Bool // see spreadTicks
	fitness         fitness
	jobs            chan job
	sends           chan job     // transfers can take hours, so other jobs never queue behind them
	births          chan job     // clients wait for these
	sending, making atomic.Int32 // snapshots, queued or in progress
	cluster         atomic.Uint32
	diskFull        atomic.Bool
	acceptedClock   atomic.Uint64 // see AcceptClock
}

// job is slow background work: making or sending a snapshot, restoring the log that came with one,
// or filling the child of a split.
type job struct {
	group *Group
	make  bool
	birth bool // fill the child of a split
	send  *raftpb.Message
	node  keys.NodeID
	out   *outgoing

	feeding *feeding // the receiver of the snapshot to send

	install uint64 // number of the snapshot, see heldAppend
	dir     string // contains the snapshot's log
}

// maxJobs bounds each job queue. Raft requests a snapshot again if its job did not fit.
const maxJobs = 256

// OpenHost opens all replicas in the data directories. A damaged replica is quarantined (see
// Failed) and does not affect the others.
func OpenHost(opts HostOptions) (*Host, error) {
	opts.setDefaults()
	switch {
	case opts.Dir == "" || opts.Log == nil || opts.Shared == nil || opts.Transport == nil:
		return nil, errors.New("open replica host: Dir, Log, Shared and Transport are required")
	case opts.ElectionTicks < 3*opts.HeartbeatTicks:
		return nil, fmt.Errorf("open replica host: election after %d ticks, must be at least three heartbeats of %d", opts.ElectionTicks, opts.HeartbeatTicks)
	}
	h := &Host{
		opts:     opts,
		disk:     &disk{fs: opts.FS, shared: opts.Shared, logger: opts.Logger},
		clock:    hlc.NewClock(opts.Wall),
		lookups:  diskread.NewLookups(),
		groups:   map[keys.PartitionID]*Group{},
		failed:   map[keys.ReplicaID]string{},
		marks:    map[keys.ReplicaID]*stopMark{},
		unopened: map[keys.ReplicaID]unopened{},
		creating: map[keys.PartitionID]bool{},
		jobs:     make(chan job, maxJobs),
		sends:    make(chan job, maxJobs),
		births:   make(chan job, maxJobs),
		out:      make([]outbox, opts.Workers),
		cutting:  newScheduler(), loading: newScheduler(), ingests: newIngests(),
	}
	h.damage = &damageReporter{disk: h.disk, log: opts.Damage, home: opts.Dir}
	own := &ownFiles{disk: h.disk, dir: h.damage.nodeDir(), texts: map[string]string{}}
	h.dirs = &dataDirs{
		disk: h.disk, own: own, damage: h.damage, logs: opts.Log, home: opts.Dir, listed: opts.Dirs,
		reserved: opts.Reserved, room: opts.Room, where: map[keys.ReplicaID]*dataDir{},
	}
	h.promises.init(&opts, own)
	h.fitness.notices = map[keys.NodeID]notice{}
	h.distances.peers = map[keys.NodeID]distance{}
	h.sets.host = h
	h.sets.ticks.Store(1)
	for range opts.Workers {
		h.raft = append(h.raft, newScheduler())
		h.apply = append(h.apply, newScheduler())
	}
	// Sync the parent too. If a crash lost this directory, the node would assume that it never had
	// replicas, recreate them, and vote again.
	if err := errors.Join(h.disk.fs.MkdirAll(opts.Dir, 0o755), h.disk.syncDir(filepath.Dir(opts.Dir))); err != nil {
		return nil, fmt.Errorf("open replica host: %w", err)
	}
	if err := errors.Join(h.promises.load(), h.dirs.open()); err != nil {
		return nil, fmt.Errorf("open replica host: %w", err)
	}
	if err := h.openAll(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

func (h *Host) orphanLife() int64 {
	return 4 * int64(h.opts.TickInterval) * int64(h.opts.ElectionTicks)
}

// SetClusterID sets the cluster id in local timetags, 1 to 127. Call it before any group leads.
func (h *Host) SetClusterID(id uint8) { h.cluster.Store(uint32(id)) }

// ClusterID returns the id last passed to SetClusterID, or 0.
func (h *Host) ClusterID() uint8 { return uint8(h.cluster.Load()) }

// SetDiskFull sets whether writes and incoming snapshots fail with ErrDiskFull. Groups selected by
// HostOptions.Reserved are exempt.
func (h *Host) SetDiskFull(full bool) { h.diskFull.Store(full) }

// DiskFull returns what SetDiskFull has set.
func (h *Host) DiskFull() bool { return h.diskFull.Load() }

// Group returns the member that this node has in a partition's group, nil if it has none.
func (h *Host) Group(p keys.PartitionID) *Group {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.groups[p]
}

// Each calls fn for every group, in the order of their ids.
func (h *Host) Each(fn func(*Group)) {
	for _, g := range h.all() {
		fn(g)
	}
}

// all returns every group, sorted by id so that the host is deterministic. Do not modify the slice.
func (h *Host) all() []*Group {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.sorted
}

// put adds a group; the caller holds mu.
func (h *Host) put(g *Group) {
	h.groups[g.id.Partition] = g
	h.sort()
	g.rouse()
	g.loads.watch()
}

// drop removes a group; the caller holds mu.
func (h *Host) drop(p keys.PartitionID) {
	delete(h.groups, p)
	h.sort()
}

func (h *Host) sort() {
	h.sorted = slices.SortedFunc(maps.Values(h.groups), func(a, b *Group) int {
		p, q := a.id.Partition, b.id.Partition
		return cmp.Or(cmp.Compare(p.Table, q.Table), cmp.Compare(p.Index, q.Index))
	})
}

// Failed returns the replicas on disk that could not be opened, with the reason.
func (h *Host) Failed() map[keys.ReplicaID]string {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return maps.Clone(h.failed)
}

func (h *Host) changed() { h.opts.OnChange() }

// shard returns the worker of a group, which never changes.
func (h *Host) shard(g *Group) int {
	p := g.id.Partition
	return int((uint32(p.Table)*31 + uint32(p.Index)) % uint32(len(h.raft)))
}

func (h *Host) wakeRaft(g *Group) {
	if g.raftQueued.CompareAndSwap(false, true) {
		h.raft[h.shard(g)].push(g)
		g.rouse()
	}
}

func (h *Host) wakeApply(g *Group) {
	if g.applyQueued.CompareAndSwap(false, true) {
		h.apply[h.shard(g)].push(g)
	}
}

func (h *Host) queueJob(j job) bool {
	queue := h.jobs
	if j.send != nil && !h.opts.Reserved(j.group.id.Partition) {
		queue = h.sends
	} else if j.birth {
		queue = h.births
	}
	select {
	case queue <- j:
		h.countJob(j, +1)
		return true
	default:
		return false
	}
}

func (h *Host) countJob(j job, n int32) {
	if j.make {
		h.making.Add(n)
	} else if j.send != nil {
		h.sending.Add(n)
	}
}

// StepRaft runs one round for each group of a shard that has work, and reports whether any had.
func (h *Host) StepRaft(shard int) bool {
	groups := h.raft[shard].take()
	out := &h.out[shard]
	for i, g := range groups {
		g.raftQueued.Store(false)
		g.process(out)
		groups[i] = nil
	}
	out.flush(h.opts.Transport)
	return len(groups) > 0
}

// StepApply applies the committed entries of the groups of one shard.
func (h *Host) StepApply(shard int) bool {
	groups := h.apply[shard].take()
	for i, g := range groups {
		g.applyQueued.Store(false)
		if !g.loads.ingest.isQueued() {
			g.applyTasks(sharedApplier)
		}
		groups[i] = nil
	}
	return len(groups) > 0
}

// StepJob runs one queued job, and reports whether there was one.
func (h *Host) StepJob(ctx context.Context) bool {
	for _, queue := range []chan job{h.births, h.jobs, h.sends} {
		select {
		case j := <-queue:
			h.do(ctx, j)
			return true
		default:
		}
	}
	return false
}

func (h *Host) do(ctx context.Context, j job) {
	defer h.countJob(j, -1)
	switch {
	case j.make:
		j.group.makeSnapshot()
	case j.birth:
		j.group.tryBirth()
	case j.install != 0:
		j.group.installHeld(j.dir, j.install)
	default:
		j.group.sendSnapshot(ctx, j)
	}
}

// StepMaintain runs each group's periodic work, such as log truncation. It may be called at any time.
func (h *Host) StepMaintain() {
	h.promises.forgetOld()
	for _, g := range h.all() {
		g.maintain()
	}
}

// Shards is the number of raft workers and of appliers.
func (h *Host) Shards() int { return len(h.raft) }

// snapshotWorkers bounds how many snapshots a node makes or installs at a time.
const snapshotWorkers = 2

// maintainEvery is the interval at which Run calls StepMaintain.
const maintainEvery = time.Second

// Run drives all groups until ctx ends. The caller must keep the log store running until Run returns.
func (h *Host) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	h.aside.open.Store(true)
	for i := range h.raft {
		g.Go(func() error { return h.raft[i].run(ctx, func() bool { return h.StepRaft(i) }) })
		g.Go(func() error { return h.apply[i].run(ctx, func() bool { return h.StepApply(i) }) })
	}
	for range snapshotWorkers {
		g.Go(func() error { return h.runJobs(ctx, h.jobs) })
		g.Go(func() error { return h.runJobs(ctx, h.births) })
	}
	for range h.opts.SnapshotSends {
		g.Go(func() error { return h.runJobs(ctx, h.sends) })
	}
	g.Go(func() error { return h.cutting.run(ctx, h.stepCuts) })
	g.Go(func() error { return h.ingests.run(ctx) })
	g.Go(func() error { return h.runMoves(ctx) })
	g.Go(func() error { return h.runPurge(ctx) })
	for _, dir := range h.Dirs()[1:] { // separately, because a disk may hang
		g.Go(func() error { return every(ctx, maintainEvery, func() { _ = h.dirs.checkMarker(dir) }) })
	}
	g.Go(func() error { return every(ctx, maintainEvery, func() { h.verifySuspects(ctx) }) })
	g.Go(func() error { return every(ctx, h.opts.TickInterval, h.Tick) })
	g.Go(func() error { return every(ctx, maintainEvery, h.StepMaintain) })
	g.Go(func() error { return h.spreadTicks(ctx) })
	// After ctx ends, no worker finishes pending checkpoints, and a flush of their engines would
	// block. Keep aborting them, and all waits for disk space, until every worker has returned.
	giveUp := func() {
		h.opts.Shared.Interrupt()
		h.abandonCheckpoints()
	}
	last, end := context.WithCancel(context.WithoutCancel(ctx))
	var abandoning sync.WaitGroup
	abandoning.Go(func() {
		<-ctx.Done()
		_ = every(last, 10*time.Millisecond, giveUp)
	})
	err := g.Wait()
	h.aside.open.Store(false)
	h.aside.running.Wait()
	end()
	abandoning.Wait()
	giveUp()
	return err
}

func (h *Host) abandonCheckpoints() {
	for _, g := range h.all() {
		g.checkpoints.abandon()
	}
}

func (h *Host) runJobs(ctx context.Context, queue <-chan job) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case j := <-queue:
			h.do(ctx, j)
		}
	}
}

func every(ctx context.Context, d time.Duration, fn func()) error {
	wake.Every(ctx, d, nil, fn)
	return nil
}

// Abort makes every group fail new and waiting requests. It resembles a crash, except that callers
// get a response. The groups stay open until Close.
func (h *Host) Abort() {
	for _, g := range h.all() {
		g.shut(ErrClosed)
	}
}

// Close closes all engines. It must be called after Run has returned and before the log store is closed.
func (h *Host) Close() error {
	var errs []error
	for _, g := range h.all() {
		errs = append(errs, g.close())
	}
	h.mu.Lock()
	clear(h.groups)
	h.sorted = nil
	h.mu.Unlock()
	return errors.Join(errs...)
}

// HandleRaft implements transport.Handler.
func (h *Host) HandleRaft(from keys.NodeID, msgs []transport.Envelope) {
	var replies []transport.Envelope
	now := h.opts.Lease()
	for i := range msgs {
		e := &msgs[i]
		if reply := h.receive(from, e, now); reply != nil {
			if replies == nil {
				replies = make([]transport.Envelope, 0, len(msgs)-i)
			}
			replies = append(replies, transport.Envelope{Group: e.Group, Msg: reply, Stamp: e.Stamp})
		}
	}
	if len(replies) > 0 {
		h.opts.Transport.Send(from, replies)
	}
}

// receive returns the reply to a message, if that needs no round.
func (h *Host) receive(from keys.NodeID, e *transport.Envelope, now int64) *raftpb.Message {
	if e.Group == setsGroup {
		return h.sets.receive(from, e)
	}
	if e.Group == noticesGroup {
		h.receiveNotice(from, e.Msg)
		return nil
	}
	g := h.Group(e.Group)
	if g == nil || e.Msg.GetType() == raftpb.MsgSnap {
		return nil
	}
	reply, ok := g.receiveQuietly(from, e, now)
	if !ok {
		g.deliver(inMessage{msg: e.Msg, stamp: e.Stamp, from: from})
	}
	return reply
}

// BeginSnapshot implements transport.Handler.
func (h *Host) BeginSnapshot(_ keys.NodeID, sh transport.SnapshotHeader) (string, error) {
	g := h.Group(sh.Group)
	if g == nil || g.id.Member != sh.ToMember {
		return "", fmt.Errorf("receive snapshot: no member %d of partition %s here", sh.ToMember, sh.Group)
	}
	return g.beginReceive(uint64(sh.TotalBytes))
}

// FinishSnapshot implements transport.Handler.
func (h *Host) FinishSnapshot(from keys.NodeID, sh transport.SnapshotHeader, dir string, err error) {
	if g := h.Group(sh.Group); g != nil && g.id.Member == sh.ToMember && filepath.Dir(dir) == g.dir {
		g.endReceive(from, sh, dir, err)
		return
	}
	h.disk.removeDir(dir)
}

// Unreachable implements transport.Handler: raft switches the members on that node to probing.
func (h *Host) Unreachable(node keys.NodeID) {
	for _, g := range h.all() {
		nodes := g.nodes.Load()
		if nodes == nil {
			continue
		}
		for member, at := range *nodes {
			if at == node && member != g.id.Member && !g.split.child.waiting.Load() {
				g.deliver(inMessage{local: true, msg: &raftpb.Message{Type: raftpb.MsgUnreachable.Enum(), From: new(member)}})
			}
		}
	}
}

var _ transport.Handler = (*Host)(nil)
