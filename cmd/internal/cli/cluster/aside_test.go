package cluster_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/errcode"
)

func TestUnmergedReplicasAreGuarded(t *testing.T) {
	t.Setenv("PEGASUS_NODE_ID", "3")
	t.Setenv("POD_SERVICE", "localhost")
	for _, code := range []errcode.Code{errcode.Salvaged, errcode.Ahead, errcode.Differs} {
		for line, want := range map[string]int{
			"partition discard-aside users --yes":            app.ExitPrecondition,
			"partition discard-aside users --yes --unmerged": app.ExitOK,
			"node safe-to-stop 3":                            app.ExitUnhealthy,
			"node safe-to-stop self --wait 1s":               app.ExitOK, // the pod's hook
		} {
			f := clitest.NewFake()
			f.PartitionList[0].Aside = []admin.SetAside{{Node: 1, Code: errcode.Salvaged}}
			f.PartitionList[1].Aside = []admin.SetAside{{Node: 3, Code: code}}
			text := "replica on node 3"
			if code == errcode.Salvaged {
				want, text = app.ExitOK, ""
			}
			got := clitest.Run(t, f, "", line)
			if got.Code != want || !strings.Contains(got.Stdout+got.Stderr, text) || want != app.ExitOK && len(f.Calls) > 0 {
				t.Errorf("%s, %s: %+v, calls %q", code, line, got, f.Calls)
			}
		}
	}
}
