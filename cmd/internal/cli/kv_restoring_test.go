package cli_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

type leaderless struct{ *clitest.Fake }

func (leaderless) Open(_ context.Context, table string) (*client.Table, error) {
	return nil, &client.Error{Table: table, Code: client.CodeNoLeader, Outcome: client.ErrUnavailable}
}

func TestATableThatIsBeingRestoredNamesItsJob(t *testing.T) {
	for _, c := range []struct {
		line, status, kind, phase string
		named                     bool
	}{
		{"kv count users", "creating", "restore", "running", true},
		{"kv count users", "creating", "import", "running", true},
		{"cluster health", "creating", "restore", "running", true},
		{"kv count other", "creating", "restore", "running", false},
		{"kv count users", "available", "restore", "running", false},
		{"kv count users", "creating", "restore", "failed", false},
	} {
		f := clitest.NewFake()
		f.TableList[0].Status = c.status
		f.JobList = []admin.Job{{ID: "j7", Kind: c.kind, Phase: c.phase, Spec: []byte(`{"table":"users"}`)}}
		var out strings.Builder
		a := cli.New(strings.NewReader(""), &out, &out)
		a.Connect = func(config.ClientKeys) (app.Cluster, error) { return leaderless{f}, nil }
		want := app.ExitFailed
		if c.line == "cluster health" {
			want = app.ExitOK
		}
		if code := a.Run(t.Context(), strings.Fields(c.line)); code != want || strings.Contains(out.String(), "pegasus job watch j7") != c.named {
			t.Errorf("%+v: status %d: %s", c, code, &out)
		}
	}
}
