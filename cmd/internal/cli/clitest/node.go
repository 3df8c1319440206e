package clitest

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/server/config"
)

// OnANode starts a cluster of one node. pegasus carries out a line there, which has to end with code and say want, and returns all that it has said.
func OnANode(t *testing.T) (pegasus func(line string, code int, want string) string, look *admin.HTTP) {
	return On(t, OneNode(t).Listen.Meta)
}

// On is OnANode for the node at an address.
func On(t *testing.T, meta string) (pegasus func(line string, code int, want string) string, look *admin.HTTP) {
	pegasus = func(line string, code int, want string) string {
		t.Helper()
		args := []string{"--meta", meta, "--timeout", Patience.String()}
		for arg := range strings.FieldsSeq(line) {
			args = append(args, strings.ReplaceAll(arg, "␣", " "))
		}
		var stdout, stderr bytes.Buffer
		got := cli.New(strings.NewReader(""), &stdout, &stderr).Run(t.Context(), args)
		said := stdout.String() + stderr.String()
		if got != code || !strings.Contains(said, want) {
			t.Fatalf("%s: code %d, want %d with %q\n%s", line, got, code, want, said)
		}
		return said
	}
	pegasus("cluster health --wait 2m", app.ExitOK, "")
	return pegasus, &admin.HTTP{Members: []string{meta}, Timeout: Patience}
}

// OneNode runs a cluster of a single node in this process until the test ends.
func OneNode(t *testing.T) config.Server {
	t.Helper()
	cfg := NodeConfig(t)
	RunNode(t, cfg)
	return cfg
}

// NodeConfig configures a cluster of a single node.
func NodeConfig(t *testing.T) config.Server {
	t.Helper()
	addrs, err := app.FreeAddrs(3)
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.DefaultServer()
	cfg.Cluster.Name, cfg.Node.ID, cfg.Node.DataDir = "single", 1, filepath.Join(t.TempDir(), "data")
	cfg.Node.Labels = []string{"rack=r1"}
	cfg.Listen = config.Listen{Meta: addrs[0], Data: addrs[1], Peer: addrs[2]}
	cfg.Meta.Members, cfg.Meta.Replicas = []config.Member{{ID: 1, Client: addrs[0], Peer: addrs[2]}}, 1
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// RunNode runs a node in this process, until stop is called or the test ends.
func RunNode(t *testing.T, cfg config.Server) (stop func()) {
	t.Helper()
	node, err := server.Open(context.Background(), cfg, slog.New(slog.DiscardHandler), server.Build{Version: "test"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("node ended with %v", err)
		}
		if err := node.Close(); err != nil {
			t.Errorf("close node: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// Patience bounds every wait for a real node. It is generous because test machines can be slow.
const Patience = 3 * time.Minute

// Eventually retries try until it succeeds, and fails the test after Patience.
func Eventually(t *testing.T, what string, try func(ctx context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s: %v", what, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Succeed fails the test if err is not nil.
func Succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
