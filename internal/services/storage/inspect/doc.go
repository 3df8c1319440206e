// Package inspect reads the raft logs and rows in the data directory of a stopped node.
//
// (inspect.N1) A directory that a node is using is rejected.
//
// (inspect.N2) Rows are opened read-only. The log store replays its unflushed writes, as it does
// when a node starts, and changes nothing else.
//
// (inspect.N3) Damage is reported and skipped, so one bad replica does not hide the others.
package inspect
