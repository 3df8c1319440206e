package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// metaMembers is the number of nodes that are members of the control plane as well.
const metaMembers = 3

// cluster is a cluster of real processes on loopback addresses.
type cluster struct {
	nodes   []*node
	metas   []string
	network *network // nil: the nodes reach each other directly
	points  []string // names of the fail points of the build
	admin   *admin.HTTP
	stop    func()
}

// clusterOptions say what is started.
type clusterOptions struct {
	dir     string // of data, logs and binary
	nodes   int
	proxied bool // nodes reach each other through a network
	points  bool // a build with fail points
	race    bool // and with the race detector
	seed    uint64
	extra   string // more lines of configuration
	id      int    // of the cluster, 0 = 1
	build   string // a binary that was built with the same points; "" = a new one
}

// startCluster builds the server and starts the nodes. The caller must call cluster.stop.
func startCluster(ctx context.Context, o clusterOptions) (_ *cluster, err error) {
	binary, points := o.build, []string(nil)
	if binary == "" {
		if binary, points, err = buildServer(ctx, o.dir, o.points, o.race); err != nil {
			return nil, err
		}
	}
	c := &cluster{points: points, stop: func() {}}
	if err := c.layOut(o, binary); err != nil {
		return nil, err
	}
	stopNetwork := func() {}
	if o.proxied {
		if c.network, stopNetwork, err = startNetwork(c.nodes, o.seed); err != nil {
			return nil, err
		}
	}
	c.stop = func() {
		for _, n := range c.nodes {
			n.kill()
		}
		stopNetwork()
	}
	for _, n := range c.nodes {
		if err := n.start(); err != nil {
			c.stop()
			return nil, err
		}
	}
	return c, nil
}

// layOut gives the nodes addresses, and writes their configurations.
func (c *cluster) layOut(o clusterOptions, binary string) error {
	const each = 5
	ports, err := freePorts(each * o.nodes)
	if err != nil {
		return err
	}
	var members strings.Builder
	for i := range o.nodes {
		at := ports[each*i:]
		n := &node{id: uint32(i + 1), data: at[0], peer: at[1], binary: binary}
		n.config, n.log = filepath.Join(o.dir, fmt.Sprintf("node%d.yaml", n.id)), filepath.Join(o.dir, fmt.Sprintf("node%d.log", n.id))
		n.store = filepath.Join(o.dir, fmt.Sprintf("data%d", n.id))
		known := n.peer
		if o.proxied {
			n.proxy, known = at[2], at[2]
		}
		if o.points {
			n.points = at[3]
		}
		if i < metaMembers {
			n.meta = at[4]
			c.metas = append(c.metas, n.meta)
			fmt.Fprintf(&members, "    - {id: %d, client: %q, peer: %q}\n", n.id, n.meta, known)
		}
		c.nodes = append(c.nodes, n)
	}
	c.admin = &admin.HTTP{Members: c.metas, Timeout: 5 * time.Second}
	for _, n := range c.nodes {
		if err := os.WriteFile(n.config, []byte(n.configuration(max(o.id, 1), members.String(), o.extra)), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// configuration is the node's file. Logs and memtables are small, so that flushes, truncation and snapshots happen all the time.
func (n *node) configuration(cluster int, members, extra string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "cluster: {name: torture%d, id: %d}\nmeta:\n  repair_delay: 10m\n  members:\n%s", cluster, cluster, members)
	if n.meta != "" {
		fmt.Fprintf(&b, "node: {id: %d, data_dir: %q, roles: [meta, data]}\nlisten: {meta: %q, data: %q, peer: %q}\n", n.id, n.store, n.meta, n.data, n.peer)
	} else {
		fmt.Fprintf(&b, "node: {id: %d, data_dir: %q, roles: [data]}\nlisten: {data: %q, peer: %q}\n", n.id, n.store, n.data, n.peer)
	}
	if n.proxy != "" {
		fmt.Fprintf(&b, "advertise: {peer: %q}\n", n.proxy)
	}
	b.WriteString("log: {slow_request: 0s}\n")
	b.WriteString(extra)
	return b.String()
}

// freePorts finds addresses that nobody listens on, below the ports that the system gives to connections: a node that is down keeps its own.
func freePorts(n int) (addrs []string, err error) {
	for tries := 0; len(addrs) < n; tries++ {
		if tries > 100*n {
			return nil, errors.New("no free ports between 15000 and 32000")
		}
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(15000+rand.IntN(17000)))
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			continue
		}
		defer ln.Close()
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// openTable makes a table, and the client that uses it. It waits until the cluster is there.
func (c *cluster) openTable(ctx context.Context, name string, partitions int) (cl *client.Client, t *client.Table, err error) {
	err = eventually(ctx, time.Minute, func(ctx context.Context) (err error) {
		if cl == nil {
			if cl, err = client.Open(ctx, client.Options{Metas: c.metas}); err != nil {
				cl = nil
				return err
			}
		}
		t, err = cl.CreateTable(ctx, name, client.TableSpec{Partitions: partitions, Replicas: 3, IfNotExists: true})
		return err
	})
	if err != nil && cl != nil {
		err = errors.Join(err, cl.Close())
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open the table: %w", err)
	}
	return cl, t, nil
}

// eventually repeats try until it succeeds or the time is over.
func eventually(ctx context.Context, limit time.Duration, try func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil || retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}

// mend makes the network fair, and has every node run with its own clock and no fail point.
func (c *cluster) mend(ctx context.Context) error {
	if c.network != nil {
		c.network.set(weather{})
	}
	var errs []error
	for _, n := range c.nodes {
		n.resume()
		n.disarm(ctx)
		errs = append(errs, n.start())
	}
	return errors.Join(errs...)
}

// tell asks a node for the answer of a remote command.
func (n *node) tell(ctx context.Context, command string, args ...string) (string, error) {
	conn, err := rpc.Dial(ctx, n.data, rpc.ClientOptions{})
	if err != nil {
		return "", err
	}
	defer conn.Close()
	var answer wire.CommandResponse
	req := &wire.Request{Name: wire.RPCCommand, AppID: -1, PartitionIndex: -1, TimeoutMS: 30000}
	if err := conn.Call(ctx, req, &wire.CommandRequest{Cmd: command, Arguments: args}, &answer); err != nil {
		return "", err
	}
	return answer.Text, nil
}

// replicaState is what replica.digest says of one replica.
type replicaState struct {
	Member  uint64 `json:"member"`
	Applied uint64 `json:"applied"`
	Digest  string `json:"digest"`
	Rows    uint64 `json:"rows"`
	Error   string `json:"error"`
}

// errUneven: replicas of a partition do not stand at the same index yet.
var errUneven = errors.New("replicas stand at different indexes")

// compareReplicas waits until all replicas of each partition stand at the same index, and returns which of them differ there. Nobody may
// write meanwhile. Every partition of the table must have want replicas.
func (c *cluster) compareReplicas(ctx context.Context, table int32, want int) (compared int, problems []string, err error) {
	err = eventually(ctx, time.Minute, func(ctx context.Context) (err error) {
		compared, problems, err = c.compareOnce(ctx, table, want)
		return err
	})
	return compared, problems, err
}

func (c *cluster) compareOnce(ctx context.Context, table int32, want int) (compared int, problems []string, err error) {
	states := map[string][]replicaState{}
	for _, n := range c.nodes {
		text, err := n.tell(ctx, "replica.digest", fmt.Sprint(table))
		if err != nil {
			return 0, nil, fmt.Errorf("ask node %d: %w", n.id, err)
		}
		var here map[string]replicaState
		if err := json.Unmarshal([]byte(text), &here); err != nil {
			return 0, nil, fmt.Errorf("answer of node %d: %w: %s", n.id, err, text)
		}
		for partition, s := range here {
			states[partition] = append(states[partition], s)
		}
	}
	for partition, list := range states {
		for _, s := range list {
			switch first := list[0]; {
			case s.Error != "":
				problems = append(problems, fmt.Sprintf("replica of %s: %s", partition, s.Error))
			case s.Applied != first.Applied || len(list) < want:
				return 0, nil, fmt.Errorf("partition %s: %w: %+v", partition, errUneven, list)
			case s.Digest != first.Digest:
				problems = append(problems, fmt.Sprintf("replicas of %s differ at index %d: %+v", partition, s.Applied, list))
			}
			compared++
		}
	}
	return compared, problems, nil
}

// stopAll ends the nodes as an operator does, and says which had to be killed.
func (c *cluster) stopAll(limit time.Duration) (problems []string) {
	for _, n := range c.nodes {
		select {
		case <-n.end(syscall.SIGTERM):
		case <-time.After(limit):
			problems = append(problems, fmt.Sprintf("node %d did not stop within %s", n.id, limit))
			n.kill()
		}
	}
	return problems
}
