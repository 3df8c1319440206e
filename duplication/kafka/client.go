package kafka

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// Client is a connection to one Kafka for one topic. It connects when it is used. It is safe for concurrent use.
type Client struct {
	kafka     *kafka.Client
	transport *transport
	topic     string
	brokers   string // for people
	produces  joiner[batchFor, offsetOr]
	edges     joiner[edge, offsetOr]
	fetches   joiner[wanted, fetched] // of partitions that have a backlog
	polls     joiner[wanted, fetched] // of those that wait for new records
	commits   committer
	fetchMost fetchLimit
	// messageLimit is the topic's max.message.bytes when it was last described, 0 = unknown.
	messageLimit atomic.Int64

	hub   *hub   // nil = it shares nothing with other topics
	leave func() // the hub

	mu   sync.Mutex  // guards gaps
	gaps map[int]gap // by partition: the newest one that was looked into
}

// gap is a record that does not follow what was seen, and nothing before it does.
type gap struct {
	seen, at stream.Position
	offset   int64
}

// isGap says whether a gap was looked into already: who stopped in front of it comes back again and again, to see whether it was seeded.
func (c *Client) isGap(partition int, g gap) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gaps[partition] == g
}

func (c *Client) noteGap(partition int, g gap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gaps[partition] = g
}

// Open checks the settings and returns a client. Nothing is sent yet. The caller calls Close.
func Open(k links.Kafka, topic string) (*Client, error) {
	if len(k.Brokers) == 0 {
		return nil, fmt.Errorf("no brokers for Kafka %s: list them in the links file", k.Name)
	}
	login, err := mechanism(k)
	if err != nil {
		return nil, fmt.Errorf("log in to Kafka %s: %w", k.Name, err)
	}
	transport := &transport{
		dialer:    dialer{dial: k.TLS.Dialer(), login: login, stall: stallTimeout, quotas: new(quotas)},
		bootstrap: k.Brokers, topic: topic,
	}
	c := &Client{
		kafka:     &kafka.Client{Addr: kafka.TCP(k.Brokers...), Transport: transport},
		transport: transport, topic: topic, brokers: fmt.Sprint(k.Brokers), gaps: map[int]gap{},
	}
	c.produces.hold = produceHold
	c.produces.ask = func(ctx context.Context, batches []batchFor) ([]offsetOr, error) {
		return produceAll(ctx, c.roundTrip, transport.brokerTimeoutMS(), batches)
	}
	c.fetches.ask, c.commits.commit = c.fetch, c.commit
	c.edges.ask = c.listOffsets
	c.polls.ask = c.fetch
	c.polls.most = pollMost
	c.polls.rest = pollRest
	return c, nil
}

// Close closes the connections that are not in use; those in use close after it.
func (c *Client) Close() error {
	c.commits.close()
	c.transport.close()
	if c.hub != nil {
		c.leave()
	}
	return nil
}

// Topic is the name of the topic.
func (c *Client) Topic() string { return c.topic }

// Errors that callers branch on.
var (
	// ErrDeleted: the topic does not exist.
	ErrDeleted = errors.New("the topic does not exist")
	// ErrTruncated: the topic's first record comes after what is wanted; what lies between is not there any more.
	ErrTruncated = errors.New("the topic no longer has the records that are needed")
	// ErrRecreated: the topic is not the one that was read before, or has lost records. Reading on is safe: S1 tells whether anything is
	// missing.
	ErrRecreated = errors.New("the topic was recreated since it was last read")
	// ErrTooLarge: one record alone is larger than the topic takes.
	ErrTooLarge = errors.New("a record exceeds the topic's size limit")
	// ErrReset: the sink was reset before these records were confirmed.
	ErrReset = errors.New("the sink was reset")
)

var errNotAnswered = errors.New("the broker's response omits the partition")

// codeError is the error of Kafka that a number stands for.
func codeError(code int16, message string) error {
	switch {
	case code == 0:
		return nil
	case message == "":
		return kafka.Error(code)
	}
	return fmt.Errorf("%w: %s", kafka.Error(code), message)
}

// roundTrip makes a request of the library's protocol.
func (c *Client) roundTrip(ctx context.Context, request kafka.Request) (kafka.Response, error) {
	return c.transport.RoundTrip(ctx, c.kafka.Addr, request)
}

// reached asks for what the transport knows of the topic: its partitions. Where it knows nothing it gives the true reason; the library's
// requests would say "topic not found".
func (c *Client) reached(ctx context.Context) ([]metadata.ResponsePartition, error) {
	answer, err := c.roundTrip(ctx, &metadata.Request{TopicNames: []string{c.topic}})
	if err != nil {
		return nil, fmt.Errorf("connect to Kafka at %s: %w", c.brokers, err)
	}
	for _, t := range answer.(*metadata.Response).Topics {
		switch err := codeError(t.ErrorCode, ""); {
		case t.Name != c.topic:
		case errors.Is(err, kafka.UnknownTopicOrPartition):
			return nil, fmt.Errorf("topic %s at %s: %w: create it, or apply the link again", c.topic, c.brokers, ErrDeleted)
		case err != nil:
			return nil, fmt.Errorf("topic %s at %s: %w", c.topic, c.brokers, c.explainHidden(err))
		default:
			return t.Partitions, nil
		}
	}
	return nil, fmt.Errorf("topic %s at %s: %w: create it, or apply the link again", c.topic, c.brokers, ErrDeleted)
}

// leaderOf is the broker that leads a partition. The partitions are sorted, as reached returns them.
func leaderOf(partitions []metadata.ResponsePartition, partition int) (broker int32, err error) {
	i, found := sort.Find(len(partitions), func(i int) int { return partition - int(partitions[i].PartitionIndex) })
	switch {
	case !found:
		return 0, fmt.Errorf("there is no partition %d: %w", partition, kafka.UnknownTopicOrPartition)
	case partitions[i].LeaderID < 0:
		return 0, kafka.LeaderNotAvailable
	}
	return partitions[i].LeaderID, nil
}

// explain gives an error of a request its true reason, where the client's metadata has one.
func (c *Client) explain(ctx context.Context, doing string, err error) error {
	if ctx.Err() == nil {
		c.transport.traffic.watch(&err)()
		if _, reason := c.reached(ctx); reason != nil {
			return reason
		}
	}
	return fmt.Errorf("%s of topic %s at %s: %w", doing, c.topic, c.brokers, err)
}

const minPause, maxPause = 50 * time.Millisecond, 2 * time.Second
