package restore

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

type withLink struct {
	app.Cluster
	link admin.Link
}

func (c withLink) Links(context.Context) ([]admin.Link, error) { return []admin.Link{c.link}, nil }

func TestRestoreWarnsIfAnotherClusterMayHaveBeenTheWriter(t *testing.T) {
	at := time.Unix(1000, 5e8)
	for name, c := range map[string]struct {
		table string
		role  admin.SiteRole
		moved time.Time
		warns bool
	}{
		"always the writer":              {"users", admin.RoleWriter, time.Time{}, false},
		"the writer since before":        {"users", admin.RoleWriter, time.Unix(999, 0), false},
		"the writer since that second":   {"users", admin.RoleWriter, time.Unix(1000, 0), true},
		"the writer again after a loss":  {"users", admin.RoleWriter, time.Unix(2000, 0), true},
		"returned, and not failed back":  {"users", admin.RoleAwaitsFailback, time.Unix(2000, 0), true},
		"a standby that was never moved": {"users", admin.RoleStandby, time.Time{}, true},
		"the standby of another table":   {"orders", admin.RoleStandby, time.Time{}, false},
	} {
		link := admin.Link{
			LinkPart: admin.LinkPart{Table: c.table, Remote: "rome", Inbound: &admin.LinkInbound{}},
			TurnedAt: c.moved, TableRole: &admin.TableRole{Role: c.role},
		}
		o := &restore.Outline{Source: "users"}
		warnOfOtherWriter(t.Context(), withLink{link: link}, &restore.Spec{AtMicros: uint64(at.UnixMicro())}, o)
		if got := strings.Join(o.Warnings, "\n"); strings.Contains(got, "cluster rome may have been the writer") != c.warns {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
