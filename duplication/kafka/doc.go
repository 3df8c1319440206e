// Package kafka sends the records of a stream to the partitions of a Kafka topic, and reads them from there.
//
// Partition p of a table goes to partition p of the topic. A message has no key; its value is a record as docs/formats/stream.md draws it.
// The connection is a Client, for one topic: Sink writes one partition, Source reads one, Client.EnsureTopic makes the topic or says what is
// wrong with the one that is there.
//
// # Order and duplicates
//
// What a reader does with duplicates and with what is missing is its own rule (S1 of core/stream). What it needs of the topic is:
//
//	(K1) Before a record stands its predecessor. A Sink has one request under way, and sends the next records only once the ones before
//	     are acknowledged by all replicas in sync. So wherever a request lands that was given up (its answer was lost, its connection hung)
//	     everything that its records follow is there already; it may land late, or twice, but never early.
//	(K2) Nothing fails in the middle. Once a Sink could not send a record it takes no more, until Reset; its caller then begins again
//	     after the last confirmed one.
//
// More than one request under way would go through several connections, where their order is the network's; a broker that has just lost
// the first would take the second. One is enough: while it is under way the next batch grows, up to Options.BatchBytes.
//
// One request to a broker may hold the records of several partitions, each with an answer of its own, and so may a fetch (joiner). It names a
// partition once. A partition that had an error goes alone, so that the others do not wait for what it waits for.
//
// Requests carry a producer id and a sequence number, so that a request which is sent again is dropped by the broker if it has landed
// (an idempotent producer). That spares the readers most duplicates; no promise rests on it. When the broker does not know
// the producer any more, or holds another sequence number, the Sink takes a new producer id and sends the same records again.
//
// # Places in a topic
//
// A position is an index in the source's log; an offset is only a hint, for a topic may be mirrored to another Kafka, or made anew. A Source
// finds its offset by looking at the headers of records. It never skips: where the topic's first record is beyond what is wanted
// it says so (ErrTruncated), and it tells an end of the topic (no records for now) from a topic that is gone (ErrDeleted) and from one
// that is not the one it has read before (ErrRecreated).
//
// What a lost connection costs is time, never records: everything here is tried again until its context ends.
//
// # Timeouts
//
// A request fails when it stops moving bytes (stallTimeout), never because it is slow. Resending a
// slow request would only add load to the link that made it slow.
package kafka
