package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

func TestTop(t *testing.T) {
	f := clitest.NewFake()
	f.TableList[0].Envs["replica.write_throttling"] = "100*reject*0"
	for _, p := range f.PartitionList {
		p.Replicas[0].Addr = f.NodeList[0].Addr
	}
	got := clitest.Run(t, f, "", "top")
	text := strings.Join(strings.Fields(got.Stdout), " ")
	for _, want := range []string{
		"users 300 90 2.00 KiB 1.02ms 1.5", "users 0 1 300", `10.9.9.9 shop\x1b[2J users 300`, `read 270 90% "\x1b[2J`,
		"table users sets replica.write_throttling=100*reject*0", "node 3 (10.0.0.3:34801) is left out: timed out",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, got.Stdout)
		}
	}
	if got.Code != app.ExitUnhealthy || strings.Contains(got.Stdout, "\x1b") {
		t.Errorf("got %+v", got)
	}
	if got := clitest.Run(t, f, "", "top --table usres"); got.Code != app.ExitPrecondition {
		t.Errorf("a mistyped table: %+v", got)
	}
}
