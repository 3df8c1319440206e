package clitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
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
		got := run(t.Context(), "", fmt.Sprintf("--meta %s --timeout %s %s", meta, testenv.Patience, line), func(*app.App) {})
		said := got.Stdout + got.Stderr
		if got.Code != code || !strings.Contains(said, want) {
			t.Fatalf("%s: code %d, want %d with %q\n%s", line, got.Code, code, want, said)
		}
		return said
	}
	pegasus("cluster health --wait 2m", app.ExitOK, "")
	return pegasus, &admin.HTTP{Members: []string{meta}, Timeout: testenv.Patience}
}
