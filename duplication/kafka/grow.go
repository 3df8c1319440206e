package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/segmentio/kafka-go"
)

// GrowTopic adds partitions to the topic until it has at least count. That is safe while it is in
// use, because sinks name their partition. A topic that does not exist is left to its publishers.
// The error names the command that does the same.
func (c *Client) GrowTopic(ctx context.Context, count int) error {
	partitions, err := c.reached(ctx)
	if errors.Is(err, ErrDeleted) || err == nil && len(partitions) >= count {
		return nil
	}
	if err == nil {
		err = c.addPartitions(ctx, count)
	}
	if err != nil {
		return fmt.Errorf("grow topic %s to %d partitions: %w; to do it by hand, run %s", c.topic, count, err, c.growCommand(count))
	}
	return nil
}

func (c *Client) addPartitions(ctx context.Context, count int) error {
	response, err := c.kafka.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{
		Topics: []kafka.TopicPartitionsConfig{{Name: c.topic, Count: int32(count)}},
	})
	if err != nil {
		return err
	}
	return c.topicACL(kafka.ACLOperationTypeAlter).explain(response.Errors[c.topic])
}

func (c *Client) growCommand(count int) string {
	return fmt.Sprintf("kafka-topics.sh --bootstrap-server %s --alter --topic %s --partitions %d",
		strings.Join(c.transport.bootstrap, ","), c.topic, count)
}
