package links

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Feed publishes the changes of one table to a topic, as JSON.
type Feed struct {
	Name  string `yaml:"name"`
	Table string `yaml:"table"`
	From  string `yaml:"from"`
	Kafka string `yaml:"kafka"`
	Topic string `yaml:"topic"` // default pegasus.feed.NAME
	// Snapshot says whether the feed begins with the existing rows.
	Snapshot Snapshot `yaml:"snapshot"`
	Encoding Encoding `yaml:"encoding"`
	// Resolved is the interval of resolved timestamps. 0 = none are published.
	Resolved        time.Duration `yaml:"resolved,omitempty"`
	HashKeyPrefixes []string      `yaml:"hash_key_prefixes,omitempty"`

	// Partitions of the topic that the feed writes to; it must divide the table's count. 0 = the
	// table's count when the feed is added.
	Partitions int `yaml:"partitions,omitempty"`
	// Cleanup, ReplicationFactor and MinInSync of a topic that does not exist yet.
	Cleanup           Cleanup `yaml:"cleanup"`
	ReplicationFactor int     `yaml:"replication_factor"`
	MinInSync         int     `yaml:"min_in_sync"`

	// These are as in a Link.
	BatchBytes  Size          `yaml:"batch_bytes"`
	Linger      time.Duration `yaml:"linger"`
	Compression Compression   `yaml:"compression"`
	RetainBytes Size          `yaml:"retain_bytes"`
	RetainTime  time.Duration `yaml:"retain_time"`
	RateBytes   Size          `yaml:"rate_bytes"`
}

// The settings of a feed that choose from words.
type (
	Snapshot string
	Encoding string
	Cleanup  string
)

// Their values. The first of each is the default.
const (
	SnapshotInitial Snapshot = "initial"
	SnapshotNever   Snapshot = "never"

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
}

// ParseFeedConfig reads what Encode made of a FeedConfig.
func ParseFeedConfig(data []byte) (*FeedConfig, error) { return decode[FeedConfig](data, "feed") }

// FeedConfig returns the configuration of a feed of the file, for a topic with a partition count.
func (f *File) FeedConfig(x *Feed, partitions int32) *FeedConfig {
	return &FeedConfig{
		StreamConfig: *streamConfig(*f.kafka(x.Kafka), x.Topic, x.asLink()), Name: x.Name, Cluster: x.From, Table: x.Table,
		Partitions: partitions, Cleanup: x.Cleanup, Encoding: x.Encoding, ResolvedMS: x.Resolved.Milliseconds(),
	}
}

// TransactionalPrefix, followed by a table partition's number, is that partition's transactional id.
func (c *FeedConfig) TransactionalPrefix() string { return c.Topic + "." + c.Cluster + "." }

// Carries describes the settings that decide what a feed's consumers get, and so cannot change.
func (c *FeedConfig) Carries() string {
	text := fmt.Sprintf("kafka: %s, topic: %s, partitions: %d, encoding: %s", c.Kafka.Name, c.Topic, c.Partitions, c.Encoding)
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
	if strings.HasPrefix(x.Topic, "__") {
		c.add(at+".topic", "%q begins like Kafka's internal topics: name another", x.Topic)
	}
	x.Snapshot, x.Encoding, x.Cleanup = cmp.Or(x.Snapshot, SnapshotInitial), cmp.Or(x.Encoding, EncodingBase64), cmp.Or(x.Cleanup, CleanupDelete)
	c.oneOf(at+".snapshot", string(x.Snapshot), string(SnapshotInitial), string(SnapshotNever))
	c.oneOf(at+".encoding", string(x.Encoding), string(EncodingBase64), string(EncodingText))
	c.oneOf(at+".cleanup", string(x.Cleanup), string(CleanupDelete), string(CleanupCompact))
	between(c, at+".partitions", x.Partitions, 0, 1<<16)
	if x.Resolved != 0 {
		between(c, at+".resolved", x.Resolved, time.Second, 24*time.Hour)
	}
	l := x.asLink()
	c.publishing(at, l)
	x.ReplicationFactor, x.MinInSync, x.BatchBytes, x.Linger = l.ReplicationFactor, l.MinInSync, l.BatchBytes, l.Linger
	x.Compression, x.RetainBytes, x.RetainTime = l.Compression, l.RetainBytes, l.RetainTime
}

// feedTopics checks that each feed has a topic to itself.
func (c *checker) feedTopics() {
	for i := range c.file.Feeds {
		x, at := &c.file.Feeds[i], fmt.Sprintf("feeds[%d].topic", i)
		if j := slices.IndexFunc(c.file.Feeds[:i], func(o Feed) bool { return o.Kafka == x.Kafka && o.Topic == x.Topic }); j >= 0 {
			c.add(at, "%q is already the topic of feed %s: name another", x.Topic, c.file.Feeds[j].Name)
		}
		for _, k := range c.file.Links {
			if k.Kafka == x.Kafka && k.Topic == x.Topic || k.ReverseKafka == x.Kafka && k.ReverseTopic == x.Topic {
				c.add(at, "%q is already the topic of link %s: name another", x.Topic, k.Name)
			}
		}
	}
}
