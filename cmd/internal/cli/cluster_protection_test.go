package cli_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

func TestProtection(t *testing.T) {
	link := &admin.Copy{Kind: admin.CopyLink, Where: "rome", AgeMS: 1200}
	safe := admin.TableProtection{Table: "users", Status: admin.Protected, Survivor: link, Duplicate: link}
	exposed := admin.TableProtection{
		Table: "carts", Status: admin.Unprotected, Problems: []admin.Problem{{What: "no backup", Fix: "take one"}},
	}
	f := clitest.NewFake()
	f.Protections = []admin.Protection{
		{Tables: []admin.TableProtection{exposed}, Folders: []admin.BackupFolder{{State: admin.FolderReading}}},
		{Tables: []admin.TableProtection{safe}},
		{Tables: []admin.TableProtection{exposed, safe}},
	}
	got := clitest.Run(t, f, "", "cluster protection")
	if got.Code != app.ExitOK || !strings.Contains(got.Stdout, "protected  the last 1.2s  1.2s to rome") {
		t.Errorf("after waiting for the folder: %+v", got)
	}
	got = clitest.Run(t, f, "", "cluster protection")
	if got.Code != app.ExitUnhealthy || !strings.Contains(got.Stdout, "everything") ||
		!strings.Contains(got.Stdout, "carts: no backup\n  fix: take one") {
		t.Errorf("with an unprotected table: %+v", got)
	}
}

// noQuorum is a cluster whose control plane has no leader.
type noQuorum struct{ *clitest.Fake }

func (noQuorum) Protection(context.Context) (admin.Protection, error) {
	return admin.Protection{}, admin.ErrNoLeader
}

func TestProtectionWithoutQuorum(t *testing.T) {
	var out strings.Builder
	a := cli.New(strings.NewReader(""), &out, &out)
	a.Connect = func(config.ClientKeys) (app.Cluster, error) { return noQuorum{clitest.NewFake()}, nil }
	code := a.Run(t.Context(), []string{"cluster", "protection"})
	if code == app.ExitOK || !strings.Contains(out.String(), "docs/runbooks/quorum-lost.md") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
