package scenarios

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// configure returns the configurations of a cluster with one node on each host.
func configure(t *testing.T, hosts ...string) []config.Server {
	t.Helper()
	cfgs := inprocess.Configure(t, "east", hosts...)
	for i := range cfgs {
		cfgs[i].Meta.NodeTimeout, cfgs[i].Node.StopTimeout, cfgs[i].Storage.MemoryBytes = 2*time.Second, 0, 256<<20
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
	testenv.Must(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: "node", Hosts: []string{name}, Server: true, Client: true, Validity: time.Hour})
	testenv.Must(t, err)
	return config.TLS{CertFile: file(t, pair.Cert), KeyFile: file(t, pair.Key), CAFile: file(t, ca.PEM().Cert)}
}

func file(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	testenv.Must(t, os.WriteFile(path, content, 0o600))
	return path
}

func contains(text, part string) error {
	if !strings.Contains(text, part) {
		return fmt.Errorf("no %q in:\n%s", part, text)
	}
	return nil
}

// pegasus runs the command line, and returns its exit status and all its output.
func pegasus(t testing.TB, args ...string) (int, string) {
	var out bytes.Buffer
	code := cli.New(strings.NewReader(""), &out, &out).Run(t.Context(), args)
	return code, out.String()
}

// operate runs a command against a cluster; it must succeed.
func operate(t testing.TB, cfg config.Server, line string) string {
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
