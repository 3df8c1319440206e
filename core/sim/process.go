package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Process is one run of a node, from its start to its crash or stop: the production code, driven by events.
type Process struct {
	stalled bool // its raft worker does no rounds
	hung    bool // its log is not written

	c    *Cluster
	node *Node

	shared *engine.Shared
	logs   *logstore.Store
	host   *replica.Host
	member *metagroup.Member // nil on nodes without the role, as meta is
	meta   *meta.Service
	data   *node.Node
	web    http.Handler    // what data answers to other clusters
	tables []metaapi.Table // as the control plane has told last

	partSince time.Duration // 0 = not yet

	dead   bool
	held   []func() // what waits for the end of a pause
	tasks  []*Task
	lostAt map[keys.NodeID]time.Duration

	checked   time.Duration // when leases were looked at last
	stepping  bool          // an event for step is on its way
	logging   bool          // one for stepLog
	jobs      int           // tasks in StepJob
	filling   bool          // an event that fills children is on its way
	asking    bool          // a roll call is under way
	askNext   time.Duration
	beating   bool // a heartbeat is under way
	salvaging bool
	logBytes  int // written to the log store since it was flushed
}

// Times of a process's steps.
const (
	stepDelay    = 300 * time.Microsecond // at most, from when there is something to do
	metaEvery    = 100 * time.Millisecond
	beatEvery    = time.Second
	beatPause    = 50 * time.Millisecond
	joinEvery    = 100 * time.Millisecond // of what is repeated faster until a node takes part
	upkeepEvery  = time.Second
	callTimeout  = time.Second
	maxJobs      = 2
	logFlushEach = 100 << 10 // bytes: Pebble must not flush by itself, since that takes no simulated time
)

// open starts the production code on the node's disk, in the order of a real server.
func (c *Cluster) open(n *Node) (p *Process, err error) {
	p = &Process{c: c, node: n, lostAt: map[keys.NodeID]time.Duration{}}
	logger := slog.New(&traceHandler{trace: c.W.Trace, node: n.ID})
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	p.shared = engine.NewShared(engine.SharedOptions{
		CacheBytes: 4 << 20, MemTableBudgetBytes: 96 << 10, TableCacheFiles: 1000, MaxUnflushed: c.Options.MaxUnflushed, Now: n.Steady,
	})
	var identity *node.Identity
	p.logs, err = logstore.Open(logDir, logstore.Options{
		SegmentBytes: 64 << 10, MayUpgrade: func() bool { return identity.ClusterVersion() >= metaapi.Version3 },
		FS: n.Disk.FS, Logger: logger, MemTableBytes: 1 << 20, EntryCacheBytes: c.Options.EntryCacheBytes, BlockCacheBytes: 1 << 20,
		DisableAutomaticCompactions: true, OnBatch: func(b logstore.BatchInfo) { p.logBytes += b.Bytes }, OnFatal: func(err error) { c.W.Fail(CheckInvariants, "log store of node %d: %v", n.ID, err) },
	})
	if err != nil {
		return p, err
	}
	startSequence := p.logs.Sequence()
	if n.lostData {
		startSequence = 1
	}
	identity, err = node.OpenIdentity(n.Disk, c.Options.Name, n.ID, n.newIncarnation)
	if err != nil {
		return p, err
	}
	var configured []metaapi.NodeAddr
	for _, m := range c.metaMembers() {
		configured = append(configured, metaapi.NodeAddr{Node: m.Node, PeerAddr: m.PeerAddr})
	}
	book, err := node.OpenAddressBook(n.Disk, configured)
	if err != nil {
		return p, err
	}
	o := c.Options
	p.host, err = replica.OpenHost(replica.HostOptions{
		Dir: replicasDir, Node: n.ID, Shared: p.shared, Log: p.logs, Transport: peers{p}, FS: n.Disk.FS, Logger: logger,
		Wall: n.Wall, Mono: n.mono, TickInterval: o.Tick, ElectionTicks: o.ElectionTicks, HeartbeatTicks: o.HeartbeatTicks,
		LogKeepBytes: o.LogKeepBytes, TruncateEntries: o.TruncateEntries, MemTableBytes: 1 << 20, DisableAutomaticCompaction: true,
		MaxInflightEntries: o.MaxInflightEntries, OverlapBytes: o.OverlapBytes, MaxQueuedWrites: o.MaxQueuedWrites,
		Gated: true, Workers: 1, Openers: 1, OnChange: p.changed, Reserved: func(id keys.PartitionID) bool { return id == metagroup.Partition },
		Timelines: func() bool { return identity.ClusterVersion() >= metaapi.Version3 }, Rand: c.W.Rand.Uint64,
		Collectable: func(id keys.PartitionID, origin uint8) hlc.Timestamp {
			if c.collectable == nil {
				return 0
			}
			return c.collectable(p, id, origin)
		},
	})
	if err != nil {
		return p, err
	}
	p.host.SetClusterID(o.ID)
	if err := p.openMeta(logger, identity.Incarnation(), startSequence); err != nil {
		return p, err
	}
	var metas []string
	for _, m := range c.metaMembers() {
		metas = append(metas, m.PeerAddr)
	}
	p.data, err = node.New(node.Options{
		Cluster: o.Name, Node: n.ID, ClientAddr: n.ClientAddr(), PeerAddr: n.peerAddr(), Labels: n.labels(),
		Host: node.ReplicaHost{Host: p.host}, Caller: caller{p}, Metas: metas, Identity: identity, Book: book, LogSequence: p.logs.Sequence,
		StartSequence: startSequence, LostData: n.lostData, CallTimeout: time.Hour, Clock: n.Steady, Rand: c.W.Rand.Uint64, Logger: logger,
		OnTables: func(tables []metaapi.Table) { p.tables = tables }, Export: node.ExportOptions{Await: p.await}, SweepPause: time.Second,
	})
	if err == nil {
		p.web = p.data.HTTP(prometheus.NewRegistry())
	}
	return p, err
}

func (p *Process) openMeta(logger *slog.Logger, incarnation string, startSequence uint64) (err error) {
	c, n := p.c, p.node
	if !n.Meta {
		return nil
	}
	o := c.Options
	var peers []metagroup.Peer
	for _, m := range c.metaMembers() {
		if m.Node != n.ID {
			peers = append(peers, metagroup.Peer{Node: m.Node, Addr: m.PeerAddr})
		}
	}
	p.member, err = metagroup.NewMember(metagroup.MemberOptions{
		Cluster: o.Name, Self: n.ID, Peers: peers, Campaign: c.metaMembers()[0].Node == n.ID, Host: metagroup.HostOf{Host: p.host},
		Caller: caller{p}, Files: n.Disk, Incarnation: incarnation, StartSequence: startSequence, LogSequence: p.logs.Sequence,
		Patience: p.host.StartupWait(), NodeTimeout: o.NodeTimeout, CallTimeout: time.Hour, AskInTurn: true,
		Now: n.Steady, Rand: randomBytes{c.W.Rand}, Logger: logger,
	})
	if err != nil {
		return err
	}
	p.meta, err = meta.New(meta.Options{
		Store: metagroup.Store{Host: p.host}, ClusterName: o.Name, ClusterID: o.ID, Self: n.ID, Members: c.metaMembers(),
		NodeTimeout: o.NodeTimeout, RepairDelay: o.RepairDelay, BalanceAfter: o.BalanceAfter, Rebuild: p.member.Rebuild,
		Logger: logger, Now: n.Steady, Rand: randomBytes{c.W.Rand}, Envs: []meta.EnvRule{{Name: spread.HomeSitesEnv}},
	})
	return err
}

// Node is the machine that the process runs on.
func (p *Process) Node() *Node { return p.node }

// notePart notes when the process was first seen to take part, in the groups of tables and in the control plane.
func (p *Process) notePart() {
	if p.partSince == 0 && p.data.Joined() && (p.member == nil || p.member.Ready() == nil) {
		p.partSince, p.node.lostData = p.c.W.Now(), false
	}
}

// tookPart is for how long it has.
func (p *Process) tookPart() time.Duration {
	if p.partSince == 0 {
		return 0
	}
	return p.c.W.Now() - p.partSince
}

// Host is its replicas.
func (p *Process) Host() *replica.Host { return p.host }

// start begins the loops of a process that was opened.
func (p *Process) start() {
	w := p.c.W
	p.Loop(w.Between(0, p.c.Options.Tick), func() time.Duration { p.host.Tick(); return p.node.localTime(p.c.Options.Tick) })
	p.Loop(w.Between(0, upkeepEvery), func() time.Duration { p.upkeep(); return upkeepEvery })
	p.Loop(w.Between(0, joinEvery), func() time.Duration {
		p.beat()
		if p.data.Joined() {
			return beatEvery
		}
		return joinEvery
	})
	if p.meta != nil {
		p.Loop(0, func() time.Duration { p.stepMember(); return joinEvery })
		p.Loop(0, func() time.Duration { p.meta.Step(p.node.Steady()); return metaEvery })
	}
}

// Loop runs fn again and again while the process lives, after the time that it returns.
func (p *Process) Loop(first time.Duration, fn func() time.Duration) {
	p.Later(first, func() { p.Loop(fn(), fn) })
}

// Later runs fn on the process after some time.
func (p *Process) Later(d time.Duration, fn func()) { p.c.W.After(d, func() { p.Do(fn) }) }

// Do runs fn on the process, at the end of its pause if it is paused, or never if it has died. Whatever fn has set off is stepped.
func (p *Process) Do(fn func()) {
	switch {
	case p.dead:
	case p.node.paused:
		if len(p.held) < maxHeld {
			p.held = append(p.held, fn)
		}
	default:
		fn()
		p.kick()
	}
}

// maxHeld bounds what a paused process finds when it goes on: what the buffers of its connections hold.
const maxHeld = 20000

// kick has the process stepped soon.
func (p *Process) kick() {
	if p.stepping || p.dead {
		return
	}
	p.stepping = true
	p.Later(p.c.W.Between(0, stepDelay), p.step)
}

// step does a round of what a process's goroutines do, in some order.
func (p *Process) step() {
	p.stepping = false
	again, applied := true, false
	switch p.c.W.Rand.IntN(4) {
	case 0:
		p.stepRaft()
	case 1:
		applied = p.host.StepApply(0)
	default:
		raft := p.stepRaft()
		applied = p.host.StepApply(0)
		again = raft || applied
	}
	if applied {
		p.host.StepIngests()
		p.host.StepCuts()
	}
	p.wakeLog()
	if p.meta != nil && signalled(p.meta.Wake()) {
		p.meta.Step(p.node.Steady())
		again = true
	}
	if signalled(p.data.Wake()) {
		p.Later(beatPause, p.beat)
	}
	if again {
		p.kick()
	}
	if applied {
		p.watchSplits()
	}
	p.check()
}

func signalled(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// wakeLog lets the log store write what is queued, in the time that its disk takes.
func (p *Process) wakeLog() {
	if p.logging {
		return
	}
	p.logging = true
	p.Later(p.node.diskTime(), p.stepLog)
}

func (p *Process) stepLog() {
	p.logging = false
	if !p.hangs() && p.logs.Step() {
		p.wakeLog()
	}
	if p.logBytes > logFlushEach {
		p.logBytes = 0
		if err := p.logs.Reclaim(); err != nil {
			p.c.W.Fail(CheckInvariants, "flush the log store of node %d: %v", p.node.ID, err)
		}
	}
}

// upkeep is what happens every second.
func (p *Process) upkeep() {
	p.host.StepMaintain()
	p.purge()
	p.watchSplits()
	for range 8 {
		if !p.shared.Step() {
			break
		}
	}
	p.wakeJobs()
}

func (p *Process) changed() {
	if p.data != nil {
		p.data.Notify()
	}
}

// wakeJobs starts what takes long, in tasks.
func (p *Process) wakeJobs() {
	for range maxJobs {
		if p.jobs >= maxJobs {
			return
		}
		p.jobs++
		worked := false
		p.run(func(*Task) { worked = p.host.StepJob(context.Background()) }, func() {
			p.jobs--
			if worked {
				p.Later(0, p.wakeJobs)
			}
		})
	}
}

// run starts a task of the process.
func (p *Process) run(fn func(*Task), onEnd func()) {
	var t *Task
	t = p.c.W.Go(p.Do, fn, func() {
		p.tasks = slices.DeleteFunc(p.tasks, func(other *Task) bool { return other == t })
		onEnd()
	})
	if !t.ended {
		p.tasks = append(p.tasks, t)
	}
}

// beat sends a heartbeat, unless one is under way.
func (p *Process) beat() {
	if p.beating {
		return
	}
	p.beating = true
	p.run(func(t *Task) {
		if err := p.data.Beat(context.Background()); err != nil {
			p.c.refused(p, err)
		}
	}, func() {
		p.beating = false
		p.Later(p.c.W.Between(0, 10*time.Millisecond), p.obey)
	})
}

// stepMember has this node's member of the control plane ask the others, ten times a second until it takes part, every second from then on.
func (p *Process) stepMember() {
	if p.asking || p.c.W.Now() < p.askNext {
		return
	}
	p.asking = true
	p.run(func(*Task) {
		if p.member.Step(context.Background()) {
			p.askNext = p.c.W.Now() + beatEvery
		}
	}, func() { p.asking = false })
}

// obey carries out the newest orders.
func (p *Process) obey() {
	for p.data.Obey() {
	}
	p.data.StepVerify(context.Background())
	if !p.salvaging {
		p.salvaging = true
		p.run(func(*Task) { p.data.StepSalvage(context.Background()) }, func() { p.salvaging = false })
	}
	p.watchSplits()
}

// caller makes a process's calls to other nodes.
type caller struct{ p *Process }

var errUnreachable = errors.New("node cannot be reached")

// Call implements node.Caller and metagroup.Caller. It runs in a task.
func (c caller) Call(_ context.Context, addr string, path string, req, resp any) error {
	p, t := c.p, c.p.c.W.task
	target := p.c.nodeAt(addr)
	if target == nil {
		return fmt.Errorf("no node at %q: %w", addr, errUnreachable)
	}
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	err = errUnreachable
	answered := false
	finish := func(raw []byte, failure error) {
		if answered || p.dead {
			return
		}
		answered = true
		err = failure
		if failure == nil {
			err = json.Unmarshal(raw, resp)
		}
		t.Wake()
	}
	p.c.Net.carry(p.node.ID, target.ID, func() { p.c.answer(p.node.ID, target, path, body, finish) })
	p.c.W.After(callTimeout, func() { finish(nil, errUnreachable) })
	if !t.Park() {
		return errUnreachable
	}
	return err
}

// answer is the other side of a call.
func (c *Cluster) answer(from keys.NodeID, at *Node, path string, body []byte, finish func([]byte, error)) {
	p := at.Process
	if p == nil || p.meta == nil && path != salvage.Path {
		return // no answer: the caller's time runs out
	}
	p.Do(func() {
		p.handle(path, body, func(reply any, err error) {
			if p.dead {
				return
			}
			raw, merr := json.Marshal(reply)
			must(merr)
			c.Net.carry(at.ID, from, func() { finish(raw, err) })
		})
	})
}

// handle answers a call as the listener of a server does.
func (p *Process) handle(path string, body []byte, answer func(any, error)) {
	switch path {
	case metaapi.PathHeartbeat:
		hb := new(metaapi.Heartbeat)
		must(json.Unmarshal(body, hb))
		hb.TablesVersion -= p.c.described
		p.meta.Heartbeat(hb, func(reply *metaapi.HeartbeatReply, err error) {
			if not, ok := errors.AsType[*metaapi.NotLeaderError](err); ok {
				detail, merr := json.Marshal(not)
				must(merr)
				err = &transport.CallError{Status: http.StatusMisdirectedRequest, Message: err.Error(), Detail: detail}
			}
			if reply != nil {
				reply.TablesVersion += p.c.described
			}
			if reply != nil && reply.TablesBase != 0 {
				reply.TablesBase += p.c.described
			}
			if reply != nil && p.c.describe != nil {
				reply.Tables = slices.Clone(reply.Tables)
				for i := range reply.Tables {
					p.c.describe(&reply.Tables[i])
				}
			}
			answer(reply, err)
		})
	case metaapi.PathRollCall:
		q := new(metaapi.RollCall)
		must(json.Unmarshal(body, q))
		answer(p.member.RollCall(context.Background(), q))
	case salvage.Path:
		q := new(salvage.Query)
		must(json.Unmarshal(body, q))
		answer(p.host.Readable(q))
	case metaapi.PathJoin:
		q := new(metaapi.Join)
		must(json.Unmarshal(body, q))
		answer(p.member.Join(context.Background(), q))
	default:
		answer(nil, fmt.Errorf("no such call: %s", path))
	}
}

// Of a snapshot's way.
const (
	snapshotSetUp     = 5 * time.Millisecond
	snapshotPerSecond = 4 << 20 // bytes
)

var errGone = errors.New("the other side is gone")

// SendSnapshot implements replica.Transport. It runs in the task of a job.
func (t peers) SendSnapshot(_ context.Context, to keys.NodeID, h transport.SnapshotHeader, dir string) error {
	err := t.sendSnapshot(t.p.c.W.task, to, h, dir)
	if err == nil {
		t.p.c.Stats.Snapshots++
	}
	return err
}

func (t peers) sendSnapshot(task *Task, to keys.NodeID, h transport.SnapshotHeader, dir string) error {
	p, c := t.p, t.p.c
	link := func() bool { return !c.Net.Link(p.node.ID, to).Cut && !c.Net.Link(to, p.node.ID).Cut }
	target := c.nodes[to]
	if !task.Sleep(snapshotSetUp) || target == nil || !link() {
		return errUnreachable
	}
	r := target.Process
	if r == nil || target.paused {
		return errUnreachable
	}
	into, err := r.host.BeginSnapshot(p.node.ID, h)
	if err != nil {
		return err
	}
	c.W.Trace.Note("snapshot %d>%d of %d begins, member %d", uint64(p.node.ID), uint64(to), uint64(h.Group.Index), h.ToMember)
	err = t.sendFiles(task, r, h, dir, into)
	if err == nil && !link() {
		err = errGone
	}
	// The receiver learns of the end even when the sender is dead by then.
	r.Do(func() { r.host.FinishSnapshot(p.node.ID, h, into, err) })
	if err == nil && r.dead {
		err = errGone
	}
	return err
}

func (t peers) sendFiles(task *Task, r *Process, h transport.SnapshotHeader, dir, into string) error {
	p, c := t.p, t.p.c
	for _, f := range h.Files {
		if !task.Sleep(time.Millisecond + time.Duration(f.Bytes)*time.Second/snapshotPerSecond) {
			return errGone
		}
		if r.dead || c.Net.Link(p.node.ID, r.node.ID).Cut || c.W.Chance(c.Net.All.Loss/4) {
			return errGone
		}
		in, err := h.Open(filepath.Join(dir, f.Name))
		if err != nil {
			return err
		}
		data, err := io.ReadAll(in)
		if err = errors.Join(err, in.Close()); err != nil {
			return err
		}
		if err := writeSynced(r.node.Disk.FS, filepath.Join(into, f.Name), data); err != nil {
			return err
		}
	}
	return r.node.Disk.syncDir(into)
}

// end stops the production code at once. What it still does reaches neither disk nor network when the disk was frozen before.
func (p *Process) end() {
	p.dead = true
	p.held = nil
	for _, t := range p.tasks {
		t.Kill()
	}
	p.host.Abort()
	p.close()
}

// close releases what open opened. What goes wrong at it has no consequence: the disk shows what counts.
func (p *Process) close() {
	p.dead = true
	if p.host != nil {
		_ = p.host.Close()
	}
	if p.logs != nil {
		_ = p.logs.Close()
	}
	if p.shared != nil {
		_ = p.shared.Close()
	}
}

// randomBytes is the world's randomness as a reader.
type randomBytes struct{ r *rand.Rand }

func (b randomBytes) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(b.r.Uint32())
	}
	return len(p), nil
}

// traceHandler writes the product's log into the trace.
type traceHandler struct {
	trace *Trace
	node  keys.NodeID
	attrs string
}

// Enabled implements slog.Handler.
func (h *traceHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

// Handle implements slog.Handler.
func (h *traceHandler) Handle(_ context.Context, r slog.Record) error {
	text := fmt.Sprintf("node %d: %s:%s", h.node, r.Message, h.attrs)
	h.trace.Note("log of node %d", uint64(h.node))
	r.Attrs(func(a slog.Attr) bool { text += " " + a.String(); return true })
	h.trace.Aside(text)
	return nil
}

// WithAttrs implements slog.Handler.
func (h *traceHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	for _, a := range attrs {
		next.attrs += " " + a.String()
	}
	return &next
}

// WithGroup implements slog.Handler.
func (h *traceHandler) WithGroup(string) slog.Handler { return h }
