package clitest

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/server/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// OnANode starts a cluster of one node. pegasus carries out a line there, which has to end with code and say want, and returns all that it has said.
func OnANode(t *testing.T) (pegasus func(line string, code int, want string) string, look *admin.HTTP) {
	return On(t, OneNode(t).Listen.Meta)
}

// OneNode runs a cluster of a single node in this process until the test ends.
func OneNode(t *testing.T) config.Server {
	t.Helper()
	cfg := inprocess.Configure(t, "single", "127.0.0.1")[0]
	cfg.Node.Labels = []string{"rack=r1"}
	inprocess.Start(t, cfg)
	return cfg
}

// On is OnANode for the node at an address.
func On(t *testing.T, meta string) (pegasus func(line string, code int, want string) string, look *admin.HTTP) {
	pegasus = func(line string, code int, want string) string {
		t.Helper()
		args := []string{"--meta", meta, "--timeout", testenv.Patience.String()}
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
	return pegasus, &admin.HTTP{Members: []string{meta}, Timeout: testenv.Patience}
}
