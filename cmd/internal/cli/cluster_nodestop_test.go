package cli_test

import (
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

func TestSafeToStopSelf(t *testing.T) {
	pegasus, _ := clitest.OnANode(t)
	pegasus("node safe-to-stop self", app.ExitUsage, "needs the variable PEGASUS_NODE_ID")
	t.Setenv("PEGASUS_NODE_ID", "1")
	pegasus("node safe-to-stop self", app.ExitUnhealthy, "would keep 0 of 1 voters")
	t.Setenv("PEGASUS_NODE_ID", "7")
	pegasus("node safe-to-stop self", app.ExitPrecondition, "there is no node 7")
	pegasus("node safe-to-stop 7 --for-good", app.ExitPrecondition, "there is no node 7")
	pegasus("node safe-to-stop 7 --for-good --ignore-missing", app.ExitOK, "safe to stop")
	pegasus("node safe-to-stop 1 7 --for-good --ignore-missing", app.ExitUnhealthy, "pegasus node drain 1")
}
