// Package sim runs a whole cluster deterministically in one process, from one seed. It uses the
// production code of replica, meta, logstore, engine and the data server's control loop, over a
// simulated network, simulated clocks, and disks that lose unsynced data.
//
// This package is not meant for applications, which use package core/client.
//
//	World     time, the event queue, the only source of randomness, the trace
//	Cluster   machines (disk, clocks) and the Network between them
//	Process   one run of a node: events call the product's step functions
//	Actor     Load (clients), Faults, or a feature's own through Plan.Actors
//
// A run creates a table, then runs clients and faults for about 10 to 25 simulated seconds, with
// checkers watching throughout. It then ends all faults, waits for the cluster to heal, reads every
// row, compares all replicas, and checks the clients' history for linearizability.
//
// Not simulated are connections and framing (transport, rpc), the decoding of client requests, and
// races between goroutines. Tests with real processes cover those; see docs/testing.md.
//
// A process can run one world at a time, because a world replaces crypto/rand.Reader, from which
// raft draws its election timeouts.
//
// # Invariants
//
// (sim.V1) A seed always gives the same trace. Product code starts no goroutines, and uses only the
// world's clocks and randomness. Pebble flushes only on command, is waited for, and does not compact.
//
// (sim.V2) A crash keeps exactly what was synced, for both files and directories.
//
// (sim.V3) A failure names the checker that found it and the command that reproduces it.
package sim
