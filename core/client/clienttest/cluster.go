package clienttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Options configures [Start]. The zero value is ready to use.
type Options struct {
	Metas int // number of meta servers, by default 1; the first is the leader
	Nodes int // number of data nodes, by default 3
	// Listen opens a server's listener at addr, or at any free IPv4 address if addr is empty. The
	// default is TCP on 127.0.0.1. An in-memory network lets a test run under [testing/synctest];
	// give the client the matching Dial function.
	Listen func(addr string) (net.Listener, error)
}

// Cluster is a running fake cluster. Its methods are safe for concurrent use. They identify servers
// and partitions by index, from 0. Methods that act on an existing table panic if it is missing.
type Cluster struct {
	metas, nodes []*server
	listen       func(addr string) (net.Listener, error)
	life         context.Context // ends with Close
	cancel       context.CancelFunc
	late         sync.WaitGroup // requests that are delayed

	mu     sync.Mutex // guards what follows
	fault  Fault
	leader int // index into metas, -1 for none
	tables map[int32]*table
	lastID int32
	lastCX int64         // scan context id
	writes hlc.Timestamp // counts them, for their timetags
}

// server is one listening process of the cluster.
type server struct {
	cluster *Cluster
	index   int
	meta    bool
	addr    string
	halted  atomic.Bool

	mu    sync.Mutex // guards conns and stop
	conns map[string]net.Conn
	stop  func()
}

// Start starts a cluster with no tables. The caller must call [Cluster.Close] when done.
func Start(opts Options) (*Cluster, error) {
	opts.Metas = cmp.Or(opts.Metas, 1)
	opts.Nodes = cmp.Or(opts.Nodes, 3)
	if opts.Listen == nil {
		opts.Listen = func(addr string) (net.Listener, error) { return net.Listen("tcp", cmp.Or(addr, "127.0.0.1:0")) }
	}
	c := &Cluster{tables: map[int32]*table{}, listen: opts.Listen}
	c.life, c.cancel = context.WithCancel(context.Background())
	for i := range opts.Metas {
		c.metas = append(c.metas, &server{cluster: c, index: i, meta: true})
	}
	for i := range opts.Nodes {
		c.nodes = append(c.nodes, &server{cluster: c, index: i})
	}
	for _, s := range c.servers() {
		if err := s.start(); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

func (c *Cluster) servers() []*server {
	return append(append([]*server(nil), c.metas...), c.nodes...)
}

// Close stops all servers and waits for their goroutines.
func (c *Cluster) Close() {
	c.cancel()
	for _, s := range c.servers() {
		s.halt()
	}
	c.late.Wait()
}

// Metas returns the host:port addresses of the meta servers, in index order.
func (c *Cluster) Metas() []string { return addrs(c.metas) }

// Nodes returns the host:port addresses of the data nodes, in index order.
func (c *Cluster) Nodes() []string { return addrs(c.nodes) }

func addrs(servers []*server) []string {
	var all []string
	for _, s := range servers {
		all = append(all, s.addr)
	}
	return all
}

// SetMetaLeader makes the given meta server the leader. An index of -1 leaves no leader.
func (c *Cluster) SetMetaLeader(index int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = index
}

// StopNode closes a node's listener and connections. The partitions that it leads are unreachable
// until [Cluster.StartNode] or [Cluster.MoveLeader] is called. No rows are lost.
func (c *Cluster) StopNode(index int) { c.nodes[index].halt() }

// StartNode restarts a stopped node at its previous address.
func (c *Cluster) StartNode(index int) error { return c.nodes[index].start() }

// StopMeta closes a meta server's listener and connections. A stopped leader remains the leader
// until [Cluster.SetMetaLeader] is called.
func (c *Cluster) StopMeta(index int) { c.metas[index].halt() }

// StartMeta restarts a stopped meta server at its previous address.
func (c *Cluster) StartMeta(index int) error { return c.metas[index].start() }

// start starts serving, at the server's previous address if it has one.
func (s *server) start() error {
	ln, err := s.cluster.listen(s.addr)
	if err != nil {
		return fmt.Errorf("listen on %q: %w", s.addr, err)
	}
	if s.addr == "" {
		s.addr = ln.Addr().String() // set only once, so it can be read without a lock
	}
	srv := rpc.NewServer(rpc.ServerOptions{Handler: s, DrainTimeout: time.Millisecond})
	ctx, cancel := context.WithCancel(s.cluster.life)
	var running sync.WaitGroup
	running.Go(func() { _ = srv.Serve(ctx, &listener{Listener: ln, server: s}) }) // ends with ctx, without an error
	s.mu.Lock()
	defer s.mu.Unlock()
	s.halted.Store(false)
	s.conns = map[string]net.Conn{}
	s.stop = func() { cancel(); running.Wait() }
	return nil
}

// halt stops the server if it is running.
func (s *server) halt() {
	s.halted.Store(true)
	s.mu.Lock()
	stop := s.stop
	s.stop = nil
	for _, nc := range s.conns {
		_ = nc.Close()
	}
	s.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// cut breaks the connection from an address.
func (s *server) cut(remote net.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if nc := s.conns[remote.String()]; nc != nil {
		_ = nc.Close()
		delete(s.conns, remote.String())
	}
}

// listener remembers the connections of its server.
type listener struct {
	net.Listener
	server *server
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	l.server.conns[nc.RemoteAddr().String()] = nc
	return nc, nil
}

// table is one table. Its rows belong to the cluster rather than to a node, so that a leader can
// move instantly.
type table struct {
	site       *wire.TableSite // nil = unlinked
	id         int32
	name       string
	status     wire.AppStatus
	replicas   int32
	envs       map[string]string
	partitions []*partition
	dropped    int64 // in Unix seconds, like expires; 0 unless the table is dropped
	expires    int64
}

// CreateTable creates a table, and assigns its partitions' leaders to the nodes round-robin. It
// returns an error if the name is taken.
func (c *Cluster) CreateTable(name string, partitions int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.find(name) != nil {
		return errors.New("table exists: " + name)
	}
	c.create(name, partitions, 3, nil)
	return nil
}

func (c *Cluster) create(name string, partitions int, replicas int32, envs map[string]string) *table {
	c.lastID++
	t := &table{id: c.lastID, name: name, status: wire.AppStatusAvailable, replicas: replicas, envs: envs}
	if t.envs == nil {
		t.envs = map[string]string{}
	}
	for i := range partitions {
		t.partitions = append(t.partitions, newPartition(i%len(c.nodes)))
	}
	c.tables[t.id] = t
	return t
}

// find returns the table of this name that has not been dropped.
func (c *Cluster) find(name string) *table {
	for _, t := range c.tables {
		if t.name == name && t.status == wire.AppStatusAvailable {
			return t
		}
	}
	return nil
}

// MoveLeader makes a node the leader of a partition, or leaves no leader if node is -1. As in a
// real cluster, the partition's scan contexts are lost.
func (c *Cluster) MoveLeader(table string, partition, node int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.find(table).partitions[partition]
	p.leader = node
	p.forgetScans()
}

// Leader returns the index of the node that leads a partition, or -1 if there is none.
func (c *Cluster) Leader(table string, partition int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.find(table).partitions[partition].leader
}

// ForgetScans drops all scan contexts of a table, as real nodes do with idle ones.
func (c *Cluster) ForgetScans(table string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.find(table).partitions {
		p.forgetScans()
	}
}

// Scans returns the number of open scan contexts of a table.
func (c *Cluster) Scans(table string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.find(table).partitions {
		n += len(p.scans)
	}
	return n
}

// Split doubles a table's partition count, redistributes its rows and drops its scan contexts.
func (c *Cluster) Split(table string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.find(table)
	old := t.partitions
	for i := range old {
		t.partitions = append(t.partitions, newPartition((i+1)%len(c.nodes)))
	}
	for i, p := range old {
		p.forgetScans()
		for key, r := range p.rows {
			if to := partitionOf(key, len(t.partitions)); to != i {
				p.remove(key)
				t.partitions[to].put(key, r)
			}
		}
	}
}

// Rows returns the number of rows in a table, including expired ones.
func (c *Cluster) Rows(table string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.find(table).partitions {
		n += len(p.rows)
	}
	return n
}
