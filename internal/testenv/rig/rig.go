// Package rig runs a cluster of real processes for the length of a test or benchmark.
package rig

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

var buildDir string

// Build builds the pegasus command once, and returns its path. Tests call it, and never TestMain.
var Build = sync.OnceValues(func() (path string, err error) {
	if buildDir, err = os.MkdirTemp("", "pegasus-rig"); err != nil {
		return "", err
	}
	return harness.Build(context.Background(), buildDir)
})

// Main is the TestMain of a package that uses this one. It calls cleanups after the tests.
func Main(m *testing.M, cleanups ...func()) {
	code := m.Run()
	for _, cleanup := range cleanups {
		cleanup()
	}
	if buildDir != "" {
		_ = os.RemoveAll(buildDir)
	}
	os.Exit(code)
}

// Binary is Build for a test.
func Binary(tb testing.TB) string {
	tb.Helper()
	path, err := Build()
	testenv.Must(tb, err)
	return path
}

// Cluster is a cluster that ends with its test.
type Cluster struct {
	*harness.Cluster
	TB testing.TB
	// MayExit lets nodes exit by themselves, which otherwise fails the test.
	MayExit bool
	// Admin and Client are set by Start.
	Admin  *admin.HTTP
	Client *client.Client
}

// New returns a cluster without nodes. The end of the test kills them, and shows their logs if it has failed.
func New(tb testing.TB, name string) *Cluster {
	tb.Helper()
	c := &Cluster{TB: tb, Cluster: &harness.Cluster{Binary: Binary(tb), Dir: tb.TempDir(), Name: name}}
	tb.Cleanup(func() {
		c.Kill()
		for _, n := range c.Nodes {
			if surprises := n.Surprises(); len(surprises) > 0 && !c.MayExit {
				tb.Error(surprises)
			}
			if tb.Failed() {
				tb.Logf("end of the log of node %d of %s:\n%s", n.ID, name, n.Tail())
			}
		}
	})
	return c
}

// Start starts nodes, in a test that is slow. settings are further top-level sections of their YAML.
func Start(tb testing.TB, nodes int, settings string) *Cluster {
	tb.Helper()
	return StartLabelled(tb, make([]string, nodes), settings)
}

// StartLabelled is Start with a node for each label, such as site=paris.
func StartLabelled(tb testing.TB, labels []string, settings string) *Cluster {
	tb.Helper()
	testenv.Slow(tb)
	c := New(tb, "rig")
	c.Settings = settings
	for _, label := range labels {
		n, err := c.Add()
		testenv.Must(tb, err)
		n.Label = label
	}
	testenv.Must(tb, c.Launch(len(labels)))
	c.Admin = &admin.HTTP{Members: c.Metas(), Timeout: testenv.Patience}
	testenv.Eventually(tb, "open the cluster", func(ctx context.Context) (err error) {
		c.Client, err = client.Open(ctx, client.Options{Metas: c.Metas(), Timeout: testenv.Patience})
		return err
	})
	tb.Cleanup(func() { _ = c.Client.Close() })
	for _, n := range c.Nodes {
		testenv.Eventually(tb, fmt.Sprintf("node %d is ready", n.ID), n.AwaitReady)
	}
	return c
}

// Try runs a command line against the cluster, and returns its standard output.
func (c *Cluster) Try(ctx context.Context, args ...string) (string, error) {
	out, err := harness.Output(c.Command(ctx, args...))
	return string(out), err
}

// Pegasus is Try for a command that must succeed.
func (c *Cluster) Pegasus(args ...string) string {
	c.TB.Helper()
	out, err := c.Try(c.TB.Context(), args...)
	testenv.Must(c.TB, err)
	return out
}

// CreateTable creates a table with envs of the form NAME=VALUE, and opens it once it serves.
func (c *Cluster) CreateTable(name string, partitions int, envs ...string) *client.Table {
	c.TB.Helper()
	args := []string{"table", "create", name, "--if-not-exists", "--partitions", strconv.Itoa(partitions)}
	for _, env := range envs {
		args = append(args, "--env", env)
	}
	var table *client.Table
	testenv.Eventually(c.TB, "create table "+name, func(ctx context.Context) (err error) {
		if _, err = c.Try(ctx, args...); err == nil {
			table, err = c.Client.Table(ctx, name)
		}
		return err
	})
	return table
}
