package main

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestThreeSitesLoseNoWrite(t *testing.T) {
	testenv.Slow(t)
	out := t.Output()
	if status := run(t.Context(), []string{"-pegasus", rig.Binary(t), "-sites=3", "-rounds=1", "-untimed"}, out, out); status != 0 {
		t.Fatalf("the drill exits with %d", status)
	}
}

// One site has most of the nodes, so a placement that ignored sites would give it majorities.
func TestThreeSitesLinkSplitAndRestore(t *testing.T) {
	const rows = 100
	ctx, dir := t.Context(), t.TempDir()
	c := rig.StartLabelled(t, []string{"site=paris", "site=rome", "site=oslo", "site=paris", "site=paris"}, "")
	users, written := c.CreateTable("users", 2, "home_sites=rome,oslo"), 0
	write := func() {
		for range rows / 2 {
			written++
			testenv.Must(t, users.Set(ctx, fmt.Append(nil, written), nil, []byte("value")))
		}
	}
	complete := func(table *client.Table) error {
		count, err := table.Count(ctx, client.ScanOptions{})
		if err == nil && count != rows {
			return fmt.Errorf("%s has %d rows, want %d", table.Name(), count, rows)
		}
		return err
	}
	write()

	broker, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	defer broker.Close()
	tokyo, err := harness.OneNode(c.Binary, dir, "tokyo", 2)
	testenv.Must(t, err)
	defer tokyo.Kill()
	testenv.Must(t, tokyo.Start(ctx))
	testenv.Must(t, tokyo.Run(ctx, nil, "table", "create", "users", "--partitions", "2"))
	links, backups := filepath.Join(dir, "links.yaml"), "file://"+t.TempDir()
	testenv.Must(t, linksfile.New(broker.Addresses[0], c.Entry(), tokyo.Entry()).Link(linksfile.Link{Table: "users"}).Write(links))
	c.Pegasus("link", "apply", "--all", "-f", links)
	testenv.Eventually(t, "the initial sync", func(ctx context.Context) error { return tokyo.Run(ctx, nil, "link", "status") })

	c.Pegasus("table", "split", "users", "--partitions", "4", "--wait")
	write()
	testenv.Eventually(t, "the rows reach tokyo", func(ctx context.Context) error { return tokyo.WithTable(ctx, "users", complete) })
	c.Pegasus("backup", "create", "--tables", "users", "--to", backups, "--wait")
	c.Pegasus("restore", "start", "--table", "restored", "--source", "users", "--from", backups, "--wait")

	for _, name := range []string{"users", "restored"} {
		table, err := c.Client.Table(ctx, name)
		testenv.Must(t, err)
		testenv.Must(t, complete(table))
		partitions, err := c.Admin.Partitions(ctx, name)
		if err != nil || len(partitions) != 4 {
			t.Fatalf("%s has %d partitions: %v", name, len(partitions), err)
		}
		for _, p := range partitions {
			voters, bySite := 0, map[string]int{}
			for _, r := range p.Replicas {
				if r.Role != "learner" {
					voters++
					bySite[c.Nodes[r.Node-1].Label]++
				}
			}
			for label, count := range bySite {
				if 2*count > voters {
					t.Errorf("%s has a majority of partition %d of %s: %+v", label, p.Index, name, p.Replicas)
				}
			}
		}
	}
	c.Pegasus("cluster", "health", "--wait", "2m")
}
