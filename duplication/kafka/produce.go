package kafka

import (
	"bytes"
	"context"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/produce"
	"github.com/segmentio/kafka-go/protocol/rawproduce"
)

// produceHold is how long batches gather behind an unanswered produce request. A broker that is
// busy thus gets fewer, larger requests, and one that is far away still has several in flight.
const produceHold = 5 * time.Millisecond

// batchFor is a record batch for a partition, as it is sent.
type batchFor struct {
	partition int
	data      []byte
}

// produce sends batches to the broker that leads their partitions, and returns where it has put each.
func (c *Client) produce(ctx context.Context, batches []batchFor) ([]offsetOr, error) {
	parts := make([]rawproduce.RequestPartition, len(batches))
	for i, b := range batches {
		parts[i] = rawproduce.RequestPartition{Partition: int32(b.partition), RecordSet: protocol.RawRecordSet{Reader: bytes.NewReader(b.data)}}
	}
	answer, err := c.roundTrip(ctx, &rawproduce.Request{
		Acks: int16(kafka.RequireAll), Timeout: c.transport.brokerTimeoutMS(),
		Topics: []rawproduce.RequestTopic{{Topic: c.topic, Partitions: parts}},
	})
	if err != nil {
		return nil, err
	}
	said := map[int]offsetOr{}
	for _, t := range answer.(*produce.Response).Topics {
		for _, p := range t.Partitions {
			err := c.topicACL(kafka.ACLOperationTypeWrite).explain(codeError(p.ErrorCode, p.ErrorMessage))
			said[int(p.Partition)] = offsetOr{p.BaseOffset, err}
		}
	}
	out := make([]offsetOr, len(batches))
	for i, b := range batches {
		out[i] = answerFor(said, b.partition)
	}
	return out, nil
}
