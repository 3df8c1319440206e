// Package replica runs raft groups. A Group is one member of one partition's group; a Host runs all
// groups of a node.
//
// This package is not meant for applications, which use package core/client.
//
// # The write path
//
//	Propose  latch, evaluate over the overlay, stamp, append to the open entry  (caller)
//	worker   finalize the entry, propose it, send it to followers at once       (Host.StepRaft)
//	log      one synced batch for all groups, then the replies that need it     (logstore.Store.Step)
//	worker   a quorum has synced: the entry is committed                        (Host.StepRaft)
//	applier  one unsynced engine batch per run of committed entries, then Done  (Host.StepApply)
//
// The ingest of a bulk load waits for the disk, so the applier hands that group to Host.StepIngests
// and continues with the others.
//
// Only Host.Run starts goroutines, and clocks and randomness are parameters, so a test can step a
// whole cluster. At most one worker and one applier drive a Group at a time.
//
// # Components
//
// Group drives raft and the engine. Other state belongs to components, which have no pointer to the
// group; the proposer, which is the group's write path, is the exception.
//
//	barrier, checkpoints     the pause at a consistent cut, and the checkpoints taken there
//	loadSet                  the phases of bulk loads (applied state)
//	loader                   a load's files (staging), the writes concurrent with it (touchedSet),
//	                         and why the replica is stopped at an ingest (ingestState)
//	streamSet                positions and gaps of outgoing streams (applied state)
//	streamTracker            acknowledgements from sinks, and log retention
//	streamReader             the entries and rows that streams publish
//	linkPolicy               which rows from other clusters may be applied (applied state)
//	birth                    the first state of a split's child, in the parent (applied state)
//	splitState, purger       the keys that the replica serves, and the removal of the other rows
//	snapshotSender           when snapshots are sent, and the log that their receivers need
//	snapshotFiles, heldLog   making and sending a snapshot, and the log that goes with it
//	snapshotReceiver         admission and verification of incoming snapshots
//	verifier                 the search for damage in the replica's files
//	guardedEngine            the engine, and the lock under which it is replaced
//	lease, readIndexes       linearizable reads
//	quiet                    heartbeats of an idle group, without raft
//	seating                  its place in the heartbeats that nodes share
//	handover                 retries of a leadership transfer
//	inbox, applyQueue, appendQueue
//
// Host schedules the groups, and opens and closes them. These components have no pointer to the host:
//
//	disk, remains            the files of one replica, and what is readable if it does not open
//	dataDirs                 the data directories, and which of them has each replica
//	damageReporter           which disk is blamed for damage
//	promises                 how long followers support a lease, also across a restart
//
// To add a feature, give it a type of its own:
//
//  1. Put replicated state in metadata: read it in metadata.read, copy it in applier.edit, and route
//     its metadata key in applier.ownPut. Write the transitions as a pure function like loadSet.step.
//  2. Put volatile state in a field of Group that names its lock. Pass it its dependencies in
//     newGroup, and reset it in Group.loadMetadata (new engine) and Group.stepDown as needed.
//  3. Add a method of Group that proposes the entry with proposer.appendAlone.
//
// # Invariants
//
// (replica.P1) Timestamps of entries, and timetags of local writes, never decrease along the log.
// One lock (proposer.mu) covers stamping and appending, and apply asserts the order. A new leader
// starts above its whole log: every applied batch stores its largest timestamp.
//
// (replica.P2) An evaluation is applied only in the term in which it was made. An entry carries
// that term, and apply drops it if the raft entry has another; this depends on the entry alone. A
// new leader evaluates nothing before it has applied an entry of its own term, and proposals are
// never forwarded.
//
// (replica.P3) At most one member holds a lease. A lease counts from when the heartbeat that a
// quorum answered was sent, on a monotonic clock that includes suspended time. It is shorter than
// the election timeout by one tick and the drift bound, and is checked again after the read. A
// leader surrenders it for the rest of the term before a transfer. A replica opened from disk
// neither votes nor campaigns for one election timeout, because it has forgotten whose heartbeat it
// answered. Where nodes differ in timing, each follower's own timeout counts (promise.go).
//
// (replica.P4) The engine's directory determines what was applied. A snapshot's index, term and
// configuration are read from the checkpoint itself. Installing one replaces a single pointer file,
// and the log is reconciled with the engine at startup. A replica whose log and engine disagree is
// quarantined with the reason; the process continues.
//
// (replica.P5) A replica that may have forgotten votes or entries neither sends nor accepts
// messages until Group.Admit.
//
// (replica.P6) A leader gives up the moving half of its keys when it proposes a split, because the
// child may serve before this member has applied the entry. Writes are checked where they are
// appended, and reads after reading.
//
// (replica.P7) From the split entry until the child is released, the parent neither shows nor
// changes the rows that it gave away. Every state in between therefore yields the same child. The
// release follows only when every voter of the child has its own state. If the child already runs, the
// parent sets those rows aside before it applies the entry.
//
// (replica.P8) Ticks and heartbeats that would change nothing but raft's timers bypass raft. Before
// raft decides anything by those timers, it is given the messages and ticks that it missed.
//
// (replica.P9) A shared heartbeat stands for an ordinary one of each group that has a seat in its set.
// The answer is a promise of every follower that it does not list as having given up its seat. A
// seated follower's election timer stands still, and resumes from its last promise. A member leaves
// when its role, term or leader changes, when it is closed, and when its worker hangs; a leader also
// when the members change. Without a seat, a member uses ordinary heartbeats.
//
// (replica.P10) An impaired leader hands over by itself, but only to a less impaired voter, and only
// while a majority can sync its votes promptly. An impaired member campaigns after fitter ones have
// had their chance. Impairments affect who leads, never a lease or a vote (resign.go). A node whose
// certificate is about to be rejected counts as impaired, but hands over only once it is rejected.
//
// For C1 of docs/architecture.md, a paused leader applies and shows nothing after the barrier until
// it is released, times out or loses leadership. It confirms the barrier only if the pause was
// uninterrupted (cut.go).
//
// # Caller obligations
//
// Done and HostOptions callbacks must neither block nor call the group. A replica id is never reused.
package replica
