package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// kafkaPatience bounds the look at one topic.
const kafkaPatience = 15 * time.Second

// checkTopic looks from here at the topic that a stream goes to. A topic that is not there is none to complain about, if the source can make it.
func checkTopic(ctx context.Context, c *links.StreamConfig, partitions int) (warnings []string, err error) {
	warnings, _, err = inspectTopic(ctx, c, topicSpec(c, partitions))
	return warnings, err
}

// checkFeedTopic is checkTopic for a change feed.
func checkFeedTopic(ctx context.Context, c *links.FeedConfig) (warnings []string, exists bool, err error) {
	return inspectTopic(ctx, &c.StreamConfig, kafka.FeedTopicSpec(c))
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
		return nil, false, fmt.Errorf("topic %s of Kafka %s: %w (add --no-kafka-check if only the nodes can reach it)", c.Topic, c.Kafka.Name, err)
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
	return warnings, exists, errors.Join(refused...)
}

func topicSpec(c *links.StreamConfig, partitions int) kafka.TopicSpec {
	return kafka.TopicSpec{Partitions: partitions, ReplicationFactor: c.ReplicationFactor, MinInSync: c.MinInSync, BatchBytes: int(c.BatchBytes)}
}
