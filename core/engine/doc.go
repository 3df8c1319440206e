// Package engine stores the applied state of one replica in one Pebble instance.
//
// This package is not meant for applications, which use package core/client.
//
// The raft log is the write-ahead log, so Pebble runs without its own. A batch is visible when
// Commit returns, and durable once its memtable is flushed. Every batch sets the metadata key
// "applied" to its log position. After a crash the log is replayed from the stored position, which
// is at or above every DurableApplied ever returned.
//
// The replica's applier commits one Batch per entry. Pebble flushes full memtables, and Shared
// flushes the rest, to keep the node within its memory budget and allow log truncation. Reads
// return rows as stored: filter tombstones and expired rows with mutation.Value.Live. Files for
// Ingest are written by TableWriter and verified by ReadTable.
//
// Shared also compacts ranges of deleted rows, which Pebble would leave on disk. CompactRange does
// so on request.
//
// See docs/formats/engine.md for the keyspace, and DESIGN.md for the reasoning.
//
// # Invariants
//
// (engine.E1) A reader, checkpoint or restart sees the effect of exactly the batches up to the
// applied record that it sees, and no field of that record decreases. The one exception is that
// ingested rows appear before the batch that records the ingest.
//
// (engine.E2) Applied is published after its batch is visible, so a later read sees at least that
// state.
//
// (engine.E3) DurableApplied reports only what would survive a crash now, and never decreases.
//
// (engine.E4) A checkpoint holds exactly the state at its applied record, and no write-ahead log.
//
// (engine.E5) After the first background failure the directory is no longer modified, every read
// and write returns that failure, and Options.OnFatal is called once. The process and other engines
// are unaffected.
//
// (engine.E6) Stock RocksDB can open the directory: FormatMostCompatible, bytewise comparer, merger
// "nullptr", Snappy.
//
// (engine.E7) After a partition split, reads skip the rows that belong to another partition. An
// iterator or snapshot does so by the owner record of the state that it sees.
//
// # Caller's obligations
//
// Use one applier per engine. Close iterators and batches before Close. Use a snapshot, not an
// iterator, for anything that outlives a request. Keep the files for Ingest until DurableApplied
// has passed the entry that ingests them.
package engine
