package link

import (
	"cmp"
	"context"
	"net/http"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
)

// Change feeds share the subcommands of links, and their namespace.

// findLink returns a link or a feed, with a report of each partition.
func findLink(ctx context.Context, c app.Cluster, name string) (admin.Link, error) {
	k, err := c.Link(ctx, name)
	if !notFound(err) {
		return k, err
	}
	f, feedErr := admin.FeedRoute.At(name).Call(ctx, c, nil)
	if notFound(feedErr) {
		return k, err
	}
	return diagnosis.FeedAsLink(f), feedErr
}

func notFound(err error) bool { return admin.Refused(err, http.StatusNotFound) }

// onlyLink returns a link, for the subcommands that do not apply to feeds.
func onlyLink(ctx context.Context, c app.Cluster, name string) (admin.Link, error) {
	k, err := findLink(ctx, c, name)
	if err == nil && k.Feed {
		err = app.Preconditionf("%s is a change feed, and this command needs a link between clusters: see pegasus link status %[1]s", name)
	}
	return k, err
}

// resyncFeed restarts a feed with a snapshot. It asks first if its consumers would miss deletes, or
// could get those of another cluster's rows.
func resyncFeed(ctx context.Context, a *app.App, c app.Cluster, name string, q admin.FeedResync, dryRun, yes bool) error {
	f, err := admin.FeedRoute.At(name).Call(ctx, c, nil)
	if err != nil {
		return err
	}
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	if f.ResyncLoss != "" {
		q.AcceptLoss = f.Out.Generation
	}
	what, ask := "restart feed "+name+" with a snapshot, in a new generation; ", true
	switch earlier := info.ClusterVersion < metaapi.Version3; {
	case earlier && q.SolePublisher:
		return app.Preconditionf("--sole-publisher: %s", admin.SolePublisherNeedsVersion3)
	case earlier: // release 0.2.0 neither tells nor asks
		what += cmp.Or(f.ResyncLoss, admin.ResyncDropsDeletes) + ", so consumers must discard the rows that the snapshot does not repeat"
	case f.ResyncLoss != "":
		what += f.ResyncLoss
	default:
		what, ask = what+"its pending changes are still published", false
	}
	if q.SolePublisher && f.UnnamedGeneration != 0 {
		what, ask = what+"; if another cluster has used its topic, consumers may get DELETES for that cluster's rows", true
	}
	return a.Request(ctx, c, dryRun, what, func(ctx context.Context) error {
		if err := a.Confirm(ctx, yes || !ask, what, name); err != nil {
			return err
		}
		return admin.ResyncFeedRoute.At(name).Do(ctx, c, q)
	})
}

// linksAndFeeds lists the links, and then the feeds.
func linksAndFeeds(ctx context.Context, c app.Cluster) (statusList, error) {
	list, err := c.Links(ctx)
	if err != nil {
		return nil, err
	}
	all := append(statusList{}, list...)
	feeds, err := c.Feeds(ctx)
	for _, f := range feeds {
		all = append(all, diagnosis.FeedAsLink(f))
	}
	return all, err
}
