// Package intake ingests a bulk-load dataset into a table, all of it or nothing.
//
// This package is not meant for applications, which use package core/client.
//
// A job of kind Kind runs on the control plane's leader; package load has the nodes' part. Its
// states are:
//
//	checking   the dataset's manifest, the table, and whether the load was done before
//	starting   all partitions agree on one timetag, and begin to track concurrent writes
//	staging    one replica of each partition turns its rows into SSTables (Maker); the others copy them
//	ingesting  the point of no return: all partitions ingest the files, whatever fails
//
// A job of kind FollowKind ingests a load that a linked cluster has done. It uses the timetag that
// the rows have there, and omits rows that lose against newer ones in the partition (load.L4).
//
// # Invariants
//
// (intake.I1) A load that fails or is cancelled before the point of no return leaves nothing
// behind. After that point it finishes.
//
// (intake.I2) Repeating a load id changes nothing. It succeeds only if the rows are the same.
//
// (intake.I3) A dataset is untrusted (set.B2). A bad file fails the job, by name, before the point
// of no return.
//
// (intake.I4) One job at a time loads into a table. Partitions would see two jobs of one dataset as
// the same load, and cancelling one could abort it where the other has committed it.
package intake
