// Package handover moves the writes of a linked table between clusters: switchover, failover and
// failback. All three are a Job, which the control plane runs as a durable job (Worker) for the CLI
// and the admin API, and which linksim runs on simulated time.
//
// This package is not meant for applications, which use package core/client.
//
// A switchover loses no acknowledged write. The names are those of the switchover state in the admin API; package
// linkrole calls them Draining, Drained, Redirecting and Promoted, and has transcripts of all three jobs:
//
//	source   serving --- leaving ------------------------ left ---------- gone   (redirects clients)
//	                      | each partition logs that it    ^              ^
//	                      | is read-only                   |              |
//	target   read-only    +--> applies the log up to there +--> serving --+
//
// A draining source belongs to one run. If another run takes it over, the first can neither reopen
// it nor continue.
//
// A failover applies the backlog in Kafka, fences off the source, ends its streams in every
// partition, and opens the target. It loses the writes that the source had not published. A failback
// resyncs the returned cluster, which rolls those writes back, and then lifts the fence.
//
// # Invariants
//
// (handover.T1) In a switchover the target opens only after every partition of the source has
// logged that it is read-only, and the target has applied everything up to those entries.
//
// (handover.T2) The source is marked drained ("left") before the target opens, and never reopens by
// itself after that. Any earlier failure reopens it.
//
// (handover.T3) A job stores each step before it begins, and every step can be repeated.
//
// (handover.T4) A job may resume days later, so it checks that its purpose still holds. A resumed
// switchover only finishes or undoes a drain. A resumed failover does not fence a source that
// answers. A failover or failback stops if a later failover has replaced it.
//
// (handover.T5) Without Spec.Now, a failover fences the source only once a node of the target has
// found no unapplied row before the end offsets that Kafka had when the failover began; with mode:
// consistent, no further point that its group has too. If that is unknown it refuses. No clock takes
// part in the decision. An automatic failover goes ahead after 30 s without progress, within the
// bound of its witness (writelease.W4).
//
// (handover.T6) A job of several links checks all before it changes any. A failover fences all or
// none, and a switchover marks no source as drained before all are.
//
// (handover.T7) A fence stops a source that is still running. Without Spec.Now, a failover ends the
// streams only once it has applied the last write of each partition that the source still leads, or
// that has stalled. Before it ends them, it starts the job that saves what is left in Kafka, or
// arrives there until the failback.
package handover
