// Package protection answers, for each table, what would be lost if the cluster's site were lost now,
// and which times can be restored. The control plane's leader serves its answers to the web console
// and to `pegasus cluster protection`.
//
// A Monitor collects facts from three places: the control plane, the control planes of linked
// clusters, and the backup folders. Remote places are read in the background and only on demand, so
// the load on them does not depend on the number of callers, and is zero without any unless a
// table has a recovery point objective. The verdict on
// a table is a pure function of the facts.
//
// # Invariants
//
// (protection.R1) A copy counts only if the place that holds it has confirmed it recently: the target
// of a link, or the folder of a backup. The record of a successful job proves nothing.
//
// (protection.R2) Copies belong to a table's id. A table that takes over a name inherits nothing.
//
// (protection.R3) An outdated reading overstates the loss, because ages are counted up to now. A copy
// that has been deleted or found damaged counts for at most maxPause plus validFor. Damage that keeps
// a file's size is noticed only by a verification, a restore test or a restore.
//
// (protection.R4) What a folder can restore is the answer of its archive.Planner, which restores use too.
package protection
