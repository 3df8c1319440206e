// Package logstore stores the raft logs and hard states of all replicas of a node: recent changes in
// segment files, and what outlives those in one Pebble instance. Until Options.MayUpgrade allows
// segments (format 2), everything is in Pebble (format 1). DESIGN.md has the reasoning.
//
// This package is not meant for applications, which use package core/client.
//
// Append and Truncate add changes to a bounded queue and return. Step validates the queued changes,
// writes them as one batch with at most one sync, publishes the result to readers, and
// calls Done in queue order. Run repeats Step. Readers (raft.Storage) get positions, terms and
// recent entries from memory, within the node's byte budget, and older entries from disk.
//
// A change of only the commit index is acknowledged from memory, and written with the next batch or
// by Close. Raft relearns commit indexes after a crash. In format 2 the same holds for truncations.
//
// # Invariants
//
// (logstore.I1) A log's entries are contiguous from Truncated+1 to LastIndex, their terms never
// decrease, and Truncated <= HardState.Commit <= LastIndex. A write that would violate this is
// rejected and changes nothing.
//
// (logstore.I2) The hard state, reset and entries of one Write are in one batch, so a crash leaves
// all of them or none.
//
// (logstore.I3) For a Write with Sync, or one that changes the term or vote, Done(nil) is called
// after its batch is synced. Readers see it just before that call.
//
// (logstore.I4) Writing entries removes all entries after the last one written.
//
// (logstore.I5) After the first failed write or sync, nothing more reaches the disk, which stays as
// a crash would have left it. Nothing is retried, every later Done gets the error, and OnFatal is
// called once. A full disk is not a failure: the write waits for space (Store.Starved).
//
// (logstore.I6) Corruption yields an error, never a different entry: each record's checksum covers
// its key, which holds the replica and index. A corrupt record fails only its own log.
//
// (logstore.I7) Open never mistakes corruption inside the segments or Pebble's write-ahead log
// for a torn tail. DESIGN.md lists the limits.
//
// (logstore.I8) A segment is reused or removed only after a synced checkpoint has put into Pebble all
// that is needed of it. Pebble never has a change that the segments have not synced.
//
// (logstore.I9) A store that is salvaged from a corrupt one has only broken logs, and the sequence of a new
// store. The entries of each were once in that log together, and those up to its commit index are committed.
//
// # Caller's obligations
//
// Do not modify entries or hard states after passing them to Append. After ErrBusy, retry that
// Write before any later one for the same log, or abandon the log. Let Run return before calling
// Close. If Store.Sequence is lower than one seen earlier, the disk has lost acknowledged writes,
// and its replicas must not take part in raft again.
package logstore
