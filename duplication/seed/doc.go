// Package seed brings the rows of one partition of another cluster into a table of this one: where a link begins, and where its stream has a
// gap. It goes on beside live data on both sides.
//
//	Source (its leader's snapshot) -> frames of rows ---+
//	                                                    +-> rules (S4), key by key -> put | remove | replace -> Target
//	Target (its leaders' rows of the same range) -------+                                  at the end: the position
//
// What happens to a key depends on both rows, and on what both sides are known to have seen:
//
//	(S4) The seed replaces. A row of the target that the source does not have, of an origin O and at or below what the source has seen of O, was
//	     deleted there: it is removed, on condition of its timetag, and no stream passes that on. Everything else goes by the larger
//	     timetag. A row that the target does not have, at or below what the target has seen of O, was deleted at the target: it is not taken.
//	(S5) A backup decides nothing. A row is taken from it only where the source, asked now, gives the same number for it (docs/formats/digest.md): so one
//	     that is old, damaged or of another table costs time, and no row that was deleted since is ever stored.
//
// Both halves of S4 stop at the holes of a log (stream.S6). If the target holds history that the source
// has lost, a target that accepts writes keeps its rows and has its peers resync from it. One that
// only follows the source stops with ErrDiverged until the operator decides. See lineage.go.
//
// A table that was restored on its own cluster is an older state under new timetags. It has decided about everything up to the restore, whoever wrote it:
// in a first seed from it that time stands in the place of the vector of every origin, and in one to it nothing up to then is taken that it lacks.
//
// The order makes it safe beside live data. First the source's snapshot is taken. Then every target partition stores what the seed will decide
// about (stream.Seeding): from here on it refuses what other streams bring too late. Then the target's rows are read. Then they are changed.
// At the end the position of the snapshot is stored, from which the applier goes on.
//
// A seed may be killed at any moment, and begun again: every change is conditional, and done once is as good as done twice. How far it has come
// stands in the stream.Seeding of the target partitions, so that a seed of hours does not begin anew; what is read after the
// interruption is of a newer snapshot, and the position stays that of the first one. Two that run at the same time do the same twice.
package seed
