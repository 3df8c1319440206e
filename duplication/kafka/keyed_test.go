package kafka

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// feedLeader is the keyed sink of a node that believes it leads, until it is told otherwise.
type feedLeader struct {
	keyedSink
	deposed atomic.Bool
}

func newFeedLeader(t *testing.T, brokers []string, mayCreate bool, changes ...func(*links.FeedConfig, *KeyedOptions)) *feedLeader {
	config := &links.FeedConfig{Name: "changes", Partitions: 1, Cleanup: links.CleanupCompact, StreamConfig: links.StreamConfig{
		Kafka: links.Kafka{Brokers: brokers}, Topic: "changes", ReplicationFactor: 1, MinInSync: 1,
	}}
	opts := KeyedOptions{
		TransactionalID: "changes.east.0", MayCreate: func() bool { return mayCreate }, Resolves: func([]byte) bool { return true },
		Encode: func(r *stream.Record, emit func(key, value []byte) error) error { return emit([]byte("key"), r.Body) },
	}
	for _, change := range changes {
		change(config, &opts)
	}
	sink, run, err := NewFeeds(slog.New(slog.DiscardHandler)).OpenKeyed(config, opts)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- run(t.Context()) }()
	t.Cleanup(func() { <-ended })
	l := &feedLeader{keyedSink: sink.(keyedSink)}
	l.Begin(func() bool { return !l.deposed.Load() })
	return l
}

// try sends a value, and returns nil once it is acknowledged, or the sink's error once it is want.
func (l *feedLeader) try(t *testing.T, value string, want func(error) bool) error {
	return l.tryRecord(t, stream.Record{Body: []byte(value)}, want)
}

func (l *feedLeader) tryRecord(t *testing.T, r stream.Record, want func(error) bool) (err error) {
	var acked atomic.Bool
	l.Publish([]stream.Record{r}, func(err error) { acked.Store(err == nil) })
	waitFor(t, func() bool { _, err = l.Err(); return acked.Load() || want != nil && want(err) })
	if acked.Load() {
		return nil
	}
	return err
}

// (K3) The former leader's request stands for one that was delayed in the network: it is sent with
// the epoch that its sink had.
func testFormerLeaderIsFenced(t *testing.T, brokers []string) {
	former, next := newFeedLeader(t, brokers, true), newFeedLeader(t, brokers, true)
	_ = former.try(t, "1", nil)
	former.deposed.Store(true)
	_ = next.try(t, "2", nil)
	if err := former.try(t, "1", func(err error) bool { return errors.Is(err, errDeposed) }); err == nil {
		t.Fatal("the former leader's record was acknowledged")
	}
	_ = next.try(t, "3", nil)
	if r := next.Receipt(); len(r.Topic) != 22 || r.Cluster == "" || r.After != 3 {
		t.Errorf("the receipt is %+v", r)
	}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: "changes", MaxWait: minPause})
	defer reader.Close()
	for _, want := range []string{"1", "2", "3"} {
		if m, err := reader.ReadMessage(t.Context()); err != nil || string(m.Key) != "key" || string(m.Value) != want {
			t.Fatalf("read %q: %q, %v; want %s", m.Key, m.Value, err, want)
		}
	}
}

func TestFormerLeaderIsFenced(t *testing.T) {
	k, _ := fake(t, embedded.Options{Brokers: 3})
	testFormerLeaderIsFenced(t, k.Addresses)
}

//suite:norace
func TestRealKafkaFencesAFormerLeader(t *testing.T) {
	k := services.RunKafka(t, services.KafkaOptions{Properties: map[string]string{"log.cleaner.backoff.ms": "100", "log.initial.task.delay.ms": "0"}})
	testFormerLeaderIsFenced(t, k.Addresses)
	t.Run("cleaning is no loss", func(t *testing.T) { testCleaningIsNoLoss(t, k.Addresses) })
}

func TestFeedDoesNotRecreateItsTopic(t *testing.T) {
	k, _ := fake(t, embedded.Options{})
	err := newFeedLeader(t, k.Addresses, false).try(t, "1", func(err error) bool { return err != nil && !errors.Is(err, context.Canceled) })
	if err == nil || !strings.Contains(err.Error(), "pegasus link resync changes") {
		t.Errorf("a feed that has begun, without its topic: %v", err)
	}
}

func TestFeedWaitsAtARecordThatIsTooLarge(t *testing.T) {
	k, _ := fake(t, embedded.Options{})
	l := newFeedLeader(t, k.Addresses, true)
	_ = l.try(t, "1", nil)
	alter(t, l.client, "max.message.bytes", "1000")
	if err := l.try(t, strings.Repeat("x", 2000), func(err error) bool { return errors.Is(err, ErrTooLarge) }); err == nil {
		t.Fatal("a record above the limit was acknowledged")
	}
	alter(t, l.client, "max.message.bytes", "3000")
	waitFor(t, func() bool { records, _ := l.Sent(); return records == 2 })
}
