package link

import (
	"context"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// checkOlderRemoval asks the other cluster of a link, which a control plane of release 0.3.0 or earlier does not.
func checkOlderRemoval(ctx context.Context, a *app.App, c app.Cluster, k *admin.Link, override bool) error {
	return linkrole.CheckOlderRemoval(k, override, func() ([]admin.Link, bool) {
		sites, err := askSites(ctx, a, c, []admin.Link{*k}, "")
		if err != nil || len(sites) != 1 {
			return nil, false
		}
		return sites[0].Links, sites[0].Err == nil
	})
}
