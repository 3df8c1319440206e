package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

func TestBalanceExplainsEachMove(t *testing.T) {
	f := clitest.NewFake()
	got := clitest.Run(t, f, "", "cluster balance --dry-run")
	if !strings.Contains(got.Stdout, "would move  leader of users.3 from node 1 to node 2: node 1 is busy") || len(f.Calls) != 0 {
		t.Errorf("%+v, calls %v", got, f.Calls)
	}
	if got = clitest.Run(t, f, "", "cluster balance"); !strings.Contains(got.Stdout, "started") || len(f.Calls) != 1 {
		t.Errorf("%+v, calls %v", got, f.Calls)
	}
}
