package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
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

func TestRecoverWarnsThatAnOlderLeaderSetsNothingAside(t *testing.T) {
	for v, warns := range map[metaapi.ClusterVersion]bool{metaapi.Version3: true, metaapi.Version4: false} {
		f := clitest.NewFake()
		f.OlderLeader, f.RecoveryList = v, []admin.Recovery{{Partition: "2.1", Table: "users", Node: 3, Member: 7}}
		if got := clitest.Run(t, f, "", "unsafe recover --dry-run"); got.Code != app.ExitOK || strings.Contains(got.Stderr, "DELETES") != warns {
			t.Errorf("under a leader of version %d: %+v", v, got)
		}
	}
}

func TestUncomparedReplicasAreGuarded(t *testing.T) {
	for line, want := range map[string]int{
		"node safe-to-stop 3": app.ExitUnhealthy, "node safe-to-stop 2": app.ExitOK,
		"partition discard-aside users --yes --unmerged": app.ExitPrecondition,
	} {
		f := clitest.NewFake()
		f.PartitionList[1].Uncompared = []uint32{3}
		if got := clitest.Run(t, f, "", line); got.Code != want {
			t.Errorf("%s: %+v", line, got)
		}
	}
}
