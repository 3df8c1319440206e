// Package salvage merges the readable parts of a partition's stopped replicas. It does no I/O of its own.
//
// Each copy has its rows as of some log index, with holes where blocks are unreadable, and a log. Entries
// are plain puts and deletes, so replaying one over a later state does no harm. A Merge therefore takes
// each key from any copy that can read it, and lays over that the entries which the oldest copy lacks.
//
// (salvage.G1) Outside the holes that a Merge reports, its rows and then its Tail give exactly the state at
// the end of the most advanced log. Inside them, it has the newest version that some copy can read.
//
// The caller passes only copies whose applied entries belong to one history, as far as their readable timelines
// tell. If the logs contradict that, or cannot make up for unreadable timelines, all keys are one hole.
package salvage
