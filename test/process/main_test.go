//suite:norace
package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// proc is a node whose errors fail the test.
type proc struct {
	*harness.Node
	t *testing.T
}

func (p *proc) start() {
	p.t.Helper()
	if err := p.Start(); err != nil {
		p.t.Fatal(err)
	}
}

// TestMain gives the pegasus command a long timeout instead of the user's own configuration.
func TestMain(m *testing.M) {
	home, err := os.MkdirTemp("", "pegasus-test-")
	if config := filepath.Join(home, "pegasus"); err == nil {
		err = errors.Join(os.Setenv("XDG_CONFIG_HOME", home), os.Mkdir(config, 0o755),
			os.WriteFile(filepath.Join(config, "client.yaml"), fmt.Appendf(nil, "client: {timeout: %s}\n", patience), 0o600))
	}
	if err != nil {
		log.Fatal(err)
	}
	rig.Main(m, func() { _ = os.RemoveAll(home) })
}

// The exit codes of docs/reference/cli.md.
const (
	exitOK           = 0
	exitFailed       = 1
	exitPrecondition = 3
	exitUnhealthy    = 10
)

// run runs the command and returns its exit code, or -1 if it has none. The end of ctx interrupts it.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	binary, err := rig.Build()
	if err != nil {
		fmt.Fprintln(stderr, err)
		return -1
	}
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, time.Minute
	if err := cmd.Run(); cmd.ProcessState == nil {
		fmt.Fprintln(stderr, err)
	}
	return cmd.ProcessState.ExitCode()
}

// steadyLeaders has nodes elect another leader after 1.5 s and not after half a second: one that nobody has killed keeps its place on a busy machine, too.
const steadyLeaders = "raft: {election_ticks: 30}"

// patience ends a test that hangs. How fast things are is nothing that is tested here: beside others each step takes its time.
const patience = testenv.Patience

// newCluster returns a cluster without nodes.
func newCluster(t *testing.T, name string, metaSettings ...string) *harness.Cluster {
	c := rig.New(t, name)
	c.Settings, c.MetaSettings, c.MayExit = steadyLeaders, metaSettings, true
	return c.Cluster
}

func addNode(t *testing.T, c *harness.Cluster) *proc {
	t.Helper()
	n, err := c.Add()
	if err != nil {
		t.Fatal(err)
	}
	return &proc{n, t}
}

// launch starts nodes that all have both roles.
func launch(t *testing.T, c *harness.Cluster, size int) (nodes []*proc, metas []string) {
	t.Helper()
	for range size {
		nodes = append(nodes, addNode(t, c))
	}
	if err := c.Launch(size); err != nil {
		t.Fatal(err)
	}
	return nodes, c.Metas()
}

// processes starts a cluster of three nodes.
func processes(t *testing.T) (nodes []*proc, metas []string) {
	t.Helper()
	return launch(t, newCluster(t, "torture", "repair_delay: 10m"), 3)
}

func openTable(t *testing.T, metas []string, name string, partitions int) (*client.Client, *client.Table) {
	t.Helper()
	var c *client.Client
	testenv.Eventually(t, "open the cluster", func(ctx context.Context) (err error) {
		c, err = client.Open(ctx, client.Options{Metas: metas, Timeout: patience})
		return err
	})
	var tbl *client.Table
	testenv.Eventually(t, "create the table", func(ctx context.Context) (err error) {
		tbl, err = c.CreateTable(ctx, name, client.TableSpec{Partitions: partitions, Replicas: 3, IfNotExists: true})
		return err
	})
	return c, tbl
}
