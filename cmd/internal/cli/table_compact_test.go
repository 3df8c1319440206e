package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestCompactRefusesUpFront(t *testing.T) {
	for want, prepare := range map[string]func(*clitest.Fake){
		"job first is already compacting": func(f *clitest.Fake) {
			f.JobList = []admin.Job{{ID: "first", Kind: admin.CompactKind, Phase: "running", Spec: []byte(`{"table":"users"}`)}}
		},
		"is read-only": func(f *clitest.Fake) {
			f.TableList[0].ReadOnly = "a standby"
			f.LinkList = []admin.Link{{LinkPart: admin.LinkPart{Table: "users", Inbound: &admin.LinkInbound{}}}}
		},
	} {
		f := clitest.NewFake()
		f.TableList[0].Envs = map[string]string{"default_ttl": "60"}
		prepare(f)
		got := clitest.Run(t, f, "", "table compact users --apply-default-ttl --yes")
		if got.Code != app.ExitPrecondition || !strings.Contains(got.Stderr, want) {
			t.Errorf("want %q: %+v", want, got)
		}
	}
}
