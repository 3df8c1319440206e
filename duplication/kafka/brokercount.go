package kafka

import (
	"context"
	"fmt"

	"github.com/segmentio/kafka-go"
)

// Brokers returns the number of brokers that are up.
func (c *Client) Brokers(ctx context.Context) (int, error) {
	meta, err := c.kafka.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{c.topic}})
	if err != nil {
		return 0, fmt.Errorf("connect to Kafka at %s: %w", c.brokers, err)
	}
	return len(meta.Brokers), nil
}
