package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// network connects hosts in process. Messages are marshalled, as on a wire; links can be cut one way.
type network struct {
	mu        sync.Mutex // guards all
	hosts     map[keys.NodeID]*nodeRun
	cut       map[[2]keys.NodeID]bool
	snapshots int // that were sent
	// drop, if set, says which messages vanish: see lose.
	drop func(from, to keys.NodeID, m *raftpb.Message) bool
}

// nodeRun is one run of a node. A sender may still hold it while the node restarts.
type nodeRun struct {
	host *Host
	fs   vfs.FS
}

// lose says which messages vanish from now on; nil = none.
func (n *network) lose(which func(from, to keys.NodeID, m *raftpb.Message) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.drop = which
}

type wire struct {
	net  *network
	from keys.NodeID
}

func (w wire) Send(to keys.NodeID, msgs []transport.Envelope) {
	w.net.mu.Lock()
	n, cut, drop := w.net.hosts[to], w.net.cut[[2]keys.NodeID{w.from, to}], w.net.drop
	w.net.mu.Unlock()
	if n == nil || cut {
		return
	}
	for _, e := range msgs {
		if drop != nil && drop(w.from, to, e.Msg) {
			continue
		}
		raw, err := proto.Marshal(e.Msg)
		if err != nil {
			panic(err)
		}
		m := &raftpb.Message{}
		if err := proto.Unmarshal(raw, m); err != nil {
			panic(err)
		}
		n.host.HandleRaft(w.from, []transport.Envelope{{Group: e.Group, Msg: m, Stamp: e.Stamp}})
	}
}

func (w wire) SendSnapshot(_ context.Context, to keys.NodeID, h transport.SnapshotHeader, dir string) error {
	w.net.mu.Lock()
	n, src, cut := w.net.hosts[to], w.net.hosts[w.from], w.net.cut[[2]keys.NodeID{w.from, to}]
	w.net.snapshots++
	w.net.mu.Unlock()
	if n == nil || cut {
		return errors.New("unreachable")
	}
	target, err := n.host.BeginSnapshot(w.from, h)
	if err != nil {
		return err
	}
	for _, f := range h.Files {
		if _, err = vfs.Clone(src.fs, n.fs, filepath.Join(dir, f.Name), filepath.Join(target, f.Name), vfs.CloneSync); err != nil {
			break
		}
	}
	n.host.FinishSnapshot(w.from, h, target, err)
	return err
}

// node is one process of the test cluster.
type node struct {
	t      *testing.T
	id     keys.NodeID
	fs     vfs.FS
	net    *network
	host   *Host
	log    *logstore.Store
	shared *engine.Shared
	stop   func()
	opts   func(*HostOptions)
	logs   func(*logstore.Options)
	// stopped says that the log store was made to fail, and closes with that.
	stopped bool
}

// runningClock is a monotonic clock that stands still while the process does: no lease ends, and no leader leaves its barrier, because the machine had to
// wait for a disk. Each tick of a group looks at it.
type runningClock struct {
	mu      sync.Mutex // guards what follows
	looked  time.Time
	ns      int64
	stopped bool
}

var running = &runningClock{looked: time.Now(), ns: 1}

func (c *runningClock) now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if !c.stopped {
		c.ns += int64(min(now.Sub(c.looked), 100*time.Millisecond))
	}
	c.looked = now
	return c.ns
}

// stop has the clock stand still until goOn is called: a leader stays at its barrier for as long as a test needs it there.
func (c *runningClock) stop() (goOn func()) {
	set := func(stopped bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stopped = stopped
	}
	set(true)
	return func() { set(false) }
}

func (n *node) start() {
	n.t.Helper()
	logger := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		logger = slog.Default().With("node", n.id)
	}
	n.shared = engine.NewShared(engine.SharedOptions{CacheBytes: 8 << 20, MemTableBudgetBytes: 64 << 20})
	var err error
	logs := logstore.Options{FS: n.fs, Logger: logger}
	if n.logs != nil {
		n.logs(&logs)
	}
	if n.log, err = logstore.Open("log", logs); err != nil {
		n.t.Fatal(err)
	}
	o := HostOptions{
		Dir: "replicas", Node: n.id, Shared: n.shared, Log: n.log, FS: n.fs, Logger: logger,
		Transport: wire{net: n.net, from: n.id}, TickInterval: 20 * time.Millisecond, MemTableBytes: 1 << 20, Mono: running.now,
	}
	if n.opts != nil {
		n.opts(&o)
	}
	if n.host, err = OpenHost(o); err != nil {
		n.t.Fatal(err)
	}
	n.host.SetClusterID(1)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	logCtx, logCancel := context.WithCancel(context.Background())
	var logWG sync.WaitGroup
	logWG.Go(func() { _ = n.log.Run(logCtx) })
	wg.Go(func() { _ = n.host.Run(ctx) })
	wg.Go(func() { _ = every(ctx, 50*time.Millisecond, n.host.StepMaintain) }) // many tests wait for what Run does once a second
	wg.Go(func() { _ = n.shared.Run(ctx) })
	n.net.mu.Lock()
	n.net.hosts[n.id] = &nodeRun{n.host, n.fs}
	n.net.mu.Unlock()
	n.stop = func() {
		n.net.mu.Lock()
		delete(n.net.hosts, n.id)
		n.net.mu.Unlock()
		cancel()
		wg.Wait()
		logCancel()
		logWG.Wait()
		if err := errors.Join(n.host.Close(), n.log.Close(), n.shared.Close()); err != nil && !n.stopped {
			n.t.Errorf("node %d stops: %v", n.id, err)
		}
		n.stop = nil
	}
}

type cluster struct {
	t     *testing.T
	net   *network
	nodes []*node
	p     keys.PartitionID
	table string // descriptor of the table that create makes
}

func newCluster(t *testing.T, size int) *cluster {
	c := &cluster{t: t, p: keys.PartitionID{Table: 1}, table: `{"id":1}`, net: &network{hosts: map[keys.NodeID]*nodeRun{}, cut: map[[2]keys.NodeID]bool{}}}
	for i := range size {
		n := &node{t: t, id: keys.NodeID(i + 1), fs: vfs.NewMem(), net: c.net}
		n.start()
		c.nodes = append(c.nodes, n)
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			if n.stop != nil {
				n.stop()
			}
		}
	})
	return c
}

func (c *cluster) create(voters int) {
	c.t.Helper()
	var members []Member
	for i := range voters {
		members = append(members, Member{Number: uint64(i + 1), Node: c.nodes[i].id})
	}
	for i := range slices.Backward(members) { // the first one stands for election at once: the others must be there to vote
		var err error
		testenv.Await(c.t, "room in the log's queue", func() bool { // whoever has replicas made asks again where a node is busy
			err = c.nodes[i].host.Create(Spec{
				ID: keys.ReplicaID{Partition: c.p, Member: uint64(i + 1)}, Initial: members, Table: []byte(c.table), Campaign: i == 0,
			})
			return !errors.Is(err, logstore.ErrBusy)
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) leader() *Group {
	c.t.Helper()
	var found *Group
	testenv.Await(c.t, "a leader that serves", func() bool {
		for _, n := range c.nodes {
			if n.stop == nil {
				continue
			}
			if g := n.host.Group(c.p); g != nil && g.Status().Serving {
				found = g
				return true
			}
		}
		return false
	})
	return found
}

func (c *cluster) nodeOf(g *Group) *node {
	for _, n := range c.nodes {
		if n.host == g.host {
			return n
		}
	}
	return nil
}

// patience ends a test that hangs.
const patience = 2 * time.Minute

func key(i int) []byte { return keys.Encode([]byte(fmt.Sprintf("h%d", i)), []byte("s")) }

func put(g *Group, k []byte, value string) Result {
	done := make(chan Result, 1)
	h, s, _ := keys.Split(k)
	g.Propose(&Write{
		RouteKey:  keys.RouteKey(h, s),
		Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: k, Value: []byte(value)}},
		Done:      func(r Result) { done <- r },
	})
	return <-done
}

func incr(g *Group, k []byte) (int, Result) {
	done := make(chan Result, 1)
	next := 0
	h, s, _ := keys.Split(k)
	g.Propose(&Write{
		RouteKey: keys.RouteKey(h, s),
		Evaluate: func(r Reader, _ Now) ([]mutation.Mutation, error) {
			v, ok, err := r.Get(k)
			if err != nil {
				return nil, err
			}
			old := 0
			if ok {
				if _, err := fmt.Sscan(string(v.Data), &old); err != nil {
					return nil, err
				}
			}
			next = old + 1
			return []mutation.Mutation{{Op: mutation.OpPut, Key: k, Value: fmt.Appendf(nil, "%d", next)}}, nil
		},
		Done: func(r Result) { done <- r },
	})
	r := <-done
	return next, r
}

func get(g *Group, k []byte) (string, error) {
	var out string
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	err := g.Read(ctx, func(v View) error {
		val, ok, err := v.Get(k)
		if ok {
			out = string(val.Data)
		}
		return err
	})
	return out, err
}
