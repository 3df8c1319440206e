package loads

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

const (
	tableID = 7
	nodes   = 3 // unless a test says otherwise
	// patience ends a test that hangs. How fast things are is nothing that is tested here: beside others each step takes its time.
	patience = 3 * time.Minute
)

// cluster is some nodes with one table, each partition on all of them.
type cluster struct {
	t          *testing.T
	partitions int32
	makers     map[string]load.Maker
	id         uint8
	linked     bool // the table publishes what its clients write, and keeps tombstones
	archived   bool // the table has a log archive that never reads anything

	noCopies atomic.Bool // staged files cannot be read over the network

	mu       sync.Mutex // guards what follows, and what says whether machines run
	far      intake.Far // the cluster that this one follows
	machines map[keys.NodeID]*machine
	deaf     keys.NodeID // gets no messages of raft
}

// machine is a node with a disk that forgets what was not synced when the power goes.
type machine struct {
	c     *cluster
	id    keys.NodeID
	disk  *vfs.MemFS
	host  *replica.Host
	loads *node.Loads
	calls map[string]http.Handler
	stop  func()
}

func newCluster(t *testing.T, partitions int32, makers map[string]load.Maker) *cluster {
	t.Helper()
	return startCluster(&cluster{t: t, partitions: partitions, makers: makers, id: 1}, nodes)
}

func startCluster(c *cluster, size int) *cluster {
	t := c.t
	c.machines = map[keys.NodeID]*machine{}
	for range size {
		c.addMachine()
	}
	t.Cleanup(func() {
		for _, m := range c.machines {
			m.halt()
		}
	})
	c.makeTable()
	return c
}

// addMachine starts a node without replicas.
func (c *cluster) addMachine() *machine {
	m := &machine{c: c, id: keys.NodeID(len(c.machines) + 1), disk: vfs.NewStrictMem()}
	must(c.t, m.disk.MkdirAll("node", 0o755))
	root, err := m.disk.OpenDir("")
	must(c.t, err)
	must(c.t, errors.Join(root.Sync(), root.Close()))
	c.mu.Lock()
	c.machines[m.id] = m
	c.mu.Unlock()
	m.start()
	return m
}

func (c *cluster) descriptor() []byte {
	return c.describe(metaapi.TableAvailable)
}

func (c *cluster) describe(status metaapi.TableStatus) []byte {
	table := metaapi.Table{ID: tableID, Name: "users", Status: status, PartitionCount: c.partitions, ReplicaCount: int32(len(c.machines)), Linked: c.linked}
	if c.linked {
		table.Streams = []metaapi.Stream{{Name: "kafka/k/users", Generation: 1}}
	}
	if c.archived {
		table.Streams = append(table.Streams, metaapi.Stream{Name: "archive/a", Generation: 1, Standing: true})
	}
	raw, err := json.Marshal(table)
	must(c.t, err)
	return raw
}

func (c *cluster) makeTable() {
	var members []replica.Member
	for i := range len(c.machines) {
		members = append(members, replica.Member{Number: uint64(i + 1), Node: keys.NodeID(i + 1)})
	}
	for p := range c.partitions {
		for i, m := range members {
			must(c.t, c.machines[m.Node].host.Create(replica.Spec{
				ID: keys.ReplicaID{Partition: keys.PartitionID{Table: tableID, Index: p}, Member: m.Number}, Initial: members, Table: c.descriptor(),
				Campaign: i == int(p)%len(members),
			}))
		}
	}
}

func (m *machine) start() {
	t := m.c.t
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.Default().With("node", m.id)
	}
	shared := engine.NewShared(engine.SharedOptions{CacheBytes: 8 << 20, MemTableBudgetBytes: 64 << 20})
	logs, err := logstore.Open("node/log", logstore.Options{FS: m.disk, Logger: log})
	must(t, err)
	host, err := replica.OpenHost(replica.HostOptions{
		Dir: "node/replicas", Node: m.id, Shared: shared, Log: logs, FS: m.disk, Logger: log, Transport: network{m.c, m.id}, TickInterval: 50 * time.Millisecond,
		MemTableBytes: 1 << 20, Workers: 1,
	})
	must(t, err)
	host.SetClusterID(m.c.id)
	loads := node.NewLoads(node.LoadsOptions{
		Self: m.id, Peers: network{m.c, m.id}, Book: network{m.c, m.id}, Leaders: m.c.leaders, Makers: m.c.makers, Logger: log,
		Find: func(p keys.PartitionID) node.Loader {
			if g := host.Group(p); g != nil {
				return g
			}
			return nil
		},
		Each: func(fn func(node.Loader)) { host.Each(func(g *replica.Group) { fn(g) }) },
	})
	base, cancel := context.WithCancel(context.Background())
	logCtx, logCancel := context.WithCancel(context.Background())
	var running, logging sync.WaitGroup
	logging.Go(func() { _ = logs.Run(logCtx) })
	for _, run := range []func(context.Context) error{host.Run, shared.Run, loads.Run} {
		running.Go(func() { _ = run(base) })
	}
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.host, m.loads, m.calls = host, loads, loads.Handlers()
	m.stop = func() {
		host.Abort()
		cancel()
		running.Wait()
		logCancel()
		logging.Wait()
		_ = errors.Join(host.Close(), logs.Close(), shared.Close()) // a disk without power has errors
	}
}

// halt ends a node; one that has ended stays so.
func (m *machine) halt() {
	if stop := m.disconnect(); stop != nil {
		stop()
	}
}

// disconnect takes a node off the network, and returns what stops it: nil if it does not run.
func (m *machine) disconnect() (stop func()) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	stop, m.stop = m.stop, nil
	return stop
}

// powerCut takes what was not synced from a node, and starts it again. The node falls silent
// before its disk fails, or it would acknowledge writes whose sync was only pretended.
func (m *machine) powerCut() {
	stop := m.disconnect()
	m.host.Abort()
	m.disk.SetIgnoreSyncs(true)
	if stop != nil {
		stop()
	}
	m.disk.ResetToSyncedState()
	m.disk.SetIgnoreSyncs(false)
	m.start()
}

// running is a node that runs, nil if it does not.
func (c *cluster) running(id keys.NodeID) *machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.machines[id]; m != nil && m.stop != nil {
		return m
	}
	return nil
}

// endpoint is a copy of a running node, nil if it does not run. It may be used while the node restarts.
func (c *cluster) endpoint(id keys.NodeID) *machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.machines[id]; m != nil && m.stop != nil {
		return new(*m)
	}
	return nil
}

// leaders is what a control plane would know.
func (c *cluster) leaders(int32) ([]keys.NodeID, error) {
	out := make([]keys.NodeID, c.partitions)
	for i := range out {
		if m := c.leader(int32(i)); m != nil {
			out[i] = m.id
		}
	}
	return out, nil
}

// control reaches the nodes from outside, as the control plane does.
func (c *cluster) control() load.Nodes {
	return node.NewLoads(node.LoadsOptions{Peers: network{c, 0}, Book: network{c, 0}, Leaders: c.leaders})
}

func (c *cluster) leader(p int32) *machine {
	m, _ := c.serving(p)
	return m
}

// leading returns the leader's replica. Its machine may restart, and then has none for a while.
func (c *cluster) leading(p int32) *replica.Group {
	_, g := c.serving(p)
	return g
}

func (c *cluster) serving(p int32) (*machine, *replica.Group) {
	for id := range c.machines {
		if m := c.running(id); m != nil {
			if g := m.group(p); g != nil {
				if _, serving := g.Serving(); serving {
					return m, g
				}
			}
		}
	}
	return nil, nil
}

func (m *machine) group(p int32) *replica.Group {
	m.c.mu.Lock()
	host := m.host // a restart replaces it
	m.c.mu.Unlock()
	return host.Group(keys.PartitionID{Table: tableID, Index: p})
}

// network carries messages and calls within the process.
type network struct {
	c    *cluster
	from keys.NodeID
}

func (n network) Send(to keys.NodeID, msgs []transport.Envelope) {
	if m := n.c.endpoint(to); m != nil && n.c.endpoint(n.from) != nil && !n.c.isDeaf(to) {
		m.host.HandleRaft(n.from, msgs)
	}
}

func (c *cluster) isDeaf(id keys.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deaf == id
}

func (c *cluster) deafen(id keys.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deaf = id
}

func (n network) SendSnapshot(_ context.Context, to keys.NodeID, h transport.SnapshotHeader, dir string) error {
	m, from := n.c.endpoint(to), n.c.endpoint(n.from)
	if m == nil || from == nil {
		return errors.New("unreachable")
	}
	target, err := m.host.BeginSnapshot(n.from, h)
	if err != nil {
		return err
	}
	for _, f := range h.Files {
		if _, err = vfs.Clone(from.disk, m.disk, filepath.Join(dir, f.Name), filepath.Join(target, f.Name), vfs.CloneSync); err != nil {
			break
		}
	}
	m.host.FinishSnapshot(n.from, h, target, err)
	return err
}

func (n network) PeerAddr(id keys.NodeID) (string, bool) { return fmt.Sprint(id), true }

func (n network) CallBytes(ctx context.Context, addr, path string, body []byte) ([]byte, error) {
	var id keys.NodeID
	if _, err := fmt.Sscan(addr, &id); err != nil {
		return nil, err
	}
	m := n.c.endpoint(id)
	if m == nil || path == load.PathRead && n.c.noCopies.Load() {
		return nil, errors.New("unreachable")
	}
	answer := httptest.NewRecorder()
	m.calls[path].ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
	if answer.Code != http.StatusOK {
		return nil, &transport.CallError{Status: answer.Code, Message: answer.Body.String()}
	}
	return answer.Body.Bytes(), nil
}

func (n network) Call(ctx context.Context, addr, path string, req, resp any) error {
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	answer, err := n.CallBytes(ctx, addr, path, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, resp)
}

func rowKey(i int) []byte { return keys.Encode(fmt.Appendf(nil, "user%06d", i), []byte("s")) }

func (c *cluster) partitionOf(key []byte) int32 {
	return keys.PartitionOf(keys.RouteHash(key), c.partitions)
}

// write writes a row as a client does, which tries again until it knows that it was written; "" deletes it.
func (c *cluster) write(i int, value string) {
	key := rowKey(i)
	h, s, _ := keys.Split(key)
	mut := mutation.Mutation{Op: mutation.OpPut, Key: key, Value: []byte(value)}
	if value == "" {
		mut = mutation.Mutation{Op: mutation.OpDelete, Key: key}
	}
	for deadline := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		if g := c.leading(c.partitionOf(key)); g != nil {
			done := make(chan error, 1)
			g.Propose(&replica.Write{
				RouteKey: keys.RouteKey(h, s), Mutations: []mutation.Mutation{mut}, Done: func(r replica.Result) { done <- r.Err },
			})
			if <-done == nil {
				return
			}
		}
		if time.Now().After(deadline) {
			c.t.Errorf("row %d cannot be written", i)
			return
		}
	}
}

// rows are all live rows of the table, by key, each read once at a leader.
func (c *cluster) rows() map[string]string {
	out := map[string]string{}
	c.read(func(key string, v mutation.Value) {
		if v.Live(1) {
			out[key] = string(v.Data)
		}
	})
	return out
}

// timetags are those of the live rows.
func (c *cluster) timetags() map[string]hlc.Timetag {
	out := map[string]hlc.Timetag{}
	c.read(func(key string, v mutation.Value) {
		if v.Live(1) {
			out[key] = v.Timetag
		}
	})
	return out
}

// read goes through all rows and tombstones; of a partition whose leader changes meanwhile it does so again.
func (c *cluster) read(row func(key string, v mutation.Value)) {
	for p := range c.partitions {
		c.eventually(fmt.Sprintf("partition %d to be read", p), func() bool {
			g := c.leading(p)
			return g != nil && g.TryRead(func(v replica.View) error { return readAll(v.Engine(), row) }) == nil
		})
	}
}

func readAll(e *engine.Engine, row func(key string, v mutation.Value)) error {
	it, err := e.NewIter(engine.IterOptions{})
	if err != nil {
		return err
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		v, err := it.Value()
		if err != nil {
			return err
		}
		row(string(it.Key()), v)
	}
	return it.Error()
}

// state says how each replica stands, for people.
func (c *cluster) state() string {
	var b strings.Builder
	for p := range c.partitions {
		for i := range len(c.machines) {
			m := c.running(keys.NodeID(i + 1))
			if m == nil || m.group(p) == nil {
				fmt.Fprintf(&b, "partition %d on node %d: does not run\n", p, i+1)
				continue
			}
			g := m.group(p)
			s, active := g.ActiveLoad()
			lacking, lacks := g.LackingLoad()
			st := g.Status()
			fmt.Fprintf(&b, "partition %d on node %d: %s of term %d, serving %v, applied %d, committed %d, quarantined %q; load %q is %q, %v; lacks files of %q, %v\n",
				p, i+1, st.Role, st.Term, st.Serving, st.Applied, st.Commit, st.Quarantined, s.ID, s.Phase, active, lacking.ID, lacks)
		}
	}
	return b.String()
}

func (c *cluster) eventually(what string, ok func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// equalReplicas compares the digests of all replicas of each partition, once they have applied the same.
func (c *cluster) equalReplicas() {
	c.t.Helper()
	for p := range c.partitions {
		c.eventually(fmt.Sprintf("the replicas of partition %d to be equal", p), func() bool {
			seen := map[string]bool{}
			for _, m := range c.machines {
				err := m.group(p).ReadApplied(func(v replica.View) error {
					d, err := v.Engine().Digest(c.t.Context(), engine.DigestOptions{AtSeconds: 1})
					seen[fmt.Sprint(v.Applied(), d)] = true
					return err
				})
				if err != nil {
					return false
				}
			}
			return len(seen) == 1
		})
	}
}
