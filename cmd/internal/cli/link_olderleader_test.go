package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestOlderLeaders(t *testing.T) {
	for _, test := range []struct {
		line, text string
		since      metaapi.ClusterVersion
	}{
		{"link seed l", "rows are saved", metaapi.Version2},
		{"link failover l --yes --force --risk-two-writers", "risk_two_writers", metaapi.Version4},
	} {
		for _, v := range []metaapi.ClusterVersion{test.since - 1, test.since} {
			f := clitest.NewFake()
			f.OlderLeader, f.LinkList = v, []admin.Link{{LinkPart: admin.LinkPart{Name: "l", Table: "users"}}}
			f.JobList = []admin.Job{{ID: "failover-1", Phase: "done"}}
			got := clitest.Run(t, f, "", test.line)
			if len(f.Calls) != 1 || strings.Contains(fmt.Sprint(got, f.Calls), test.text) != (v == test.since) {
				t.Errorf("%s under a leader of version %d: %+v, calls %q", test.line, v, got, f.Calls)
			}
		}
	}
}
