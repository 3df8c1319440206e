// Package verify compares a table of one cluster with its copy in another one, while both are written, and names the keys that differ.
//
//	frontier T of both sides -> digests of the rows up to T, by ranges -> ranges that differ, down to a few rows
//	                         -> keys that differ -> second look, at a later frontier -> differences
//
// A digest travels instead of the rows, so what is equal costs a scan on each side and hardly any traffic. Partition counts need not be equal: of
// each pair of partitions that have keys in common, each side digests the rows that the other one has too. The side with fewer partitions
// is read once, with the digests of all its counterparts apart; the other one once for each counterpart, which is once where one
// count divides the other.
//
// What is in flight is no difference:
//
//	(V1) A first look leaves out what was written after T, and whatever differs all the same is only suspected.
//	(V2) A suspect is a difference when the newer of its two rows was written at O up to time t, the side that has the older one has by then
//	     got everything of O up to t, and the side that has the newer one has it before and after the older one was read. Two rows with one
//	     timetag and different contents are a difference at once.
//	(V3) What a reader does not see is equal to nothing: tombstones and expired rows are not compared, as of a time that neither side's
//	     sweep has passed.
//	(V4) What the target has of another source, of which this one gets nothing, is no difference where it is the newer row.
//	(V5) A repair removes or rolls back a row only if the source's history covers it (stream.S6).
//
// A row whose side can't say that it has everything stays undecided until it can, or patience ends; that is said, and is no success.
//
// Repair makes the target's row what the source's is, timetag included, on condition that it is still the row that was compared.
package verify
