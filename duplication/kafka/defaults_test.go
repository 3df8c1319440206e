package kafka

import (
	"testing"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// The brokers create the topics that clients ask about, spread 50 coordinators of each kind, and
// take nine seconds to give up one that is dead. That one is the only one listed.
//
//suite:norace
func TestRealKafkaAtItsDefaults(t *testing.T) {
	k := services.RunKafka(t, services.KafkaOptions{Brokers: 3, Defaults: true})
	listed := k.Addresses[:1]
	c := open(t, links.Kafka{Brokers: listed}, topic)
	want := TopicSpec{Partitions: 3, ReplicationFactor: 3, MinInSync: 2}
	if found, err := c.CheckNew(t.Context(), want); err != nil || len(found) > 0 {
		t.Fatal(found, err)
	}
	ensure(t, c, want) // a topic that the look had created would have one partition
	ensure(t, open(t, links.Kafka{Brokers: listed}, "changes"), FeedTopicSpec(&links.FeedConfig{
		Partitions: 1, Cleanup: links.CleanupCompact, StreamConfig: links.StreamConfig{ReplicationFactor: 3, MinInSync: 2},
	}))
	feed := newFeedLeader(t, listed, false)
	round := func(index uint64) {
		t.Helper()
		for p := range int32(want.Partitions) {
			if err := publish(t, run(t, c, int(p), SinkOptions{}), log(p, index, index, 10)...); err != nil {
				t.Fatal(err)
			}
			source := c.Source(SourceOptions{Of: of(p), After: at(index - 1), Group: "group"})
			take(t, source, index-1, index)
			waitFor(t, func() bool { return source.Commit(t.Context(), source.Offset()) == nil })
		}
		if err := feed.try(t, "value", isVerdict); err != nil {
			t.Fatal(err)
		}
	}
	round(1)
	if err := k.Brokers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	round(2)
}
