package growth

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/harness"
)

// patience bounds every wait for a cluster. It is generous because test machines can be slow.
const patience = 3 * time.Minute

var buildDir string

// binary builds the pegasus command once.
var binary = sync.OnceValues(func() (path string, err error) {
	if buildDir, err = os.MkdirTemp("", "pegasus-growth"); err != nil {
		return "", err
	}
	return harness.Build(context.Background(), buildDir)
})

func TestMain(m *testing.M) {
	code := m.Run()
	if buildDir != "" {
		_ = os.RemoveAll(buildDir)
	}
	os.Exit(code)
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// eventually repeats try until it succeeds, and fails the test after patience.
func eventually(tb testing.TB, what string, try func(ctx context.Context) error) {
	tb.Helper()
	if err := harness.Eventually(tb.Context(), patience, try); err != nil {
		tb.Fatalf("%s: %v", what, err)
	}
}

// cluster is a running cluster, which ends with its test.
type cluster struct {
	*harness.Cluster
	tb     testing.TB
	admin  *admin.HTTP
	client *client.Client
}

// startCluster starts nodes. settings are further top-level sections of their YAML.
func startCluster(tb testing.TB, nodes int, settings string) *cluster {
	tb.Helper()
	path, err := binary()
	must(tb, err)
	c := &cluster{tb: tb, Cluster: &harness.Cluster{Binary: path, Dir: tb.TempDir(), Name: "growth", Settings: settings}}
	tb.Cleanup(func() {
		c.Kill()
		for _, n := range c.Nodes {
			for _, surprise := range n.Surprises() {
				tb.Error(surprise)
			}
			if tb.Failed() {
				tb.Logf("log of node %d:\n%s", n.ID, n.Tail())
			}
		}
	})
	must(tb, c.Launch(nodes))
	c.admin = &admin.HTTP{Members: c.Metas(), Timeout: patience}
	eventually(tb, "open the cluster", func(ctx context.Context) (err error) {
		c.client, err = client.Open(ctx, client.Options{Metas: c.Metas(), Timeout: patience})
		return err
	})
	tb.Cleanup(func() { _ = c.client.Close() })
	for _, n := range c.Nodes {
		eventually(tb, fmt.Sprintf("node %d is ready", n.ID), n.AwaitReady)
	}
	return c
}

// try runs a command line against the cluster, and returns its standard output.
func (c *cluster) try(ctx context.Context, args ...string) (string, error) {
	args = append([]string{"--meta", strings.Join(c.Metas(), ",")}, args...)
	out, err := harness.Output(exec.CommandContext(ctx, c.Binary, args...))
	return string(out), err
}

// pegasus is try for a command that must succeed.
func (c *cluster) pegasus(args ...string) string {
	c.tb.Helper()
	out, err := c.try(c.tb.Context(), args...)
	must(c.tb, err)
	return out
}

// createTable creates a table with envs of the form NAME=VALUE, and opens it once it serves.
func (c *cluster) createTable(name string, partitions int, envs ...string) *client.Table {
	c.tb.Helper()
	args := []string{"table", "create", name, "--if-not-exists", "--partitions", strconv.Itoa(partitions)}
	for _, env := range envs {
		args = append(args, "--env", env)
	}
	var table *client.Table
	eventually(c.tb, "create table "+name, func(ctx context.Context) (err error) {
		if _, err = c.try(ctx, args...); err == nil {
			table, err = c.client.Table(ctx, name)
		}
		return err
	})
	return table
}
