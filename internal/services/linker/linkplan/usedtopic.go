package linkplan

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/services/linker/changefeed"
)

// sampledPartitions of a topic show what it has been used for.
const sampledPartitions = 16

// LastRecords is an Options.LastRecords that asks the brokers from this machine. It returns none if
// it cannot: CheckFeedTopic reports that, and a feed need not be allowed to read.
func LastRecords(ctx context.Context, k links.Kafka, topic string) (last []kafka.Message) {
	if k.Readable() != nil {
		return nil
	}
	client, err := kafka.Open(k, topic)
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, kafkaPatience)
	defer cancel()
	n, _ := client.Partitions(ctx)
	for partition := range min(n, sampledPartitions) {
		if first, end, err := client.Bounds(ctx, partition); err == nil && end > first {
			_, _ = client.ReadPage(ctx, partition, max(end-2, first), func(m kafka.Message) bool { // a delete takes two
				m.Key, m.Value = bytes.Clone(m.Key), bytes.Clone(m.Value)
				last = append(last, m)
				return m.Offset < end-1
			})
		}
	}
	return last
}

// checkEarlierUse looks at the topics of a feed that is being added.
func (p *Planner) checkEarlierUse(ctx context.Context, out *Plan, c *links.FeedConfig, s *site, table int32) {
	codec, err := changefeed.NewCodec(c)
	if p.opts.LastRecords == nil || err != nil {
		return
	}
	isChange := func(m kafka.Message) bool {
		_, err := codec.Key(m.Key)
		return !errors.Is(err, changefeed.ErrResolved)
	}
	if c.ResolvedTopic != "" && slices.ContainsFunc(p.opts.LastRecords(ctx, c.Kafka, c.ResolvedTopic), isChange) {
		out.failFeed(c.Name, "topic %s has other records than resolved timestamps: name another resolved_topic", c.ResolvedTopic)
	}
	last := p.opts.LastRecords(ctx, c.Kafka, c.Topic)
	unreadable := func(m kafka.Message) bool {
		_, keyErr := codec.Key(m.Key)
		_, rowErr := codec.Row(m.Value)
		if !isChange(m) {
			return c.Format != "" // its consumers fail on a resolved timestamp
		}
		return keyErr != nil || rowErr != nil
	}
	if slices.ContainsFunc(last, unreadable) {
		tell := out.failFeed
		if c.Format == "" { // release 0.2.0 accepts it, and consumers may skip those records
			tell = out.noteFeed
		}
		tell(c.Name, "topic %s has records in another format or encoding: name a new topic", c.Topic)
	}
	identity := &changefeed.Identity{Cluster: uint8(s.info.ID), ClusterUUID: s.info.UUID, Table: table}
	find := func(p changefeed.Publisher) int {
		return slices.IndexFunc(last, func(m kafka.Message) bool { return codec.Publisher(&m, identity) == p })
	}
	if i := find(changefeed.OtherTable); i >= 0 {
		out.noteFeed(c.Name, "topic %s has the rows of another table, with id %d in a cluster with id %d. If that still has a feed, "+
			"consumers get the rows of both, and no resync deletes any of the other's: name a new topic", c.Topic, last[i].Source.Table, last[i].Source.Cluster)
	} else if find(changefeed.UnknownFeed) >= 0 {
		out.noteFeed(c.Name, "topic %s has the records of a feed from below cluster version 3. No resync deletes their rows, "+
			"and if that feed still runs, consumers get the rows of both: name a new topic", c.Topic)
	}
}
