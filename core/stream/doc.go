// Package stream converts a partition's log into records for consumers outside the cluster, and
// back. Duplication over Kafka and the log archive both use it. See docs/formats/stream.md for the
// format.
//
// This package is not meant for applications, which use package core/client.
//
// A stream connects a table to a sink. Each partition's leader splits its committed entries into
// records and sends them in order. A sink may fail over, deliver a record twice, or interleave the
// records of an old and a new leader. Two properties make that harmless:
//
//   - Records are deterministic. They depend only on the entry, PartBytes and the stream's
//     settings, which are fixed within a generation. Every leader produces the same records.
//   - Each record names its predecessor. A reader can thus tell lost records from entries that were
//     filtered out or were not writes.
//
// Reader.Accept implements the reader's rule (S1) of docs/architecture.md: it drops duplicates, and
// stops at a gap.
//
// # Epochs and generations
//
// A partition's epoch increases whenever its log loses continuity, as in a forced recovery. The
// format has a hand-over record for an epoch change that lost nothing, and readers accept it, but
// no node publishes one. Every new epoch is therefore a gap, and needs a resync.
//
// A stream's generation increases when it is removed and added again, or its filter changes. Only
// an initial sync leads from one generation to the next.
//
// # Splits
//
// A split changes neither epoch nor generation. Each record carries the partition count under which
// its entry was written, and a record of KindSplit marks the change. The child's stream begins after
// ChildStart. A reader must apply the parent's stream through the split record before any record of
// the child.
//
// # Publishing
//
// A Publisher sends one partition's log to one Sink while its replica leads. A Manager runs one for
// each stream and partition of a node. Progress is a State that is replicated in the log, so a new
// leader resumes from it, and readers drop the records that it resends.
//
// A publisher reads applied entries without blocking the replica. The log retains the entries that
// the sink has not confirmed, until the partition releases them. The publisher then reads them from
// a log archive (Archived), or else readers need a resync (Gap).
//
// # Change feeds
//
// The consumers of a change feed apply records as they arrive, so its publisher guarantees more:
//
// (stream.F1) Rows that are not in the log (a snapshot, a bulk load) are read range by range from
// the engine. A range that was read after entry I is published after entry I and before entry I+1.
// The log keeps flowing meanwhile, and the cursor is part of the progress.
//
// (stream.F2) The child of a split publishes nothing until its parent's replicated progress has
// passed the split.
//
// (stream.F3) Once a session has delivered a record, no record of an earlier session lands.
//
// (stream.F4) No resolved timestamp is published while a backfill is pending.
//
// (stream.F5) Nothing is published after a gap.
//
// (stream.F6) Progress never passes records that were not sent again after a repeat began: consumers
// would keep the repeated, older values. So a sink's confirmation counts only in the term in which
// its records were sent, and a new publisher in that term starts from it.
//
// (stream.F7) A feed continues only a topic that has its last confirmed record, and no record of a
// history that its log lacks (Receipt). Otherwise it publishes nothing more.
//
// (stream.F8) A resync continues the log from the previous generation's progress, so no delete is
// dropped. Only a stopped partition skips entries, and only once an operator has accepted the loss.
//
// (stream.F9) A resync first prunes: it reads the topic up to its present end, and publishes a delete
// for each key of the partition that has no live row. Like a range of F1, the deletes are published
// at the index at which their rows were missing, so none overtakes a write.
package stream
