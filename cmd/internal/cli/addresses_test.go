package cli_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// movingSite is a cluster of one node, with a context of its name.
type movingSite struct {
	t    *testing.T
	cfg  config.Server
	node *inprocess.Node
}

// succeeds repeats a command line until it does, and returns its output.
func succeeds(t *testing.T, format string, args ...any) (said string) {
	t.Helper()
	line := fmt.Sprintf(format, args...)
	testenv.Eventually(t, line, func(context.Context) error {
		got := clitest.Live(t, line)
		if said = got.Stdout + got.Stderr; got.Code != app.ExitOK {
			return fmt.Errorf("status %d: %s", got.Code, said)
		}
		return nil
	})
	return said
}

// pairOfSites pairs east and west, which have the table t.
func pairOfSites(t *testing.T) (east, west *movingSite) {
	testenv.Slow(t)
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", filepath.Join(t.TempDir(), "contexts.yaml"))
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = kafka.Close() })
	start := func(name string, id int) *movingSite {
		cfg := inprocess.Configure(t, name, "127.0.0.1")[0]
		cfg.Cluster.ID = id
		s := &movingSite{t, cfg, inprocess.Start(t, cfg)}
		succeeds(t, "context set %s --meta %s", name, cfg.Listen.Meta)
		succeeds(t, "cluster health --context %s", name)
		return s
	}
	east, west = start("east", 1), start("west", 2)
	succeeds(t, "table create t --partitions 2 --context east")
	succeeds(t, "site pair east west --kafka %s --yes", kafka.Addresses[0])
	return east, west
}

// replace moves the cluster to a new machine, as the runbook does. The old one goes dark once ready holds.
func (s *movingSite) replace(ready func(addr string) bool) {
	t, name, old := s.t, s.cfg.Cluster.Name, s.cfg
	three := inprocess.Configure(t, name, "127.0.0.1", "127.0.0.1", "127.0.0.1") // the third only makes the number odd
	next := three[1]
	next.Cluster.ID, next.Meta.Replicas, next.Meta.Members[0] = old.Cluster.ID, 1, old.Meta.Members[0]
	node := inprocess.Start(t, next)
	succeeds(t, "cluster member add %d --context %s", next.Node.ID, name)
	succeeds(t, "node drain %d --wait --context %s", old.Node.ID, name)
	succeeds(t, "cluster member remove %d --yes --context %s", old.Node.ID, name)
	testenv.Await(t, "the new address to be known", func() bool { return ready(next.Listen.Meta) })
	testenv.Must(t, s.node.Stop())
	tcpproxy.DarkAt(t, old.Listen.Meta)
	succeeds(t, "node remove %d --yes --context %s", old.Node.ID, name)
	next.Meta.Members = next.Meta.Members[1:2]
	s.cfg, s.node = next, node
	s.restart()
}

func (s *movingSite) restart() {
	testenv.Must(s.t, s.node.Stop())
	s.node = inprocess.Start(s.t, s.cfg)
}

// stored returns the addresses that the cluster has of the other one.
func (s *movingSite) stored() []string {
	remotes, err := (&admin.HTTP{Members: []string{s.cfg.Listen.Meta}, Timeout: testenv.Patience}).Remotes(s.t.Context())
	testenv.Must(s.t, err)
	return remotes[0].Meta
}

//suite:norace
func TestAddressesFollowTheMembers(t *testing.T) {
	east, west := pairOfSites(t)
	var log inprocess.Node // only its log is used
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c, err := client.Open(t.Context(), client.Options{Timeout: testenv.Patience, Logger: logger, Sites: []client.Site{
		{Metas: []string{east.cfg.Listen.Meta}}, {Metas: []string{west.cfg.Listen.Meta}},
	}})
	testenv.Must(t, err)
	defer c.Close()

	east.replace(func(addr string) bool {
		return slices.Equal(west.stored(), []string{addr}) && strings.Contains(log.Log(), "addresses=["+addr+"]")
	})
	west.restart()
	if said := succeeds(t, "context ls"); !strings.Contains(said, east.cfg.Listen.Meta) {
		t.Errorf("the context lacks %s:\n%s", east.cfg.Listen.Meta, said)
	}
	succeeds(t, "site status --context west")
	succeeds(t, "link verify t --context west")

	// The data nodes of west must find east for the initial sync of a new table.
	table, err := c.CreateTable(t.Context(), "u", client.TableSpec{Partitions: 2, Replicas: 1})
	testenv.Must(t, err)
	testenv.Must(t, table.Set(t.Context(), []byte("h"), []byte("s"), []byte("v")))
	succeeds(t, "kv get u h s --context west")
	succeeds(t, "site status --context east")

	succeeds(t, "site pair east west --yes")
	if said := succeeds(t, "site pair east west --dry-run"); strings.Contains(said, "meta") {
		t.Errorf("the plan still has addresses:\n%s", said)
	}

	succeeds(t, "site switch --to west --context east")
	if _, err := c.CreateTable(t.Context(), "v", client.TableSpec{Partitions: 2, Replicas: 1}); err != nil {
		t.Fatalf("after a switchover: %v", err)
	}
	if _, err := c.TableInfo(t.Context(), "v"); err != nil {
		t.Errorf("after a switchover: %v", err)
	}
}

func TestSitePairRepairsStaleAddresses(t *testing.T) {
	east, west := pairOfSites(t)
	testenv.Must(t, east.node.Stop())
	west.replace(func(string) bool { return true })
	east.node = inprocess.Start(t, east.cfg)
	succeeds(t, "cluster health --context west --wait 1m")
	testenv.Await(t, "east", func() bool { return clitest.Live(t, "table ls --context east").Code == app.ExitOK })
	if got := clitest.Live(t, "site status --context west"); got.Code == app.ExitOK {
		t.Errorf("east cannot reach west, and the status is:\n%s", got.Stdout)
	}
	succeeds(t, "site pair east west --yes")
	if got := east.stored(); !slices.Equal(got, []string{west.cfg.Listen.Meta}) {
		t.Errorf("east has %v", got)
	}
	succeeds(t, "site status --context east")
}
