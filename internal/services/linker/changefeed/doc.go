// Package changefeed publishes the changes of a table to a Kafka topic as JSON: events in the
// envelope of Debezium, or rows with or without the schema of Kafka Connect.
// docs/formats/feed.md defines the records.
//
// A feed is a stream. Package stream orders its records and mixes in snapshots and bulk loads
// (stream.F1 to F5), and package kafka delivers them (kafka.K3). This package encodes them, reads
// their keys back for a resync (stream.F9), and holds back the child of a split until its parent has
// published the older changes of its keys.
//
// A feed writes to a fixed number K of topic partitions, which divides the table's count. Table
// partition p writes to p mod K, so a split does not move a key to another topic partition.
package changefeed
