// Package seed copies the rows of one partition of another cluster into a table of this cluster:
// the initial sync of a link, and the resync after a gap in its stream. Both sides stay online. Run
// syncs one partition, and a Scheduler runs the syncs of a node.
//
// This package is not meant for applications, which use package core/client.
//
// A holder is a target partition that can get rows of the source partition. Each holder stores the sync's
// record, a stream.Seeding. The origin of a row is the cluster that wrote it. Released names say "seed" for a sync,
// "yield" for the id of a failback, and "number" for the hash of a row.
//
//	Source (its leader's snapshot) -> frames of rows ---+
//	                                                    +-> rules (S4), by key -> put | remove | replace
//	Target (its leaders' rows of the same range) -------+
//
// The outcome for a key depends on both rows and on what each side has seen (S4). A target row that
// the source lacks, from origin O and no newer than what the source has seen of O, was deleted at
// the source: it is removed, conditional on its timetag, and no stream forwards the removal. A
// source row that the target lacks, no newer than what the target has seen of its origin, was
// deleted at the target and is not copied. Otherwise the larger timetag wins. A row that a standby
// lacks proves no delete (standby.go).
//
// A row is read from a backup only if the source currently reports the same hash for it (S5,
// docs/formats/digest.md). An old, damaged or unrelated backup therefore costs time, and never
// resurrects a row.
//
// Neither kind of deletion is inferred inside a hole of a log (S6). If the target has history that
// the source has lost, a writable target keeps its rows and its peers resync from it, while a
// read-only one stops with ErrDiverged until the operator decides. See lineage.go. A decision
// to remove rows holds only while the source continues the history that it was made for (decision.go).
//
// A table restored on its own cluster is an older state under new timetags, and is authoritative
// for all writes up to the restore. In an initial sync from it, the restore time replaces the
// vector of every origin. In a sync to it, no older row that it lacks is copied.
//
// The order of steps makes this safe under writes. First the source takes a snapshot. Then every
// target partition stores the sync's scope (stream.Seeding), and from then on rejects older writes
// that other streams deliver late. Then the target's rows are read and changed. Last, the
// snapshot's position is stored, and the applier resumes there.
//
// A sync can be killed and restarted at any time, because every change is conditional and
// idempotent. Its progress is in the target's stream.Seeding, so a sync of hours resumes. Rows read
// after an interruption come from a newer snapshot, and the position stays that of the first. Two
// concurrent syncs only repeat each other's work.
//
// A first sync into a partition that has never had a row uses a load instead (fill.go, package internal/rules/fill).
//
// Resyncs into a table with fewer partitions share one comparison of each target partition (siblings.go).
//
// Every read names the partition count that the sync began under, and fails after a split of either
// table: the rows that moved would look deleted. The next attempt uses the new count (split.go).
package seed
