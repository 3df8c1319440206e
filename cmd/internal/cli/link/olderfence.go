package link

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// unfencedThere reports whether the other cluster of a link answers, and holds no token of it under a strict fence.
// Only a cluster of release 0.3.0 or earlier needs the command line to ask.
func unfencedThere(ctx context.Context, a *app.App, c app.Cluster, k *admin.Link) bool {
	sites, err := askSites(ctx, a, c, []admin.Link{*k}, "")
	return err == nil && len(sites) == 1 && sites[0].Err == nil && !slices.ContainsFunc(sites[0].Links, func(far admin.Link) bool {
		return far.Name == k.Name && far.RoleMS > 0 && far.Holds()
	})
}
