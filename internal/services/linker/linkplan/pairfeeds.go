package linkplan

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// A pair's feeds run at both clusters, and only the owner of the catalog may change them. A file names the cluster
// that was the writer when it was written, so its feeds are planned at the present owner, with that cluster's topics.

// PlanAll returns the plans of some clusters. If the file changes feeds at the owner of a pair that is not among
// them, a further plan has those changes.
func (p *Planner) PlanAll(ctx context.Context, clusters []*links.Cluster) (plans []*Plan, _ error) {
	var others []*site
	for _, c := range clusters {
		owner := p.moveFeeds(ctx, p.site(ctx, c))
		if owner != nil && !slices.ContainsFunc(clusters, func(o *links.Cluster) bool { return o.ID == owner.cluster.ID }) {
			others = append(others, owner)
		}
	}
	for _, c := range clusters {
		plan, err := p.Plan(ctx, c)
		if err != nil {
			return nil, err
		}
		plans = append(plans, plan)
	}
	for _, owner := range others {
		plan, err := p.planMovedFeeds(ctx, owner)
		if err != nil {
			return nil, err
		}
		if len(plan.Changes)+len(plan.Errors) > 0 {
			plans = append(plans, plan)
		}
	}
	return plans, nil
}

// moveFeeds assigns to the owner of a cluster's pair the feeds that the file has at the standby, except the standby's
// own. It returns the owner, or nil if it has got none.
func (p *Planner) moveFeeds(ctx context.Context, s *site) (movedTo *site) {
	if s.err != nil || s.pair == nil || s.pair.Owner == "" || len(p.opts.File.Feeds) == 0 {
		return nil
	}
	remotes, _ := s.control.Remotes(ctx) // the plan reports an error
	i := slices.IndexFunc(remotes, func(r admin.Remote) bool { return r.Name == s.pair.Remote })
	if i < 0 {
		return nil
	}
	far := p.opts.File.Cluster(remotes[i].ID)
	if far == nil {
		far = &links.Cluster{Name: remotes[i].Name, ID: remotes[i].ID, Meta: remotes[i].Meta}
	}
	owner, standby := s.cluster, far
	if !s.pair.Owns() {
		owner, standby = far, s.cluster
	}
	for _, x := range p.opts.File.Feeds {
		if x.From != standby.Name || !s.pair.Covers(x.Table) || !p.site(ctx, owner).ownsPairWith(s) {
			continue
		}
		// A new feed at a cluster that began as the standby is meant for that cluster alone.
		if p.site(ctx, owner).hasFeed(ctx, x.Name) || s.pair.First != s.pair.Owner && !p.site(ctx, standby).hasFeed(ctx, x.Name) {
			movedTo = p.site(ctx, owner)
			p.moved[x.Name] = movedTo
		}
	}
	return movedTo
}

func (s *site) ownsPairWith(either *site) bool {
	return s.err == nil && s.pair.Owns() && s.pair.Name == either.pair.Name
}

// hasFeed is false if the cluster does not answer.
func (s *site) hasFeed(ctx context.Context, name string) bool {
	if s.err == nil && s.feeds == nil {
		s.feeds, _ = s.control.Feeds(ctx)
	}
	return s.feedConfig(name) != nil
}

// planMovedFeeds leaves out everything else that the file has for a cluster.
func (p *Planner) planMovedFeeds(ctx context.Context, s *site) (out *Plan, err error) {
	out = newPlan(s.cluster)
	if s.links, err = s.allLinks(); err != nil {
		return nil, err
	}
	for i := range p.opts.File.Feeds {
		if x := &p.opts.File.Feeds[i]; p.moved[x.Name] == s {
			p.pairFeed(ctx, out, s, x)
		}
	}
	return out, p.finish(ctx, out, s, nil)
}

// pairFeed is feed at a cluster that may have its feed from the other one of its pair.
func (p *Planner) pairFeed(ctx context.Context, out *Plan, s *site, x *links.Feed) {
	applied, moved := s.feedConfig(x.Name), p.moved[x.Name] != nil
	local, suffix := *x, "."+s.pair.Site
	copied := moved && applied == nil || applied != nil && applied.Topic == x.Topic+suffix
	if copied || moved {
		local.From = s.pair.Site
	}
	if copied {
		local.Topic, local.ResolvedTopic = x.Topic+suffix, copiedResolvedTopic(x.Topic, x.ResolvedTopic, suffix)
		local.Partitions = min(x.Partitions, s.tables[x.Table].Partitions)
		if applied != nil {
			local.Partitions = min(x.Partitions, int(applied.Partitions))
		}
	}
	planned := len(out.Set.Feeds)
	p.feed(ctx, out, s, &local)
	if !copied || len(out.Set.Feeds) == planned {
		return
	}
	if applied == nil || s.fromOf(x.Name) == s.pair.Remote { // that cluster then takes the topics without a suffix
		local.From = s.pair.Remote
		out.Set.Feeds[planned].Spec, _ = local.Spec() // feed has reported an error
	}
}

// fromOf returns the cluster that an applied feed's entry names.
func (s *site) fromOf(feed string) any {
	i := slices.IndexFunc(s.feeds, func(f admin.Feed) bool { return f.Name == feed })
	spec, _ := feedSpec(&s.feeds[i].FeedPart) // nil if it cannot be read
	return spec["from"]
}

// copiedResolvedTopic returns the topic for the resolved timestamps of a feed's copy, "" if the feed has none.
func copiedResolvedTopic(topic, resolved, suffix string) string {
	switch resolved {
	case "":
		return ""
	case topic + ".resolved":
		return topic + suffix + ".resolved"
	}
	return resolved + suffix
}
