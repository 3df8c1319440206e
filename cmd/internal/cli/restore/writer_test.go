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

func TestRestoreWarnsUnlessTheFolderIsThatOfTheWriter(t *testing.T) {
	const wrong, standbys, unsure = "cluster rome may have been the writer", "this cluster was the writer", "only if rome was the writer"
	at := time.Unix(1000, 5e8)
	for name, c := range map[string]struct {
		table       string
		role        admin.TableRole
		moved       int64
		paris, rome string // the warning about each cluster's folder
	}{
		"always the writer":              {"users", admin.TableRole{Role: admin.RoleWriter}, 0, "", standbys},
		"the writer since before":        {"users", admin.TableRole{Role: admin.RoleWriter}, 999, "", standbys},
		"the writer since that second":   {"users", admin.TableRole{Role: admin.RoleWriter}, 1000, wrong, unsure},
		"the writer again after a loss":  {"users", admin.TableRole{Role: admin.RoleWriter}, 2000, wrong, unsure},
		"returned, and not failed back":  {"users", admin.TableRole{Role: admin.RoleAwaitsFailback}, 2000, wrong, unsure},
		"redirecting since before":       {"users", admin.TableRole{Role: admin.RoleRedirecting}, 999, wrong, ""},
		"a standby that was never moved": {"users", admin.TableRole{Role: admin.RoleStandby}, 0, wrong, ""},
		"a standby among three sites":    {"users", admin.TableRole{Role: admin.RoleStandby, PeerThirdSite: true}, 0, wrong, unsure},
		"the standby of another table":   {"orders", admin.TableRole{Role: admin.RoleStandby}, 0, "", ""},
	} {
		link := admin.Link{LinkPart: admin.LinkPart{Table: c.table, Remote: "rome", Inbound: &admin.LinkInbound{}}, TableRole: &c.role}
		if c.moved != 0 {
			link.TurnedAt = time.Unix(c.moved, 0)
		}
		for folder, want := range map[string]string{"paris": c.paris, "": c.paris, "rome": c.rome} {
			for _, spec := range []*restore.Spec{{AtMicros: uint64(at.UnixMicro())}, {Latest: true}} {
				o := &restore.Outline{Source: "users", Cluster: folder, UntilMicros: uint64(at.UnixMicro())}
				warnOfOtherWriter(t.Context(), withLink{link: link}, spec, o)
				if got := strings.Join(o.Warnings, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
					t.Errorf("%s, from the folder of %q: got %q, want %q", name, folder, got, want)
				}
			}
		}
	}
}

func TestRestoreWarningClaimsNothingUnknown(t *testing.T) {
	links := []admin.Link{{
		LinkPart:  admin.LinkPart{Table: "users", Remote: "rome", Inbound: &admin.LinkInbound{}},
		TableRole: &admin.TableRole{Role: admin.RoleStandby}, Created: time.Unix(2000, 0),
	}}
	if got := doubtAboutWriter(links, "users", "rome", time.Unix(1000, 0)); !strings.Contains(got, "only if rome was the writer") {
		t.Errorf("for a time before the link, which has no record of earlier writers: %q", got)
	}
	if got := doubtAboutWriter(links, "users", "", time.Unix(3000, 0)); got == "" || strings.Contains(got, "folder") {
		t.Errorf("for a plan of release 0.4.0, which does not name the folder's cluster: %q", got)
	}
}
