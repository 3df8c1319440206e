// Package verify compares a table with its copy in another cluster while both are written, and
// names the keys that differ. Run does one comparison, and a Scheduler starts them periodically as
// jobs.
//
// This package is not meant for applications, which use package core/client.
//
//	frontier T of both sides -> digests of the rows up to T, by range -> narrow down differing ranges
//	                         -> suspect keys -> recheck at a later frontier -> differences
//
// Only digests cross the network, so equal data costs one scan on each side. Partition counts may
// differ: for each pair of partitions with keys in common, each side digests the shared rows. The
// side with fewer partitions is read once. The other is read once per counterpart, which is once if
// one count divides the other.
//
// A row stays undecided until its side is known to have caught up, or the timeout ends. That is
// reported, and is not a success. Repair makes the target's row equal to the source's, timetag
// included, if it is still the row that was compared.
//
// # Invariants
//
// (verify.V1) The first pass ignores writes after T, and only marks keys as suspect.
//
// (verify.V2) A suspect is a difference if its newer row was written at origin O by time t, the
// side with the older row has applied everything of O up to t, and the other side has the newer row
// both before and after the older one was read. Two rows with one timetag and different contents
// are a difference at once, and so is a write at a one-way target that the source has failed
// over without.
//
// (verify.V3) Tombstones and expired rows count as absent, as of a time that neither side's sweep
// has passed.
//
// (verify.V4) A newer target row from another source, which this source does not receive, is not a
// difference.
//
// (verify.V5) A repair removes or rolls back a row only if the source's history covers it (S6).
//
// (verify.V6) On a two-way link it does neither, because either side may be the damaged one: the
// opposite direction copies the row. Of two rows with one timetag, only a writer's replaces a
// standby's. The outcome is therefore the same in any order of the directions.
package verify
