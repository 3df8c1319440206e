// Package changefeed publishes the changes of a table to a Kafka topic as JSON, in the envelope of
// Debezium. docs/formats/feed.md defines the records.
//
// A feed is a stream. Package stream orders its records and mixes in snapshots and bulk loads
// (stream.F1 to F5), and package kafka delivers them (kafka.K3). This package encodes them, and
// holds back the child of a split until its parent has published the older changes of its keys.
//
// A feed writes to a fixed number K of topic partitions, which divides the table's count. Table
// partition p writes to p mod K, so a split does not move a key to another topic partition.
package changefeed
