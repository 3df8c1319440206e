// Package inprocess runs nodes in a test's own process. They start within milliseconds, and the race
// detector covers them. To kill or pause a node, use package rig.
package inprocess

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Configure returns the configurations of a new cluster with a node on each host. Every node has
// both roles.
func Configure(t testing.TB, name string, hosts ...string) []config.Server {
	t.Helper()
	cfgs := make([]config.Server, len(hosts))
	members := make([]config.Member, len(hosts))
	for i, host := range hosts {
		free := func() string {
			port, err := testenv.ReservePort()
			testenv.Must(t, err)
			return net.JoinHostPort(host, strconv.Itoa(port))
		}
		cfg := config.DefaultServer()
		cfg.Cluster.Name = name
		cfg.Node.ID = uint32(i + 1)
		cfg.Node.DataDir = filepath.Join(t.TempDir(), "data")
		cfg.Listen = config.Listen{Meta: free(), Data: free(), Peer: free()}
		cfg.Meta.Members, cfg.Meta.Replicas = members, len(hosts)
		members[i], cfgs[i] = config.Member{ID: cfg.Node.ID, Client: cfg.Listen.Meta, Peer: cfg.Listen.Peer}, cfg
	}
	return cfgs
}

// Node is a node that is starting or running.
type Node struct {
	stop    func() error
	stopped bool // by the test, which has its error

	mu  sync.Mutex // guards log
	log bytes.Buffer
}

// Start returns at once. The node stops with the test, which shows its log if it has failed.
func Start(t testing.TB, cfg config.Server) *Node {
	t.Helper()
	testenv.Must(t, cfg.Validate())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	n := &Node{stop: sync.OnceValue(func() error { cancel(); return <-done })}
	go func() {
		srv, err := server.Open(ctx, cfg, slog.New(slog.NewTextHandler(n, nil)), server.Build{Version: "test"})
		if err == nil {
			err = errors.Join(srv.Run(ctx), srv.Close())
		}
		done <- err
	}()
	t.Cleanup(func() {
		if err := n.stop(); err != nil && !n.stopped {
			t.Errorf("node %d of %s ended with %v", cfg.Node.ID, cfg.Cluster.Name, err)
		}
		if t.Failed() {
			t.Logf("log of node %d of %s:\n%s", cfg.Node.ID, cfg.Cluster.Name, n.Log())
		}
	})
	return n
}

// Stop stops the node, and returns the error of its start, run or shutdown.
func (n *Node) Stop() error {
	n.stopped = true
	return n.stop()
}

// Write appends to the node's log.
func (n *Node) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

// Log returns what the node has logged.
func (n *Node) Log() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

// AwaitLog waits until the node has logged text.
func (n *Node) AwaitLog(t testing.TB, text string) {
	t.Helper()
	testenv.Await(t, "a log line with "+text, func() bool { return strings.Contains(n.Log(), text) })
}
