package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/security/pki"
	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/server/config"
)

// configure returns the configurations of a cluster with one node on each host.
func configure(t *testing.T, hosts ...string) []config.Server {
	t.Helper()
	free, err := app.FreeAddrs(3 * len(hosts))
	clitest.Succeed(t, err)
	cfgs := make([]config.Server, len(hosts))
	var members []config.Member
	for i, host := range hosts {
		cfg := config.DefaultServer()
		cfg.Cluster.Name, cfg.Node.ID, cfg.Node.DataDir = "east", uint32(i+1), filepath.Join(t.TempDir(), "data")
		cfg.Listen = config.Listen{Meta: on(host, free[3*i]), Data: on(host, free[3*i+1]), Peer: on(host, free[3*i+2])}
		cfg.Meta.Replicas, cfg.Meta.NodeTimeout, cfg.Node.StopTimeout = len(hosts), 2*time.Second, 0
		cfg.Storage.MemoryBytes = 256 << 20
		members = append(members, config.Member{ID: cfg.Node.ID, Client: cfg.Listen.Meta, Peer: cfg.Listen.Peer})
		cfgs[i] = cfg
	}
	for i := range cfgs {
		cfgs[i].Meta.Members = members
	}
	return cfgs
}

// on returns addr with another host.
func on(host, addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(host, port)
}

// certificates returns the tls files of nodes whose certificate has only this name.
func certificates(t *testing.T, name string) config.TLS {
	t.Helper()
	ca, err := pki.NewAuthority("nodes", time.Hour)
	clitest.Succeed(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: "node", Hosts: []string{name}, Server: true, Client: true, Validity: time.Hour})
	clitest.Succeed(t, err)
	return config.TLS{CertFile: file(t, pair.Cert), KeyFile: file(t, pair.Key), CAFile: file(t, ca.PEM().Cert)}
}

func file(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	clitest.Succeed(t, os.WriteFile(path, content, 0o600))
	return path
}

// node is a server that is starting or running.
type node struct {
	stop func() error // returns the error of Open, Run or Close

	mu  sync.Mutex // guards log
	log bytes.Buffer
}

func (n *node) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *node) logged() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

// start returns at once. The node stops with the test at the latest.
func start(t *testing.T, cfg config.Server) *node {
	t.Helper()
	clitest.Succeed(t, cfg.Validate())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	n := &node{stop: sync.OnceValue(func() error { cancel(); return <-done })}
	go func() {
		log := slog.New(slog.NewTextHandler(n, nil))
		srv, err := server.Open(ctx, cfg, log, server.Build{Version: "test"})
		if err == nil {
			err = errors.Join(srv.Run(ctx), srv.Close())
		}
		done <- err
	}()
	t.Cleanup(func() {
		if err := n.stop(); t.Failed() {
			t.Logf("node %d ended with %v:\n%s", cfg.Node.ID, err, n.logged())
		}
	})
	return n
}

func (n *node) awaitLog(t *testing.T, text string) {
	t.Helper()
	clitest.Eventually(t, "log line", func(context.Context) error { return contains(n.logged(), text) })
}

func contains(text, part string) error {
	if !strings.Contains(text, part) {
		return fmt.Errorf("no %q in:\n%s", part, text)
	}
	return nil
}

// pegasus runs the command line, and returns its exit status and all its output.
func pegasus(t *testing.T, args ...string) (int, string) {
	var out bytes.Buffer
	code := cli.New(strings.NewReader(""), &out, &out).Run(t.Context(), args)
	return code, out.String()
}

// operate runs a command against a cluster; it must succeed.
func operate(t *testing.T, cfg config.Server, line string) string {
	t.Helper()
	var metas []string
	for _, m := range cfg.Meta.Members {
		metas = append(metas, m.Client)
	}
	code, out := pegasus(t, append(strings.Fields(line), "--meta", strings.Join(metas, ","), "--timeout", "1m")...)
	if code != app.ExitOK {
		t.Fatalf("%s: exit status %d\n%s", line, code, out)
	}
	return out
}

// call sends one request of the client protocol in plaintext.
func call(ctx context.Context, addr, name string, args, result wire.Message) error {
	c := rpc.NewClient(addr, rpc.ClientOptions{})
	defer c.Close()
	return c.Call(ctx, &wire.Request{Name: name}, args, result)
}

func get(ctx context.Context, addr, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return "", err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, resp.Status, body)
	}
	return string(body), err
}
