// Package writelease decides which cluster of a link with a strict fence may accept writes. It does
// no I/O and reads no clock, so the control plane, the witness and linksim run the same code.
//
// The writer needs a lease from either its standby or the link's witness, and asks both every
// second. So it survives the loss of one of them. Each cluster has a Site for the link, and the
// witness has an Arbiter.
//
//	standby                               witness
//	  has not heard the writer for a lease
//	  applies what Kafka has
//	  stops granting, and claims -------->  has not heard it either, and the loss is in bounds
//	                             <--------  stores its promise, and stops granting
//	  stores its fence, and reports it -->  stores the fence
//	                             <--------  says when its last lease ends
//	  waits for both leases, and reports ->  still has the fence
//	  opens
//
// A manual failover begins with the standby's fence. Only durations pass between the three, and the
// loss compares two timestamps of the writer, so their clocks need not agree.
//
// # Invariants
//
// (writelease.W1) A cluster opens after a failover only when it and the witness have both durably
// stopped granting, and their last leases have expired, with a margin for drift. Whoever starts
// assumes that it has just granted one.
//
// (writelease.W2) A witness takes part in a link only after both clusters have repeated a round
// that began after the last change of either's enrolment. So an empty or replaced witness first
// learns of any fence. Clusters believe only the witness whose ID they have stored.
//
// (writelease.W3) Only the cluster that made a fence can lift it, by a report that is provably
// newer: it has the fence's number, or repeats the round of the promise.
//
// (writelease.W4) The witness agrees to a claim only if the writer's clock at the end of its last
// lease is known, and is within the configured loss of the standby's recovery point.
//
// (writelease.W5) A cluster that has heard of other terms at its peer takes no lease from the witness,
// and makes no claim: the peer may write without a lease, or fail over without the witness. When
// the terms agree again, the peer counts as having just been granted a lease.
//
// (writelease.W6) Any start of a witness may be on an old copy of its ledger. A sequence number cannot
// show that, because a writer that was cut off has seen nothing newer than the copy. So until the
// standby has reported without a fence, the witness only renews a lease that has not expired. And the
// standby opens only on a verdict from after the end of all leases, which leaves none to renew. A
// standby below cluster version 4 may open earlier, so its writer takes no such renewal.
package writelease
