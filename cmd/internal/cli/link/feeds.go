package link

import (
	"context"
	"errors"
	"net/http"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/diagnosis"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Change feeds share the subcommands of links, and their namespace.

// findLink returns a link or a feed, with a report of each partition.
func findLink(ctx context.Context, c app.Cluster, name string) (admin.Link, error) {
	k, err := c.Link(ctx, name)
	if !notFound(err) {
		return k, err
	}
	f, feedErr := c.Feed(ctx, name)
	if notFound(feedErr) {
		return k, err
	}
	return diagnosis.FeedAsLink(f), feedErr
}

func notFound(err error) bool {
	refused, ok := errors.AsType[*admin.RefusedError](err)
	return ok && refused.Status == http.StatusNotFound
}

// onlyLink returns a link, for the subcommands that do not apply to feeds.
func onlyLink(ctx context.Context, c app.Cluster, name string) (admin.Link, error) {
	k, err := findLink(ctx, c, name)
	if err == nil && k.Feed {
		err = app.Preconditionf("%s is a change feed, and this command needs a link between clusters: see pegasus link status %[1]s", name)
	}
	return k, err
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
