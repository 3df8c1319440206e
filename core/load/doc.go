// Package load atomically ingests prepared files into all partitions of a table. Bulk load and
// restore both use it.
//
// This package is not meant for applications, which use package core/client.
//
// Each partition has a State for the load. Log entries change it, so all members agree on it:
//
//	Started -> Sealed -> Ingested -> Ended
//	   |  \       |
//	   |  Overrun |      cancelled: the State is deleted
//	   +----+-----+
//
// From Started on, the partition tracks concurrent writes, and one member builds its files. The
// other members then copy the files by hash. Sealed means prepared, as in a two-phase commit. The
// ingest makes the rows visible at once, with the concurrent writes reapplied over them. A replica
// that lacks a file stops applying there until it has the file.
//
// # Invariants
//
// (load.L1) A load has one timetag, above everything that the partition held at its start and below
// all later client writes. For each row the larger timetag wins. Files whose rows keep their own
// timetags are only for tables without writers.
//
// (load.L2) Once all partitions are Sealed, only the loss of the table, or of all copies of a file, can stop
// the load from finishing. Before that, cancelling it leaves no trace. A move of a replica loses no
// file: the old replica stays a member until the leader has them all, also those that only a log archive
// still needs.
//
// (load.L3) A load id that was ingested is never ingested again.
//
// (load.L4) A load by reference keeps the timetag that it has in its source cluster. From its start
// until its ingest, or the resync that delivers its rows instead, the partition does not claim to
// have that cluster's writes at or after that time.
package load
