package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestHotspots(t *testing.T) {
	f := clitest.NewFake()
	lead := func(index, node int) {
		f.PartitionList[index].Replicas = []admin.Replica{{Node: uint32(node), Role: "leader", Addr: f.NodeList[node-1].Addr}}
	}
	for i := range f.PartitionList {
		lead(i, 1)
	}
	got := clitest.Run(t, f, "", "table hotspots users")
	want := []string{
		"PARTITION NODE READS/S WRITES/S BYTES/S SHARE HASH KEY",
		"0 1 300 90 0 B 3.9x mean (all)",
		"3 1 10 0 0 B 0.1x mean (all)",
		`0 - 270 - - 90% "\x1b[2J\xff\u202e"`,
		`0 - - 45 - 50% "long"... (300 bytes)`,
	}
	if got.Code != app.ExitOK || strings.Join(strings.Fields(got.Stdout), " ") != strings.Join(want, " ") {
		t.Errorf("%+v", got)
	}
	lead(1, 3)
	got = clitest.Run(t, f, "", "table hotspots users --top 1")
	if got.Code != app.ExitUnhealthy || strings.Count(got.Stdout, "\n") != 3 || !strings.Contains(got.Stderr, "node 3") {
		t.Errorf("with a silent node: %+v", got)
	}
	if got = clitest.Run(t, f, "", "table hotspots users --top 0"); got.Code != app.ExitUsage {
		t.Errorf("%+v", got)
	}
}
