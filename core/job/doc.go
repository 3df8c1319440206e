// Package job runs durable jobs: long operations, such as a backup, restore or bulk load, that
// survive the crash of any process, can be cancelled, and report the reason for their state.
//
// This package is not meant for applications, which use package core/client.
//
// A job is one row of the control plane's state. Each kind of job has a Runner. On the leader, the
// Board advances each job one step at a time:
//
//	Board.Step -> Runner.Step(job) -> changed job -> row (durable) -> next Step
//
// Blocking work implements Worker. Background turns it into a Runner with one goroutine per job.
//
// The caller must run one Board at a time, which the control plane's fence ensures, and give it a
// store that does not block.
//
// # Invariants
//
// (job.J1) A runner acts only on durable state: it sees a job again after its last change is
// written.
//
// (job.J2) Every state has a deadline. A job that exceeds it fails, with the state and the last Why
// in its reason, unless its runner implements Overdue. Background uses that to clean up first, and
// to keep retrying after the point of no return.
//
// (job.J3) A runner learns of a cancellation at its next step, and calls Job.Cancelled once it has
// cleaned up. After its point of no return it may finish instead.
//
// (job.J4) A done, failed or cancelled job never changes. It is deleted after Options.Keep.
//
// (job.J5) After a leader change each job resumes from its stored state, so steps must be
// repeatable.
package job
