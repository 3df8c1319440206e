package linkplan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// tooNew says why a cluster cannot take a link's Kafka settings yet, "" if it can.
func tooNew(s *site, part *links.Part) string {
	needs := part.Publish != nil && part.Publish.Config.Kafka.NeedsVersion2() ||
		part.Receive != nil && part.Receive.Kafka.NeedsVersion2()
	if !needs || s.info.ClusterVersion.OrFirst() >= metaapi.Version2 {
		return ""
	}
	return fmt.Sprintf("system_roots, GSSAPI and OAUTHBEARER need cluster version %d at %s: "+
		"upgrade all nodes, then run pegasus cluster upgrade finalize", metaapi.Version2, s.cluster.Name)
}

func (p *Planner) checkReader(ctx context.Context, out *Plan, s *site, part *links.Part) {
	if p.opts.CheckReader == nil {
		return
	}
	for _, text := range p.opts.CheckReader(ctx, part.Receive, links.ConsumerGroup(s.cluster.Name, part.Link.Name)) {
		out.note(part.Link.Name, "%s", text)
	}
}

// readerTimeout bounds the check of one target's ACLs.
const readerTimeout = 5 * time.Second

// CheckReader is an Options.CheckReader that asks the brokers from this machine. It is silent if
// it cannot: the check of the source's topic reports that.
func CheckReader(ctx context.Context, c *links.InboundConfig, group string) (warnings []string) {
	if c.Kafka.Readable() != nil {
		return nil
	}
	warnings, _ = TryReader(ctx, c, group)
	return warnings
}

// TryReader is CheckReader that also reports why the brokers cannot be asked.
func TryReader(ctx context.Context, c *links.InboundConfig, group string) (warnings []string, err error) {
	client, err := kafka.Open(c.Kafka, c.Topic)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, readerTimeout)
	defer cancel()
	found, err := client.CheckReader(ctx, group)
	for _, f := range found {
		warnings = append(warnings, fmt.Sprintf("topic %s: %s", c.Topic, f))
	}
	return warnings, err
}

// FromNodes ends the error of a Kafka that cannot be asked.
const FromNodes = " (add --no-kafka-check if only the nodes can reach it)"

// kafkaPatience bounds the look at one topic.
const kafkaPatience = 15 * time.Second

// CheckTopic looks from here at the topic that a stream goes to. A topic that is not there is none to complain about, if the source can make it.
// version is the lower one of the link's clusters.
func CheckTopic(ctx context.Context, c *links.StreamConfig, partitions int, version metaapi.ClusterVersion) (warnings []string, err error) {
	warnings, _, err = inspectTopic(ctx, c, kafka.TopicSpec{
		Partitions: partitions, ReplicationFactor: c.ReplicationFactor, MinInSync: c.MinInSync, BatchBytes: int(c.BatchBytes),
		ClusterVersion: version,
	})
	return warnings, err
}

// CheckFeedTopic is CheckTopic for the topics of a change feed. exists is about that of its changes.
func CheckFeedTopic(ctx context.Context, c *links.FeedConfig) (warnings []string, exists bool, err error) {
	warnings, exists, err = inspectTopic(ctx, &c.StreamConfig, kafka.FeedTopicSpec(c))
	if err != nil || c.ResolvedTopic == "" {
		return warnings, exists, err
	}
	config, spec := kafka.ResolvedTopic(c)
	more, _, err := inspectTopic(ctx, config, spec)
	return slices.Compact(append(warnings, more...)), exists, err
}

func inspectTopic(ctx context.Context, c *links.StreamConfig, spec kafka.TopicSpec) (warnings []string, exists bool, err error) {
	if err := c.Kafka.Readable(); err != nil {
		return []string{fmt.Sprintf("Kafka %s was not checked, because this machine lacks its credentials (the nodes may have them): %v", c.Kafka.Name, err)}, false, nil
	}
	client, err := kafka.Open(c.Kafka, c.Topic)
	if err != nil {
		return nil, false, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, kafkaPatience)
	defer cancel()
	found, err := client.CheckTopic(ctx, spec)
	if exists = !errors.Is(err, kafka.ErrDeleted); !exists {
		found, err = client.CheckNew(ctx, spec)
	}
	if err != nil {
		return nil, false, fmt.Errorf("topic %s of Kafka %s: %w%s", c.Topic, c.Kafka.Name, err, FromNodes)
	}
	var refused []error
	for _, f := range found {
		text := fmt.Sprintf("topic %s: %s", c.Topic, f)
		if f.Refused {
			refused = append(refused, errors.New(text))
		} else {
			warnings = append(warnings, text)
		}
	}
	if err = errors.Join(refused...); err != nil && !exists {
		if n, _ := client.Brokers(ctx); n > 0 && n < spec.ReplicationFactor {
			err = &FewBrokersError{err, n}
		}
	}
	return warnings, exists, err
}

// FewBrokersError is that of a new topic whose replication factor is above the number of brokers.
type FewBrokersError struct {
	error
	Brokers int
}
