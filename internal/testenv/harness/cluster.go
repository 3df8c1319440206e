package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// Cluster lays out nodes and writes their configuration files. Set the fields up to CommandEnv, call
// Launch, or Add and Start, and Kill in the end, also after an error.
type Cluster struct {
	Binary, Dir string
	Name        string
	ID          int // 0 = 1
	// Settings are further top-level sections of YAML, and MetaSettings further lines of section meta.
	Settings     string
	MetaSettings []string
	// Members are the nodes of the control plane.
	Members []*Node
	// LinkKeys are further keys of its entry in a links file.
	LinkKeys string

	// Context is that of its commands, which otherwise give --meta. CommandEnv has further variables for them.
	Context    string
	CommandEnv []string

	Nodes       []*Node // all that were added
	SecurityDir string  // what pegasus security init has written, after Secure
}

// OneNode lays out a cluster of one node with one replica per partition, and otherwise default settings.
// The node's files begin with dir/name. OneNode starts nothing.
func OneNode(binary, dir, name string, id int) (*Cluster, error) {
	c := &Cluster{Binary: binary, Dir: dir, Name: name, ID: id, MetaSettings: []string{"replicas: 1"}}
	n, err := c.Add()
	n.DataDir = filepath.Join(dir, name)
	n.Config = n.DataDir + ".node.yaml"
	n.Log = n.DataDir + ".log"
	c.Members = c.Nodes
	return c, err
}

// Add adds a node with free addresses.
func (c *Cluster) Add() (*Node, error) {
	var addrs [3]string
	var errs [3]error
	for i := range addrs {
		addrs[i], errs[i] = testenv.ReserveAddr()
	}
	return c.AddAt(addrs[0], addrs[1], addrs[2]), errors.Join(errs[:]...)
}

// AddAt adds a node with these addresses, and gives it its file names.
func (c *Cluster) AddAt(meta, data, peer string) *Node {
	id := len(c.Nodes) + 1
	n := &Node{
		ID: id, Meta: meta, Data: data, Peer: peer, Binary: c.Binary, DataDir: filepath.Join(c.Dir, fmt.Sprint("data", id)),
		Config: filepath.Join(c.Dir, fmt.Sprintf("node%d.yaml", id)), Log: filepath.Join(c.Dir, fmt.Sprintf("node%d.log", id)),
	}
	c.Nodes = append(c.Nodes, n)
	return n
}

// Configure writes a node's configuration file. For a secured node that is the input of Secure.
func (c *Cluster) Configure(n *Node) error {
	roles := "data"
	if n.MetaOnly {
		roles = "meta"
	} else if slices.Contains(c.Members, n) {
		roles = "meta, data"
	}
	text := fmt.Sprintf("cluster: {name: %s, id: %d}\n", c.Name, cmp.Or(c.ID, 1))
	text += fmt.Sprintf("node: {id: %d, data_dir: %q, roles: [%s], labels: [%s]}\n", n.ID, n.DataDir, roles, n.Label)
	text += fmt.Sprintf("listen: {meta: %q, data: %q, peer: %q}\n%s\n", n.Meta, n.Data, n.Peer, c.Settings)
	if n.Proxy != "" || n.DataProxy != "" {
		text += fmt.Sprintf("advertise: {peer: %q, data: %q}\n", cmp.Or(n.Proxy, n.Peer), cmp.Or(n.DataProxy, n.Data))
	}
	text += "meta:\n"
	for _, line := range c.MetaSettings {
		text += "  " + line + "\n"
	}
	text += "  members:\n"
	for _, m := range c.Members {
		text += fmt.Sprintf("    - {id: %d, client: %q, peer: %q}\n", m.ID, m.Meta, cmp.Or(m.Proxy, m.Peer))
	}
	return os.WriteFile(cmp.Or(n.plainConfig, n.Config), []byte(text), 0o600)
}

// Launch adds nodes until there are size of them, makes the first three or fewer the control plane,
// and starts them all.
func (c *Cluster) Launch(size int) error {
	for len(c.Nodes) < size {
		if _, err := c.Add(); err != nil {
			return err
		}
	}
	c.Members = c.Nodes[:min(size, 3)]
	return c.startNodes()
}

// Start starts all nodes with further flags, and waits until they are ready.
func (c *Cluster) Start(ctx context.Context, flags ...string) error {
	err := c.startNodes(flags...)
	for i := 0; err == nil && i < len(c.Nodes); i++ {
		err = c.Nodes[i].AwaitReady(ctx)
	}
	return err
}

func (c *Cluster) startNodes(flags ...string) error {
	for _, n := range c.Nodes {
		if err := c.Configure(n); err != nil {
			return err
		}
		if err := n.Start(flags...); err != nil {
			return err
		}
	}
	return nil
}

// Metas returns the addresses of the control plane.
func (c *Cluster) Metas() (addrs []string) {
	for _, m := range c.Members {
		addrs = append(addrs, m.Meta)
	}
	return addrs
}

// Entry returns the cluster's entry in a links file.
func (c *Cluster) Entry() linksfile.Cluster {
	return linksfile.Cluster{Name: c.Name, ID: cmp.Or(c.ID, 1), Metas: c.Metas(), Keys: c.LinkKeys}
}

// BothWays returns a links file that duplicates a table in both directions.
func BothWays(table, broker string, from, to *Cluster) *linksfile.File {
	return linksfile.New(broker, from.Entry(), to.Entry()).Link(linksfile.Link{Table: table, Direction: "both"})
}

// Kill ends all nodes with SIGKILL. Their files stay.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}
