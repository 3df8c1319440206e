package linkplan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// Expander implements pairing.Expander.
type Expander struct {
	// CheckStream applies a node's allow-lists to a feed's configuration, which comes from the other cluster.
	CheckStream func(config json.RawMessage) error
}

// Link implements pairing.Expander.
func (Expander) Link(pair *admin.PairPart, q pairing.LinkOrder, old *admin.LinkPart) (admin.LinkPart, error) {
	c, err := ParsePair(pair)
	if err != nil {
		return admin.LinkPart{}, err
	}
	return c.link(q, old)
}

func (c *PairConfig) link(q pairing.LinkOrder, old *admin.LinkPart) (admin.LinkPart, error) {
	own := links.Link{
		Name: q.Name, Table: q.Table, RemoteTable: q.PeerTable.Name, From: q.Route.From, Topic: q.Route.Topic, ReverseTopic: q.Route.ReverseTopic,
	}
	if own.From != c.site {
		own.Table, own.RemoteTable = own.RemoteTable, own.Table
	}
	f, err := c.File.PairLink(c.Entry, own)
	if err != nil {
		return admin.LinkPart{}, err
	}
	part := &f.Parts(c.site)[0]
	add, err := linkPart(part)
	part.Receive.SourceTableID, part.Receive.SourcePartitions = q.PeerTable.ID, q.PeerTable.Partitions
	far := admin.Table{ID: q.PeerTable.ID, Partitions: int(q.PeerTable.Partitions), OriginalPartitions: int(q.PeerTable.OriginalPartitions)}
	if before := received(old); before != nil && splitSince(before, far) {
		part.Receive.SourcePartitions = before.SourcePartitions
	}
	add.Inbound = inboundPart(part.Receive)
	if w := f.Witness(part.Link); w != nil {
		add.Witness = witnessPart(w, c.witnessID, c.site, part.Link)
	}
	return add, err
}

// received returns what a link receives, nil if that is nothing or unreadable. k may be nil.
func received(k *admin.LinkPart) *links.InboundConfig {
	if k == nil || k.Inbound == nil {
		return nil
	}
	config, _ := links.ParseInboundConfig(k.Inbound.Config)
	return config
}

// Feed implements pairing.Expander. The copy passes the checks of a links file.
func (e Expander) Feed(pair *admin.PairPart, feed admin.FeedPart, partitions int32, old *admin.FeedPart) (copied admin.FeedPart, _ error) {
	c, err := ParsePair(pair)
	if err != nil {
		return copied, err
	}
	spec, err := feedSpec(&feed)
	if err != nil {
		return copied, err
	}
	to, err := feedDestination(pair.Site, spec["from"] == pair.Site, &feed, partitions, old)
	if err != nil {
		return copied, err
	}
	spec["name"] = feed.Name
	spec["table"] = feed.Table
	spec["from"] = pair.Site
	spec["kafka"] = to.Kafka.Name
	spec["topic"] = to.Topic
	spec["resolved_topic"] = to.ResolvedTopic
	if spec["partitions"] != nil {
		spec["partitions"] = to.Partitions
	}
	w := written{Clusters: c.File.Clusters, Feeds: []map[string]any{spec}}
	w.addKafka(to.Kafka)
	text, _ := json.Marshal(w) // it came from JSON
	f, err := links.Parse("feed "+feed.Name, text)
	if err != nil {
		return copied, err
	}
	if copied, err = feedPart(&f.Feeds[0], f.FeedConfig(&f.Feeds[0], to.Partitions)); err != nil {
		return copied, err
	}
	return copied, e.CheckStream(copied.Stream.Config)
}

// feedDestination returns a feed's configuration with the Kafka, topics and partition count of one site.
// named says that the feed's entry in a links file names that site.
func feedDestination(site string, named bool, feed *admin.FeedPart, partitions int32, old *admin.FeedPart) (*links.FeedConfig, error) {
	to, err := links.ParseFeedConfig(feed.Stream.Config)
	if err != nil {
		return nil, err
	}
	suffix := "." + site
	if to.Cluster == site { // it has defined the feed, and was rebuilt since
		suffix = ""
	} else if topic, copied := strings.CutSuffix(to.Topic, "."+to.Cluster); named && copied { // see pairFeed
		if to.ResolvedTopic == to.Topic+".resolved" {
			to.ResolvedTopic = topic + ".resolved"
		} else {
			to.ResolvedTopic = strings.TrimSuffix(to.ResolvedTopic, "."+to.Cluster)
		}
		to.Topic, suffix = topic, ""
	}
	kept := &links.FeedConfig{StreamConfig: links.StreamConfig{Kafka: to.Kafka, Topic: to.Topic + suffix}, Partitions: min(to.Partitions, partitions)}
	if old != nil {
		if kept, err = links.ParseFeedConfig(old.Stream.Config); err != nil {
			return nil, err
		}
	}
	if to.ResolvedTopic == to.Topic+".resolved" {
		to.ResolvedTopic = cmp.Or(kept.ResolvedTopic, kept.Topic+".resolved")
	} else if to.ResolvedTopic != "" {
		to.ResolvedTopic = cmp.Or(kept.ResolvedTopic, to.ResolvedTopic+suffix)
	}
	to.Kafka = kept.Kafka
	to.Topic = kept.Topic
	to.Partitions = kept.Partitions
	return to, nil
}

// feedSpec returns a feed's entry of the links file, by key.
func feedSpec(feed *admin.FeedPart) (spec map[string]any, _ error) {
	if err := json.Unmarshal(feed.Spec, &spec); err != nil || spec == nil {
		return nil, fmt.Errorf("feed %s: its settings %q are not an object", feed.Name, feed.Spec)
	}
	return spec, nil
}
