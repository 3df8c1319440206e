package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// Feeds makes what a stream.Manager publishes to. The partitions of a stream share a Client. It is safe for concurrent use.
type Feeds struct {
	// ClusterVersion is that of this cluster. nil = the first. It is set before the first Open.
	ClusterVersion func() metaapi.ClusterVersion

	log  *slog.Logger
	hubs hubs

	mu     sync.Mutex // guards topics
	topics map[string]*sharedTopic
}

// NewFeeds returns a maker of feeds that has connected to nothing.
func NewFeeds(log *slog.Logger) *Feeds { return &Feeds{log: log, topics: map[string]*sharedTopic{}} }

// Open is stream.ManagerOptions.Open, for streams whose Config is that of links.StreamConfig. It connects to nothing: the first records do. A
// topic that is not there is made; one that would lose records is refused, and says so in the status. The feed's Run must be called, for it
// gives back the feed's part of the Client.
func (f *Feeds) Open(w stream.Wanted, source stream.Source) (stream.Feed, error) {
	config, err := links.ParseStreamConfig(w.Config)
	if err != nil {
		return stream.Feed{}, err
	}
	t, err := f.acquire(string(w.Config), config, TopicSpec{
		Partitions: int(source.Partitions), ReplicationFactor: config.ReplicationFactor, MinInSync: config.MinInSync, BatchBytes: int(config.BatchBytes),
	})
	if err != nil {
		return stream.Feed{}, err
	}
	sink, err := t.client.Sink(int(source.Partition), SinkOptions{
		BatchBytes: int(config.BatchBytes), Compression: string(config.Compression),
		Partitions: int(source.Partitions), Prepare: t.prepare, fragments: func() bool { return f.current(t.spec).fragments() },
	})
	if err != nil {
		f.release(t)
		return stream.Feed{}, err
	}
	return stream.Feed{
		Sink: sink, RateBytes: config.RateBytes, Gather: config.Linger(),
		Options: stream.Options{Origin: source.Cluster, Take: config.Filter(), Cuts: w.Cuts},
		Run: func(ctx context.Context) error {
			defer f.release(t)
			return sink.Run(ctx)
		},
	}, nil
}

// OpenShared is like the package's Open, for the topic of a link. The client shares its connections with those of the
// node's other links.
func (f *Feeds) OpenShared(k links.Kafka, topic string) (*Client, error) {
	return f.hubs.open(k, topic)
}

// current returns a topic's spec with the present cluster version.
func (f *Feeds) current(spec TopicSpec) TopicSpec {
	if f.ClusterVersion != nil {
		spec.ClusterVersion = f.ClusterVersion()
	}
	return spec
}

// sharedTopic is a topic that partitions of a stream publish to from here.
type sharedTopic struct {
	key    string
	client *Client
	spec   TopicSpec
	log    *slog.Logger
	users  int // guarded by Feeds.mu
	feeds  *Feeds

	busy chan struct{} // of capacity 1: held while the topic is looked at
	at   time.Time     // when it was, guarded by busy like what follows
	err  error
}

func (f *Feeds) acquire(config string, c *links.StreamConfig, spec TopicSpec) (*sharedTopic, error) {
	key := fmt.Sprintf("%d %s", spec.Partitions, config)
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.topics[key]
	if t == nil {
		open := f.OpenShared
		if spec.forFeed() { // it tells a broker's restart by its own connections (K6)
			open = Open
		}
		client, err := open(c.Kafka, c.Topic)
		if err != nil {
			return nil, err
		}
		client.transport.identify = spec.forFeed()
		t = &sharedTopic{
			key: key, client: client, busy: make(chan struct{}, 1), log: f.log.With("kafka", c.Kafka.Name, "topic", c.Topic),
			spec: spec, feeds: f,
		}
		f.topics[key] = t
	}
	t.users++
	return t, nil
}

func (f *Feeds) release(t *sharedTopic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t.users--
	if t.users == 0 {
		delete(f.topics, t.key)
		_ = t.client.Close()
	}
}

// lookAgain is how long what was found out about a topic stands, for all of its partitions.
const lookAgain = 3 * time.Second

// prepare makes the topic or checks it.
func (t *sharedTopic) prepare(ctx context.Context) error { return t.ensure(ctx, true) }

// ensure is prepare, but fails with ErrDeleted if the topic is missing and create is false.
func (t *sharedTopic) ensure(ctx context.Context, create bool) error {
	select {
	case t.busy <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-t.busy }()
	if time.Since(t.at) < lookAgain {
		return t.err
	}
	spec := t.feeds.current(t.spec)
	found, err := t.client.ensureTopic(ctx, spec, create)
	if _, is := errors.AsType[outgrownError](err); is && t.client.GrowTopic(ctx, t.spec.Partitions) == nil { // else err has the command
		found, err = t.client.ensureTopic(ctx, spec, create)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !create && errors.Is(err, ErrDeleted) { // not kept: the next caller may create it
		return err
	}
	t.at, t.err = time.Now(), err
	for _, w := range found {
		t.log.Warn("a topic is misconfigured", "what", w.What, "do", w.Do)
	}
	return err
}
