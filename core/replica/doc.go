// Package replica runs raft groups: one Group is one member of one partition's group, a Host runs all groups of a node.
//
// # How a write moves
//
//	Propose: latch -> evaluate over the overlay -> stamp and append to the open entry          (caller's goroutine)
//	worker:  seal the entry, raft proposes it, appends leave for the followers at once          (Host.StepRaft)
//	log:     one synced batch for all groups of the node, then the replies that rely on it      (logstore.Store.Step)
//	worker:  a quorum has synced: the entry is committed
//	applier: one unsynced engine batch per run of committed entries, then Done                  (Host.StepApply)
//
// The applier stops a group at the ingest of a load, which waits for the disk, and goes on with the others. Host.StepIngests carries it out.
//
// Nothing here starts a goroutine outside Host.Run, reads a clock or a random source that was not given: a test can step a whole
// cluster. A Group is driven by at most one worker and at most one applier at a time.
//
// # Promises
//
// (P1) One place per group stamps and appends (proposer.mu): the timetags of own writes and the timestamps of entries never
// decrease along the log; apply asserts it. A new leader starts above everything in its log, because it evaluates nothing before
// it has applied an entry of its own term, and every applied batch carries the largest timestamp as an own record.
//
// (P2) No stale evaluation is applied: an entry carries the term in which it was evaluated, apply drops it where that differs
// from the term of the raft entry. Nothing is forwarded to another leader. Whether an entry is dropped depends on the entry alone.
//
// (P3) A lease is counted from the moment at which the heartbeat that a quorum answered was sent, on a monotonic clock that goes on
// while the machine is suspended, and is shorter than the election time-out by one tick and the drift bound. It is checked again after
// the value was read. A leader gives it up for the rest of its term before it lets another member campaign. A replica that was opened
// from disk neither votes nor campaigns for one whole election time-out, since it does not remember whose heartbeat it answered.
// Nodes may differ in their timing: the time-out that counts is the one each follower had when it answered (promise.go).
//
// (P4) The engine's directory is the truth about what was applied. A snapshot's index, term and configuration are read from the
// checkpoint itself; the swap is the replacement of one pointer file, and the log is brought to the engine at start. A replica
// whose two stores do not fit together is quarantined with the reason; it never panics the process.
//
// (P5) Nothing leaves a replica whose memory may have gaps: behind the gate (see Group.Admit) it sends no message and takes none in.
//
// (C1) A leader that stands at the barrier of a cut applies nothing behind it and shows nothing of it, until it is released, gives up or loses the
// leadership; it confirms the barrier only if it has stood without a break. See cut.go.
//
// # What the caller owes
//
// Done callbacks and HostOptions callbacks must not block and must not call back into the group. A replica id is never used twice.
package replica
