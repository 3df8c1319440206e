package harness

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Cluster lays out nodes and writes their configuration files. Set the fields up to Members, call
// Launch, or Add, Configure and Node.Start, and Kill in the end, also after an error.
type Cluster struct {
	Binary, Dir string
	Name        string
	ID          int // 0 = 1
	// Settings are further top-level sections of YAML, and MetaSettings further lines of section meta.
	Settings     string
	MetaSettings []string
	// Members are the nodes of the control plane.
	Members []*Node

	Nodes []*Node // all that were added
}

// Add gives a new node its addresses and file names.
func (c *Cluster) Add() (*Node, error) {
	id := len(c.Nodes) + 1
	n := &Node{
		ID: id, Binary: c.Binary, DataDir: filepath.Join(c.Dir, fmt.Sprint("data", id)),
		Config: filepath.Join(c.Dir, fmt.Sprintf("node%d.yaml", id)), Log: filepath.Join(c.Dir, fmt.Sprintf("node%d.log", id)),
	}
	c.Nodes = append(c.Nodes, n)
	var errs [3]error
	for i, addr := range []*string{&n.Meta, &n.Data, &n.Peer} {
		*addr, errs[i] = testenv.ReserveAddr()
	}
	return n, errors.Join(errs[:]...)
}

// Configure writes a node's configuration file.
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
	if n.Proxy != "" {
		text += fmt.Sprintf("advertise: {peer: %q}\n", n.Proxy)
	}
	text += "meta:\n"
	for _, line := range c.MetaSettings {
		text += "  " + line + "\n"
	}
	text += "  members:\n"
	for _, m := range c.Members {
		text += fmt.Sprintf("    - {id: %d, client: %q, peer: %q}\n", m.ID, m.Meta, cmp.Or(m.Proxy, m.Peer))
	}
	return os.WriteFile(n.Config, []byte(text), 0o600)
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
	for _, n := range c.Nodes {
		if err := c.Configure(n); err != nil {
			return err
		}
		if err := n.Start(); err != nil {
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

// Kill ends all nodes with SIGKILL. Their files stay.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}
