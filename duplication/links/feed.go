package links

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// Feed publishes the changes of one table to a topic, as JSON. Parse stores FormatDebezium as "", so that the feeds of
// earlier releases keep their Spec.
type Feed struct {
	// The feed's name. Links and feeds share one set of names. Required.
	Name string `yaml:"name"`
	// The table to publish. Required.
	Table string `yaml:"table"`
	// The table's cluster, as named under `clusters`. Required.
	From string `yaml:"from"`
	// The Kafka to publish to, as named under `kafka`. Required.
	Kafka string `yaml:"kafka"`
	// The topic, which no other feed or link may use.
	Topic string `yaml:"topic"`
	// `initial` begins with the existing rows, and `never` does not. The key is read only when the feed is added.
	Snapshot Snapshot `yaml:"snapshot"`
	// The [format](../formats/feed.md) of the records: `debezium`, `flat` or `connect`. Default: `debezium`.
	Format Format `yaml:"format,omitempty"`
	// How keys and values are [encoded](../formats/feed.md#encodings): `base64` or `text`.
	Encoding Encoding `yaml:"encoding"`
	// The time between [resolved timestamps](../formats/feed.md#resolved-timestamps), from `1s` to `24h`. Default:
	// never.
	Resolved time.Duration `yaml:"resolved,omitempty"`
	// A separate topic for the resolved timestamps. Default: none for `debezium`, otherwise `TOPIC.resolved`.
	ResolvedTopic   string   `yaml:"resolved_topic,omitempty"`
	HashKeyPrefixes []string `yaml:"hash_key_prefixes,omitempty"`

	// How many of the topic's partitions the feed writes to. The number must divide the table's partition count.
	// Default: the table's count when the feed is added.
	Partitions int `yaml:"partitions,omitempty"`
	// The `cleanup.policy` of a new topic: `delete` or `compact`. Default: `delete` for `debezium`, otherwise
	// `compact`.
	Cleanup Cleanup `yaml:"cleanup"`

	// The fields without a comment are as in a Link.

	ReplicationFactor int           `yaml:"replication_factor"`
	MinInSync         int           `yaml:"min_in_sync"`
	BatchBytes        Size          `yaml:"batch_bytes"`
	Linger            time.Duration `yaml:"linger"`
	Compression       Compression   `yaml:"compression"`
	RetainBytes       Size          `yaml:"retain_bytes"`
	RetainTime        time.Duration `yaml:"retain_time"`
	// The most bytes of rows that each node publishes per second, counted before encoding. JSON adds about 350 bytes
	// to a row: 130 with `flat`, and 600 with `connect`. Default: unlimited.
	RateBytes Size `yaml:"rate_bytes"`
}

// The settings of a feed that choose from words.
type (
	Snapshot string
	Format   string
	Encoding string
	Cleanup  string
)

// Their values. The first of each is the default, except that flat and connect default to compact.
const (
	SnapshotInitial Snapshot = "initial"
	SnapshotNever   Snapshot = "never"

	FormatDebezium Format = "debezium" // events in Debezium's envelope
	FormatFlat     Format = "flat"     // rows, and tombstones
	FormatConnect  Format = "connect"  // the same, with the schema of Kafka Connect's JsonConverter

	EncodingBase64 Encoding = "base64"
	EncodingText   Encoding = "text" // bytes that are not text go to a field of their own, in base64

	CleanupDelete  Cleanup = "delete"
	CleanupCompact Cleanup = "compact"
)

// FeedConfig is what nodes need to publish a feed: metaapi.Stream.Config. It holds no secrets.
type FeedConfig struct {
	StreamConfig
	Name       string   `json:"feed"`
	Cluster    string   `json:"cluster"`
	Table      string   `json:"table"`
	Partitions int32    `json:"partitions"`
	Cleanup    Cleanup  `json:"cleanup"`
	Encoding   Encoding `json:"encoding"`
	ResolvedMS int64    `json:"resolved_ms,omitempty"`
	// These are as in a Feed. Releases up to 0.2.0 refuse a configuration that has either.
	Format        Format `json:"format,omitempty"`
	ResolvedTopic string `json:"resolved_topic,omitempty"`
}

// NeedsVersion3 reports whether the feed writes records that are new in cluster version 3.
func (c *FeedConfig) NeedsVersion3() bool { return c.Format != "" || c.ResolvedTopic != "" }

// ParseFeedConfig reads what Encode made of a FeedConfig.
func ParseFeedConfig(data []byte) (*FeedConfig, error) { return decode[FeedConfig](data, "feed") }

// FeedConfig returns the configuration of a feed of the file, for a topic with a partition count.
func (f *File) FeedConfig(x *Feed, partitions int32) *FeedConfig {
	return &FeedConfig{
		StreamConfig: *streamConfig(*f.kafka(x.Kafka), x.Topic, x.asLink()), Name: x.Name, Cluster: x.From, Table: x.Table,
		Partitions: partitions, Cleanup: x.Cleanup, Encoding: x.Encoding, ResolvedMS: x.Resolved.Milliseconds(),
		Format: x.Format, ResolvedTopic: x.ResolvedTopic,
	}
}

// TransactionalPrefix, followed by a table partition's number, is that partition's transactional id.
func (c *FeedConfig) TransactionalPrefix() string { return c.Topic + "." + c.Cluster + "." }

// Carries describes the settings that decide what a feed's consumers get, and so cannot change.
func (c *FeedConfig) Carries() string {
	text := fmt.Sprintf("kafka: %s, topic: %s, partitions: %d, encoding: %s", c.Kafka.Name, c.Topic, c.Partitions, c.Encoding)
	if c.Format != "" {
		text += fmt.Sprintf(", format: %s", c.Format)
	}
	if len(c.HashKeyPrefixes) > 0 {
		text += fmt.Sprintf(", hash_key_prefixes: %q", c.HashKeyPrefixes)
	}
	return text
}

// Spec is the feed with its defaults filled in, as JSON with the keys of the file.
func (x *Feed) Spec() (json.RawMessage, error) { return specOf(x, "feed "+x.Name) }

// asLink returns the settings that a feed has in common with a link.
func (x *Feed) asLink() *Link {
	return &Link{
		Topic: x.Topic, ReplicationFactor: x.ReplicationFactor, MinInSync: x.MinInSync, BatchBytes: x.BatchBytes, Linger: x.Linger,
		Compression: x.Compression, RetainBytes: x.RetainBytes, RetainTime: x.RetainTime, RateBytes: x.RateBytes,
		HashKeyPrefixes: x.HashKeyPrefixes,
	}
}

// feed fills in the defaults of a feed and checks it. names holds those of links and earlier feeds.
func (c *checker) feed(at string, x *Feed, names, clusters, kafkas map[string]string) {
	c.unique(at+".name", x.Name, names)
	for field, v := range map[string]string{".table": x.Table, ".from": x.From, ".kafka": x.Kafka} {
		if v == "" {
			c.add(at+field, "is required")
		}
	}
	c.known(at+".from", x.From, "cluster", clusters)
	c.known(at+".kafka", x.Kafka, "kafka", kafkas)
	x.Topic = cmp.Or(x.Topic, "pegasus.feed."+x.Name)
	c.feedFormat(at, x)
	x.Snapshot = cmp.Or(x.Snapshot, SnapshotInitial)
	x.Encoding = cmp.Or(x.Encoding, EncodingBase64)
	x.Cleanup = cmp.Or(x.Cleanup, CleanupDelete)
	c.oneOf(at+".snapshot", string(x.Snapshot), string(SnapshotInitial), string(SnapshotNever))
	c.oneOf(at+".encoding", string(x.Encoding), string(EncodingBase64), string(EncodingText))
	c.oneOf(at+".cleanup", string(x.Cleanup), string(CleanupDelete), string(CleanupCompact))
	between(c, at+".partitions", x.Partitions, 0, 1<<16)
	c.feedResolved(at, x)
	l := x.asLink()
	c.publishing(at, l)
	x.ReplicationFactor = l.ReplicationFactor
	x.MinInSync = l.MinInSync
	x.BatchBytes = l.BatchBytes
	x.Linger = l.Linger
	x.Compression = l.Compression
	x.RetainBytes = l.RetainBytes
	x.RetainTime = l.RetainTime
}

// feedFormat checks the format of a feed. The consumers of rows keep the last one of each key, so
// its topic must not drop that by age.
func (c *checker) feedFormat(at string, x *Feed) {
	if x.Format == "" || x.Format == FormatDebezium {
		x.Format = ""
		return
	}
	c.oneOf(at+".format", string(x.Format), string(FormatDebezium), string(FormatFlat), string(FormatConnect))
	x.Cleanup = cmp.Or(x.Cleanup, CleanupCompact)
}

// feedResolved checks the resolved timestamps of a feed, and keeps them out of a topic of rows.
func (c *checker) feedResolved(at string, x *Feed) {
	if x.Resolved == 0 {
		if x.ResolvedTopic != "" {
			c.add(at+".resolved_topic", "would stay empty: add an interval such as resolved: 10s, or omit it")
		}
		return
	}
	between(c, at+".resolved", x.Resolved, time.Second, 24*time.Hour)
	if x.Format != "" {
		x.ResolvedTopic = cmp.Or(x.ResolvedTopic, x.Topic+".resolved")
	}
	if x.ResolvedTopic != "" {
		c.topic(at+".resolved_topic", x.ResolvedTopic)
	}
}

// feedTopics checks that each feed has its topics to itself.
func (c *checker) feedTopics() {
	type topic struct{ kafka, name string }
	owners := map[topic]string{}
	for _, k := range c.file.Links {
		owners[topic{k.Kafka, k.Topic}] = "topic of link " + k.Name
		owners[topic{k.ReverseKafka, k.ReverseTopic}] = "topic of link " + k.Name
	}
	for i, x := range c.file.Feeds {
		claim := func(field, name string) {
			at, t := fmt.Sprintf("feeds[%d].%s", i, field), topic{x.Kafka, name}
			if strings.HasPrefix(name, "__") {
				c.add(at, "%q begins like Kafka's internal topics: name another", name)
			}
			if owner, taken := owners[t]; taken {
				c.add(at, "%q is already the %s: name another", name, owner)
				return
			}
			owners[t] = field + " of feed " + x.Name
		}
		claim("topic", x.Topic)
		if x.ResolvedTopic != "" {
			claim("resolved_topic", x.ResolvedTopic)
		}
	}
}
