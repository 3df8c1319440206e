package harness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Command returns a pegasus command that addresses the cluster.
func (c *Cluster) Command(ctx context.Context, args ...string) *exec.Cmd {
	target := []string{"--meta", strings.Join(c.Metas(), ",")}
	if c.Context != "" {
		target = []string{"--context", c.Context}
	}
	cmd := exec.CommandContext(ctx, c.Binary, slices.Concat(target, args)...)
	cmd.Env = slices.Concat(os.Environ(), c.CommandEnv)
	return cmd
}

// Run runs a Command that prints JSON. Unless result is nil, Run decodes the output, also that of a failure.
func (c *Cluster) Run(ctx context.Context, result any, args ...string) error {
	out, err := Output(c.Command(ctx, slices.Concat(args, []string{"-o", "json"})...))
	if result != nil && (err == nil || len(out) > 0) {
		return cmp.Or(err, json.Unmarshal(out, result))
	}
	return err
}

// Status is Run for a command that exits with status 10 when it finds something unhealthy.
func (c *Cluster) Status(ctx context.Context, result any, args ...string) error {
	var out json.RawMessage
	err := c.Run(ctx, &out, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != 10) {
		return err
	}
	return json.Unmarshal(out, result)
}

// As returns a view of the cluster whose commands use another context, or none.
func (c *Cluster) As(context string) *Cluster {
	view := *c
	view.Context = context
	return &view
}

// Secure runs pegasus security init for nodes that are not running, into the new directory dir. The nodes may
// use the folder storage. Commands then use a context with the cluster's name and the admin's certificate, so
// CommandEnv must name a contexts file. Another call replaces all credentials.
func (c *Cluster) Secure(ctx context.Context, dir, storage string) error {
	c.SecurityDir, c.Context = dir, ""
	var configs []string
	for _, n := range c.Nodes {
		n.plainConfig = cmp.Or(n.plainConfig, n.Config)
		n.Config, configs = filepath.Join(dir, fmt.Sprint("node", n.ID), "node.yaml"), append(configs, n.plainConfig)
		if err := c.Configure(n); err != nil {
			return err
		}
	}
	if err := c.Run(ctx, nil, "security", "init", dir, "--config", strings.Join(configs, ","), "--storage", storage); err != nil {
		return err
	}
	c.Context = c.Name
	admin := filepath.Join(dir, "admin", "admin")
	return c.SetContext(ctx, c.Name, "--cert", admin+".crt", "--key", admin+".key")
}

// SetContext stores a secured cluster's addresses and CA under a name, with flags that name a credential.
func (c *Cluster) SetContext(ctx context.Context, name string, credential ...string) error {
	return c.As("").Run(ctx, nil, append([]string{"context", "set", name, "--ca", c.CAFile()}, credential...)...)
}

// CAFile has the CA of a secured cluster's nodes.
func (c *Cluster) CAFile() string { return filepath.Join(c.SecurityDir, "admin", "ca.crt") }

// WithTable opens a table of a cluster that is not secured, for one use.
func (c *Cluster) WithTable(ctx context.Context, name string, use func(*client.Table) error) error {
	opened, err := client.Open(ctx, client.Options{Metas: c.Metas(), Timeout: testenv.Patience})
	if err != nil {
		return err
	}
	defer opened.Close()
	t, err := opened.Table(ctx, name)
	if err != nil {
		return err
	}
	return use(t)
}

// Scan is WithTable for visiting every row.
func (c *Cluster) Scan(ctx context.Context, name string, opts client.ScanOptions, visit func(client.Row)) error {
	return c.WithTable(ctx, name, func(t *client.Table) error {
		for row, err := range t.ScanAll(ctx, opts) {
			if err != nil {
				return err
			}
			visit(row)
		}
		return nil
	})
}
