package link

import (
	"context"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// This file collects what package linkverdict judges.

// ownSite reads the links and feeds of a cluster. shown has all of them, or the one with a name, which
// then has a report of each partition.
func ownSite(ctx context.Context, c app.Cluster, name string) (_ *linkverdict.Site, shown statusList, _ error) {
	info, err := c.Info(ctx)
	if err != nil {
		return nil, nil, err
	}
	here := &linkverdict.Site{Name: info.Name, ID: info.ID}
	if name == "" {
		here.Links, err = linksAndFeeds(ctx, c)
		return here, here.Links, err
	}
	all, err := c.Links(ctx) // a link peer may not list the feeds
	if err != nil {
		return nil, nil, err
	}
	k, err := findLink(ctx, c, name)
	here.Links = append(slices.DeleteFunc(all, func(o admin.Link) bool { return o.Name == name }), k)
	return here, statusList{k}, err
}

// judgeLink returns the directions of the link with a name, or of all for "". The other links are
// judged too, because some findings compare them.
func judgeLink(here *linkverdict.Site, others []*linkverdict.Site, name string) []*linkverdict.Direction {
	return slices.DeleteFunc(linkverdict.Judge(here, others, nil), func(d *linkverdict.Direction) bool { return name != "" && d.Near.Name != name })
}

// sharingTables returns those of all links whose table has one of some links.
func sharingTables(all, some []admin.Link) []admin.Link {
	tables := map[string]bool{}
	for _, k := range some {
		tables[k.Table] = !k.Feed
	}
	return slices.DeleteFunc(slices.Clone(all), func(k admin.Link) bool { return !tables[k.Table] })
}

// askSites asks the remote clusters of some links for all of theirs, and for the partitions' reports
// of the link detailed.
func askSites(ctx context.Context, a *app.App, c app.Cluster, links []admin.Link, detailed string) (sites []*linkverdict.Site, _ error) {
	remotes, err := c.Remotes(ctx)
	var asking sync.WaitGroup
	for _, r := range remotes {
		if !slices.ContainsFunc(links, func(k admin.Link) bool { return k.Remote == r.Name }) {
			continue
		}
		s := &linkverdict.Site{Name: r.Name, ID: r.ID, Flag: linkverdict.MetaFlag(r.Meta)}
		sites = append(sites, s)
		asking.Go(func() {
			s.Err = a.AtRemote(ctx, r, 2*peerTimeout, func(ctx context.Context, far app.Cluster) (err error) {
				s.Links, err = far.Links(ctx)
				if i := slices.IndexFunc(s.Links, func(k admin.Link) bool { return k.Name == detailed }); i >= 0 {
					s.Links[i], err = far.Link(ctx, detailed)
				}
				return err
			})
		})
	}
	asking.Wait()
	return sites, err
}
