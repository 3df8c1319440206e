//suite:norace
package security

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

// cluster is set up by pegasus security init, as an operator would.
type cluster struct {
	*harness.Cluster
	t *testing.T
}

// layOut writes the plain configuration of a cluster, and starts nothing.
func layOut(t *testing.T, name string, nodes int, settings string) *cluster {
	testenv.Slow(t)
	c := &cluster{t: t, Cluster: rig.New(t, name).Cluster}
	c.Settings, c.MetaSettings = settings, []string{fmt.Sprint("replicas: ", nodes)}
	for range nodes {
		_, err := c.Add()
		testenv.Must(t, err)
	}
	c.Members = c.Nodes
	for _, n := range c.Nodes {
		testenv.Must(t, c.Configure(n))
	}
	return c
}

// initialize runs pegasus security init, and points the nodes at what it wrote.
func (c *cluster) initialize(flags string) {
	var files []string
	for _, n := range c.Nodes {
		files = append(files, n.Config)
		n.Config = c.path(fmt.Sprintf("secure/node%d/node.yaml", n.ID))
	}
	c.as("", "security init secure --config "+strings.Join(files, ",")+" "+flags)
	c.as("", "context set admin --ca secure/admin/ca.crt --cert secure/admin/admin.crt --key secure/admin/admin.key")
}

func (c *cluster) start() {
	for _, n := range c.Nodes {
		testenv.Must(c.t, n.Start())
	}
	for _, n := range c.Nodes {
		testenv.Must(c.t, n.AwaitReady(c.t.Context()))
	}
}

func startSecured(t *testing.T, name string, nodes int, storage string) *cluster {
	c := layOut(t, name, nodes, "")
	c.initialize("--storage file://" + storage)
	c.start()
	c.admin("cluster health --wait 2m")
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.Dir, name) }

// try runs a command in a context, or without credentials for "".
func (c *cluster) try(who, line string) (string, error) {
	args := append(strings.Fields(line), "--timeout", "2m")
	if !slices.Contains(args, "--meta") {
		args = append(args, "--meta", strings.Join(c.Metas(), ","))
	}
	contexts := c.path("contexts.yaml")
	if who != "" {
		args = append(args, "--context", who)
	} else if args[0] != "context" {
		contexts = c.path("no-contexts.yaml")
	}
	cmd := exec.CommandContext(c.t.Context(), c.Binary, args...)
	cmd.Dir, cmd.Env = c.Dir, []string{"PEGASUS_CLIENT_CONTEXTS_FILE=" + contexts}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c *cluster) as(who, line string) string {
	c.t.Helper()
	out, err := c.try(who, line)
	if err != nil {
		c.t.Fatalf("as %q: %s: %v\n%s", who, line, err, out)
	}
	return out
}

func (c *cluster) admin(line string) string { c.t.Helper(); return c.as("admin", line) }

// refused runs a command that must exit with 3 and say why.
func (c *cluster) refused(who, line, reason string) {
	c.t.Helper()
	out, err := c.try(who, line)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || !strings.Contains(out, reason) {
		c.t.Errorf("as %q: %s: %v, want status 3 and %q:\n%s", who, line, err, reason, out)
	}
}

// user gives a principal a token, a context and grants.
func (c *cluster) user(name string, grants ...string) rpc.Credentials {
	for _, flags := range grants {
		c.admin("security grant " + name + " " + flags)
	}
	c.admin(fmt.Sprintf("security token create %s %[1]s.token", name))
	c.as("", fmt.Sprintf("context set %s --ca secure/admin/ca.crt --token-file %[1]s.token", name))
	return rpc.Credentials{TLS: c.anonymous().TLS, Token: client.TokenFile(c.path(name + ".token"))}
}

func (c *cluster) anonymous() rpc.Credentials {
	return rpc.Credentials{TLS: client.TLSFiles(c.path("secure/admin/ca.crt"), "", "")}
}

// certified presents the certificate of base.crt and base.key.
func (c *cluster) certified(base string) rpc.Credentials {
	return rpc.Credentials{TLS: client.TLSFiles(c.path("secure/admin/ca.crt"), c.path(base+".crt"), c.path(base+".key"))}
}

func (c *cluster) open(who rpc.Credentials, table string) (*client.Table, error) {
	sdk, err := client.Open(c.t.Context(), client.Options{Metas: c.Metas(), TLS: who.TLS, Token: who.Token, Timeout: testenv.Patience})
	if err != nil {
		return nil, err
	}
	c.t.Cleanup(func() { _ = sdk.Close() })
	return sdk.Table(c.t.Context(), table)
}

func (c *cluster) table(who rpc.Credentials, name string) *client.Table {
	c.t.Helper()
	table, err := c.open(who, name)
	testenv.Must(c.t, err)
	return table
}

// request sends "METHOD PATH" to an address, with header lines such as "Origin: null".
func (c *cluster) request(who rpc.Credentials, addr, request, body string, headers ...string) (int, string) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+addr+path, strings.NewReader(body))
	testenv.Must(c.t, err)
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	answer, err := admin.ClientFor(who).Do(r)
	testenv.Must(c.t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	testenv.Must(c.t, err)
	return answer.StatusCode, string(text)
}

// reconfigure edits every node's file and waits until all have reloaded it.
func (c *cluster) reconfigure(oldAndNew ...string) {
	c.t.Helper()
	for _, n := range c.Nodes {
		text := read(c.t, n.Config)
		edited := strings.NewReplacer(oldAndNew...).Replace(text)
		if edited == text {
			c.t.Fatalf("%q changes nothing in:\n%s", oldAndNew, text)
		}
		testenv.Must(c.t, os.WriteFile(n.Config, []byte(edited), 0o600))
		reloads := func() int { return strings.Count(read(c.t, n.Log), "configuration reloaded") }
		before := reloads()
		n.Signal(syscall.SIGHUP)
		testenv.Eventually(c.t, "reload", func(context.Context) error {
			if reloads() == before {
				return fmt.Errorf("not yet:\n%s", n.Tail())
			}
			return nil
		})
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	data, err := os.ReadFile(file)
	if !errors.Is(err, os.ErrNotExist) {
		testenv.Must(t, err)
	}
	return string(data)
}

// audited returns the lines of all nodes whose fields contain the wanted texts.
func (c *cluster) audited(want map[string]string) (found []map[string]any) {
	for _, n := range c.Nodes {
	lines:
		for text := range strings.Lines(read(c.t, filepath.Join(n.DataDir, "audit.jsonl"))) {
			var line map[string]any
			if !strings.HasSuffix(text, "\n") { // it is being written
				continue
			}
			testenv.Must(c.t, json.Unmarshal([]byte(text), &line))
			for field, part := range want {
				if !strings.Contains(fmt.Sprint(line[field]), part) {
					continue lines
				}
			}
			found = append(found, line)
		}
	}
	return found
}

func (c *cluster) awaitAudit(want map[string]string) {
	c.t.Helper()
	want["from"] = cmp.Or(want["from"], "127.0.0.1:")
	testenv.Eventually(c.t, "the audit log", func(context.Context) error {
		if len(c.audited(want)) == 0 {
			return fmt.Errorf("no line has %v", want)
		}
		return nil
	})
}
