package linkplan

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// feeds adds the cluster's change feeds to a plan.
func (p *Planner) feeds(ctx context.Context, out *Plan, s *site) (err error) {
	if s.feeds, err = s.control.Feeds(ctx); err != nil {
		return err
	}
	var wanted []string
	for i := range p.opts.File.Feeds {
		x := &p.opts.File.Feeds[i]
		if owner := p.moved[x.Name]; owner != s && (owner != nil || x.From != s.cluster.Name) {
			continue
		}
		wanted = append(wanted, x.Name)
		if s.pair != nil && s.pair.Covers(x.Table) {
			p.pairFeed(ctx, out, s, x)
		} else {
			p.feed(ctx, out, s, x)
		}
	}
	for _, f := range s.feeds {
		if !slices.Contains(wanted, f.Name) && (s.pair == nil || !s.pair.Covers(f.Table)) {
			out.noteOmitted("feed", Finding{Feed: f.Name})
		}
	}
	return nil
}

func (p *Planner) feed(ctx context.Context, out *Plan, s *site, x *links.Feed) {
	table, found := s.tables[x.Table]
	if !found {
		out.failFeed(x.Name, "table %s does not exist at %s: pegasus table create %s", x.Table, s.cluster.Name, x.Table)
		return
	}
	if s.info.ClusterVersion.OrFirst() < metaapi.Version2 {
		out.failFeed(x.Name, "a change feed needs cluster version %d: upgrade all nodes, then run pegasus cluster upgrade finalize", metaapi.Version2)
		return
	}
	applied := s.feedConfig(x.Name)
	partitions := int32(x.Partitions)
	switch {
	case partitions == 0 && applied != nil: // the table may have split since
		partitions = applied.Partitions
	case partitions == 0:
		partitions = int32(table.Partitions)
	case table.Partitions%x.Partitions != 0:
		out.failFeed(x.Name, "partitions is %d, which does not divide the table's %d: use a divisor, or omit it", x.Partitions, table.Partitions)
		return
	}
	config := p.opts.File.FeedConfig(x, partitions)
	if config.NeedsVersion3() && s.info.ClusterVersion < metaapi.Version3 {
		out.failFeed(x.Name, "format and resolved_topic need cluster version %d: upgrade all nodes, then run pegasus cluster upgrade finalize", metaapi.Version3)
		return
	}
	p.checkFeedTopic(ctx, out, s, config, applied == nil)
	if applied == nil {
		p.checkEarlierUse(ctx, out, config, s, table.ID)
	}
	add, err := feedPart(x, config)
	if err != nil {
		out.failFeed(x.Name, "%v", err)
	}
	out.Set.Feeds = append(out.Set.Feeds, add)
}

// checkTopicIsFree checks that no other applied feed or link writes to a topic of a feed.
func checkTopicIsFree(out *Plan, s *site, c *links.FeedConfig, topic string) {
	for _, f := range s.feeds {
		o := s.feedConfig(f.Name)
		if o != nil && f.Name != c.Name && o.Kafka.Name == c.Kafka.Name && (o.Topic == topic || o.ResolvedTopic == topic) {
			out.failFeed(c.Name, "feed %s already writes to topic %s: name another topic, or run pegasus link rm %[1]s", f.Name, topic)
		}
	}
	for _, k := range s.links {
		if k.Stream != nil && k.Stream.Name == links.StreamName(c.Kafka.Name, topic) {
			out.failFeed(c.Name, "link %s already writes to topic %s: name another topic", k.Name, topic)
		}
	}
}

// checkFeedTopic checks that the topics of a feed are usable, and its own.
func (p *Planner) checkFeedTopic(ctx context.Context, out *Plan, s *site, c *links.FeedConfig, added bool) {
	checkTopicIsFree(out, s, c, c.Topic)
	if c.ResolvedTopic != "" {
		checkTopicIsFree(out, s, c, c.ResolvedTopic)
	}
	if p.opts.CheckFeedTopic == nil {
		return
	}
	warnings, exists, err := p.opts.CheckFeedTopic(ctx, c)
	for _, text := range warnings {
		out.noteFeed(c.Name, "%s", text)
	}
	if err != nil {
		out.failFeed(c.Name, "%v", err)
	} else if exists && added {
		remedy := ""
		if s.info.ClusterVersion >= metaapi.Version3 {
			remedy = ". For rows from cluster version 3 on, pegasus link resync " + c.Name + " publishes those"
		}
		out.noteFeed(c.Name, "topic %s exists. If an earlier feed wrote to it, its consumers get no delete for the rows deleted since%s", c.Topic, remedy)
	}
}

// feedConfig returns the configuration of an applied feed, nil if there is none that can be read.
func (s *site) feedConfig(name string) *links.FeedConfig {
	i := slices.IndexFunc(s.feeds, func(f admin.Feed) bool { return f.Name == name })
	if i < 0 {
		return nil
	}
	c, _ := links.ParseFeedConfig(s.feeds[i].Stream.Config) // the control plane refuses a change of its topic
	return c
}

// feedDifferences lists the settings of a feed that a plan changes.
func feedDifferences(s *site, out *Plan, name string) []string {
	i := slices.IndexFunc(s.feeds, func(f admin.Feed) bool { return f.Name == name })
	j := slices.IndexFunc(out.Set.Feeds, func(f admin.FeedPart) bool { return f.Name == name })
	if i < 0 || j < 0 {
		return nil
	}
	before, after := s.feeds[i].FeedPart, out.Set.Feeds[j]
	return withConnections(Differences(before.Spec, after.Spec), Differences(before.Stream, after.Stream))
}
