package links

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// StreamConfig is what the nodes of a source need to publish a table: metaapi.Stream.Config. It names secrets and never holds them.
type StreamConfig struct {
	Kafka Kafka  `json:"kafka"`
	Topic string `json:"topic"`
	// ReplicationFactor and MinInSync of a topic that does not exist yet.
	ReplicationFactor int `json:"replication_factor"`
	MinInSync         int `json:"min_in_sync"`

	BatchBytes  int64       `json:"batch_bytes"` // of one produce request and partition
	LingerMS    int64       `json:"linger_ms"`   // time between two requests of a node while rows are written, but for full ones
	Compression Compression `json:"compression"`
	RateBytes   int64       `json:"rate_bytes,omitempty"` // per second and node, 0 = unbounded
	// HashKeyPrefixes are the rows that are taken, empty = all.
	HashKeyPrefixes []string `json:"hash_key_prefixes,omitempty"`
}

// Linger is LingerMS.
func (c *StreamConfig) Linger() time.Duration { return time.Duration(c.LingerMS) * time.Millisecond }

// Filter returns stream.Options.Take for HashKeyPrefixes: nil if all rows are taken.
func (c *StreamConfig) Filter() func(hashKey []byte) bool {
	if len(c.HashKeyPrefixes) == 0 {
		return nil
	}
	return func(hashKey []byte) bool {
		return slices.ContainsFunc(c.HashKeyPrefixes, func(p string) bool { return bytes.HasPrefix(hashKey, []byte(p)) })
	}
}

// InboundConfig is what the nodes of a target need to receive a table: metaapi.Inbound.Config. It names secrets and never holds them.
type InboundConfig struct {
	Kafka Kafka  `json:"kafka"`
	Topic string `json:"topic"`
	// Source is the cluster that the rows come from, and SourceTable its table.
	Source      Cluster `json:"source"`
	SourceTable string  `json:"source_table"`
	// SourceTableID and SourcePartitions are what the source's control plane said of the table when the link was applied: positions are kept
	// by that id, and rows are distributed by that count until the stream says that the source has split. A table that is made anew at the source has another id, and needs a seed.
	SourceTableID    int32 `json:"source_table_id"`
	SourcePartitions int32 `json:"source_partitions"`

	Mode       Mode       `json:"mode"`
	OnExisting OnExisting `json:"on_existing"`
	Fence      Fence      `json:"fence"`
	// FenceTimeoutMS is how long a source with a strict fence writes on without having renewed its role.
	FenceTimeoutMS int64 `json:"fence_timeout_ms,omitempty"`
	// Both: the link goes both ways.
	Both bool `json:"both,omitempty"`
	// HashKeyPrefixes are the rows that the stream takes, empty = all: a seed leaves the others alone.
	HashKeyPrefixes []string `json:"hash_key_prefixes,omitempty"`
	// SeedFrom is the address of a folder with backups of the source, "" = none.
	SeedFrom string `json:"seed_from,omitempty"`
	// VerifyEveryMS is the pause between two comparisons with the source, 0 = there are none.
	VerifyEveryMS int64 `json:"verify_every_ms,omitempty"`
}

// ConsumerGroup is where a link's target cluster commits its offsets.
func ConsumerGroup(cluster, link string) string { return "pegasus." + cluster + "." + link }

// Prefixes are HashKeyPrefixes.
func (c *InboundConfig) Prefixes() (list [][]byte) {
	for _, p := range c.HashKeyPrefixes {
		list = append(list, []byte(p))
	}
	return list
}

// ParseStreamConfig reads what Encode made of a StreamConfig.
func ParseStreamConfig(data []byte) (*StreamConfig, error) {
	return decode[StreamConfig](data, "stream")
}

// ParseInboundConfig reads what Encode made of an InboundConfig.
func ParseInboundConfig(data []byte) (*InboundConfig, error) {
	return decode[InboundConfig](data, "inbound link")
}

// Encode is the JSON of a StreamConfig, InboundConfig or FeedConfig. Equal configurations have equal texts.
func Encode[C StreamConfig | InboundConfig | FeedConfig](c *C) json.RawMessage {
	data, err := json.Marshal(c)
	if err != nil {
		panic(fmt.Sprintf("encode a configuration of plain fields: %v", err))
	}
	return data
}

// decode refuses unknown fields: what a newer build has added would be left out in silence.
func decode[C any](data []byte, what string) (*C, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	c := new(C)
	if err := d.Decode(c); err != nil {
		return nil, fmt.Errorf("read the configuration of a %s: %w", what, err)
	}
	return c, nil
}
