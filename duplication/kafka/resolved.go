package kafka

import (
	"context"

	"github.com/pegasuskv/pegasus/duplication/links"
)

// A change feed can send its resolved timestamps to a topic of their own (K7).

// ResolvedTopic returns the configuration of the topic that has only a feed's resolved timestamps,
// and what the feed needs of it. It is compacted, because each record supersedes the earlier ones of
// its key.
func ResolvedTopic(c *links.FeedConfig) (*links.StreamConfig, TopicSpec) {
	const recordBytes = 1 << 10
	config := c.StreamConfig
	config.Topic = c.ResolvedTopic
	return &config, TopicSpec{
		Partitions: int(c.Partitions), ReplicationFactor: c.ReplicationFactor, MinInSync: c.MinInSync,
		BatchBytes: recordBytes, MaxRecordBytes: recordBytes, Cleanup: string(links.CleanupCompact),
	}
}

// openResolved gives a feed's sink another one for its resolved timestamps, if they have a topic of
// their own. That topic is created whenever it is missing: its readers lose nothing.
func (f *Feeds) openResolved(c *links.FeedConfig, changes *Sink) (release func(), err error) {
	if c.ResolvedTopic == "" {
		return func() {}, nil
	}
	config, spec := ResolvedTopic(c)
	t, err := f.acquire("resolved "+string(links.Encode(c)), config, spec)
	if err != nil {
		return nil, err
	}
	sink, err := t.client.Sink(changes.partition, SinkOptions{Partitions: spec.Partitions, Prepare: t.prepare})
	if err != nil {
		f.release(t)
		return nil, err
	}
	sink.owner, changes.keyed.resolved = changes, sink
	return func() { f.release(t) }, nil
}

// sendResolved sends a resolved timestamp to its own topic. All messages before it must be confirmed.
func (s *Sink) sendResolved(ctx context.Context, m message) error {
	if err := s.sendOne(ctx, nil); err != nil { // it checks the topic of the changes (K6)
		return err
	}
	k := s.keyed
	m.value = k.Locate(m.value, k.audit.get().End)
	err := k.resolved.sendOne(ctx, []message{m})
	if err != nil { // it may have landed, and the next one would pass for its duplicate
		k.resolved.producer = producer{}
	}
	return err
}
