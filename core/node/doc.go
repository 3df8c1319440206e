// Package node is the data server. It serves clients from the node's replicas, and creates and
// removes replicas as the control plane orders.
//
// This package is not meant for applications, which use package core/client.
//
//	Handler.Serve: decode -> checks -> point read under the lease    (connection's goroutine)
//	                                -> the same, while reads are slow (workers, Handler.Run)
//	                                -> proposal, with a callback     (replica's goroutines)
//	                                -> long read, or without a lease (bounded pools, Handler.Run)
//	                                -> throttle delay, then as above (Handler.Run)
//	Node: heartbeat to the control plane -> orders, tables, addresses (Node.Run)
//
// Subpackages define the semantics of requests (kv), table settings (env), throttles (internal/quota),
// counters (metrics) and remote commands (command). Clocks and randomness are parameters, and each
// Run is a loop around step functions that a test can call. DESIGN.md gives the reasons.
//
// # Invariants
//
// (node.N1) Every request ends in exactly one Reply or Drop. Dropped are CLEAR_SCANNER, and the
// requests that an operator's switch or a table setting says to ignore.
//
// (node.N2) Handler.Serve waits for no other node, no queue, and no disk except in a point read,
// or for the rows that a swap's client has just read.
//
// (node.N3) Queued reads, delayed requests and open scans are bounded. At the first two bounds the
// client gets a busy error; at the third the oldest scan is closed.
//
// (node.N4) A read is answered only by a leader that held the lease, or was confirmed by a quorum,
// after reading the row. The exception is a request that allows any replica to answer.
//
// (node.N5) Checks run in the protocol's order, because clients tell a moved partition from a busy
// server by the first one that fails.
//
// (node.N6) Orders may be repeated, lost or late. One that no longer fits the state does nothing.
//
// (node.N7) A running node does not depend on the control plane. Addresses and tables survive a
// restart without it.
//
// (node.N8) After a start, no replica joins its group until the control plane has confirmed that the
// disk was not rolled back (replica.P5). Replicas that it quarantines never do.
//
// (node.N9) The keys of a request decide whether a partition serves it, whatever hash it carries.
// Reads are checked after reading, because a split hides rows (replica.P6).
//
// (node.N10) One table's requests do not keep another's from a worker, a place in a queue, or a
// processor.
//
// (node.N11) Writes to a hash key wait, in order, for the next attempt of a swap that has lost to one
// of them. Each waits at most half a second for each swap ahead of it.
//
// (node.N12) A write that leaves its connection to wait for the disk is proposed before every later
// write to its hash key, except the swap that N11 awaits.
package node
