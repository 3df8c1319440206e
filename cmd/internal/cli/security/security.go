// Package security implements `pegasus security`, for certificates, tokens and grants, and
// `pegasus context`, for the credentials of the command line.
package security

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Command returns `pegasus security`.
func Command(a *app.App) *cobra.Command {
	return app.Group("security", "Set up TLS, and manage certificates, tokens and roles",
		newInitCmd(a), newCertCmd(a), newGrantCmd(a), newRevokeCmd(a), newGrantsCmd(a), newAccessCmd(a), newTokenCmd(a), newWhoAmICmd(a))
}

type whoAmI admin.Caller

func (c whoAmI) Table() render.Table {
	t := grantList(c.Grants).Table()
	t.Empty = "no roles"
	t.Note = fmt.Sprintf("%s, by credential: %s; security.mode is %s", cmp.Or(c.Principal, "anonymous"), c.Via, c.Mode)
	t.Empty += "\n" + t.Note
	if len(t.Rows) == 0 {
		t.Note = ""
	}
	return t
}

func newWhoAmICmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show who the cluster takes you for, and your roles", Args: cobra.NoArgs,
		Example: "  pegasus security whoami --context east",
		RunE: a.Show(func(ctx context.Context, c app.Cluster, _ []string) (render.Tabler, error) {
			caller, err := c.WhoAmI(ctx)
			return whoAmI(caller), err
		}),
	}
}
