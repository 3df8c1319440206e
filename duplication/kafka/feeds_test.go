package kafka

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A feed makes its topic, and makes it again when it is gone; it takes the rows of its own cluster and prefixes.
func TestFeeds(t *testing.T) {
	testenv.Slow(t)
	k, err := embedded.Start(embedded.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Close() })
	feeds := NewFeeds(slog.New(slog.DiscardHandler))
	config := links.StreamConfig{
		Kafka: links.Kafka{Name: "fake", Brokers: k.Addresses}, Topic: topic, ReplicationFactor: 1, MinInSync: 1,
		BatchBytes: 1 << 20, LingerMS: 1, Compression: "zstd", RateBytes: 1000, HashKeyPrefixes: []string{"eu/", "uk/"},
	}
	wanted := stream.Wanted{Name: "kafka/fake/" + topic, Generation: 1, Config: links.Encode(&config)}
	var all sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	stop := func() { cancel(); all.Wait() }
	t.Cleanup(stop)
	var sinks []*Sink
	for p := range int32(2) {
		feed, err := feeds.Open(wanted, stream.Source{Cluster: 1, Table: 7, Partition: p, Partitions: 4})
		if err != nil {
			t.Fatal(err)
		}
		if feed.RateBytes != 1000 || feed.Options.Origin != 1 || !feed.Options.Take([]byte("uk/1")) || feed.Options.Take([]byte("us/1")) || feed.Options.Take(nil) {
			t.Errorf("options %+v", feed)
		}
		sinks = append(sinks, feed.Sink.(*Sink))
		all.Go(func() { _ = feed.Run(ctx) })
	}
	if len(feeds.topics) != 1 {
		t.Errorf("%d clients for one stream", len(feeds.topics))
	}
	for p, s := range sinks {
		if err := publish(t, s, log(int32(p), 1, 3, 10)...); err != nil {
			t.Fatal(err)
		}
	}
	c := open(t, config.Kafka, topic)
	if found, err := c.CheckTopic(t.Context(), TopicSpec{Partitions: 4, ReplicationFactor: 1, MinInSync: 1, BatchBytes: 1 << 20}); err != nil || len(found) > 0 {
		t.Errorf("the topic that was made: %v, %v", found, err)
	}
	if err := k.Cluster.DeleteTopic(topic); err != nil {
		t.Fatal(err)
	}
	if err := publish(t, sinks[0], log(0, 4, 6, 10)...); err != nil {
		t.Fatal(err)
	}
	take(t, open(t, config.Kafka, topic).Source(SourceOptions{Of: of(0), After: at(3)}), 3, 6)
	stop()
	if len(feeds.topics) != 0 {
		t.Error("the client is still there when nobody uses it")
	}
	for bad, want := range map[string]string{`{`: "configuration of a stream", `{"kafka":{"name":"x"}}`: "no brokers"} {
		if _, err := feeds.Open(stream.Wanted{Config: []byte(bad)}, stream.Source{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// What a topic must be like, and what is said about one that is not.
func TestJudgeTopic(t *testing.T) {
	want := TopicSpec{Partitions: 8, ReplicationFactor: 3, MinInSync: 2}
	good := func() topicState {
		return topicState{partitions: 8, replicas: 3, configs: map[string]string{
			"cleanup.policy": "delete", "min.insync.replicas": "2", "max.message.bytes": "4000000", "unclean.leader.election.enable": "false",
			"retention.ms": "604800000", "retention.bytes": "-1", "compression.type": "producer",
		}}
	}
	if found := judge(good(), want); len(found) > 0 {
		t.Errorf("a good topic: %v", found)
	}
	for name, c := range map[string]struct {
		change  func(*topicState)
		refused bool
		says    string
		do      string
	}{
		"fewer partitions": {func(s *topicState) { s.partitions = 4 }, true, "it has 4 partitions, the table has 8", "--alter --partitions 8"},
		"compaction":       {func(s *topicState) { s.configs["cleanup.policy"] = "compact,delete" }, true, "cleanup.policy is compact,delete", "cleanup.policy=delete"},
		"unclean election": {func(s *topicState) { s.configs["unclean.leader.election.enable"] = "true" }, true, "may lose acknowledged records", "unclean.leader.election.enable=false"},
		"message limit":    {func(s *topicState) { s.configs["max.message.bytes"] = "1048588" }, true, "max.message.bytes is 1048588, records may need 2162688", "max.message.bytes=2162688"},
		"no ack possible": {func(s *topicState) { s.replicas = 1; s.configs["min.insync.replicas"] = "2" }, true,
			"no record would ever be acknowledged", "min.insync.replicas=2"},
		"fewer replicas": {func(s *topicState) { s.replicas = 2; s.configs["min.insync.replicas"] = "1" }, false, "replication factor is 2, the link wants 3", "kafka-reassign-partitions.sh"},
		"min ISR low":    {func(s *topicState) { s.configs["min.insync.replicas"] = "1" }, false, "min.insync.replicas is 1, the link wants 2", "min.insync.replicas=2"},
		"min ISR = rf":   {func(s *topicState) { s.configs["min.insync.replicas"] = "3" }, false, "stalls while one broker is down", "min.insync.replicas=2"},
		"short time":     {func(s *topicState) { s.configs["retention.ms"] = "3600000" }, false, "retention.ms is 3600000", "retention.ms=604800000"},
		"few bytes":      {func(s *topicState) { s.configs["retention.bytes"] = "1000000" }, false, "retention.bytes is 1000000", "retention.bytes=-1"},
		"recompression":  {func(s *topicState) { s.configs["compression.type"] = "gzip" }, false, "compression.type is gzip", "compression.type=producer"},
		"no leader":      {func(s *topicState) { s.withoutLead = 2 }, false, "partitions without a leader: 2", "brokers"},
	} {
		t.Run(name, func(t *testing.T) {
			have := good()
			c.change(&have)
			for _, f := range judge(have, want) {
				if f.Refused == c.refused && strings.Contains(f.What, c.says) && strings.Contains(f.Do, c.do) {
					return
				}
			}
			t.Errorf("got %v", judge(have, want))
		})
	}
	// Without a limit of time nothing is complained about; brokers that do not say a setting neither.
	have := good()
	have.configs = map[string]string{"retention.ms": "-1"}
	if found := judge(have, want); len(found) > 0 {
		t.Errorf("got %v", found)
	}
}
