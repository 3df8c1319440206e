// Package applier applies the stream of another cluster's table to a table of this cluster.
//
// This package is not meant for applications, which use package core/client.
//
// An Applier does so for one source partition. A Manager runs the appliers that belong on this
// node.
//
//	Source -> reader's rule (S1) -> position.Splitter -> lane per target partition -> Target (S2)
//	          StepRead                                   StepSend, concurrently
//
// A lane queues one item per record for its target partition. A request carries as many items as
// fit, and the target applies them in order as a pipeline. When a record brings a closed timestamp,
// partitions that got none of its rows get a position-only advance, so the positions of idle
// partitions follow at about one entry per second.
//
// StepRead and StepSend each do one step and start no goroutine, so a simulation can drive them.
// Run loops over both.
//
// # Invariants
//
// (applier.A1) An item leaves its lane only when the target confirms that its position is stored.
// After any failure the lane resends from the target's position; S2 makes redelivery harmless.
//
// (applier.A2) The stream is read from the lowest position of all lanes. So a crash loses only
// time, and two appliers of one source partition only waste work.
//
// (applier.A3) Nothing is skipped. A record that S1 rejects or that cannot be read stops the
// applier in a named State, with all earlier records applied. It then checks periodically whether
// the partition was resynced.
//
// (applier.A4) Queued data is bounded by Options.MaxBytes and Room, plus one response of the
// Source. A stalled target partition therefore eventually stalls the others that share its source
// log.
//
// (applier.A7) A target partition applies a child's stream only after its parent's split record,
// which is what gives it a position for the child. Every holder of the parent gets that record, or
// a seed marks both halves as incomplete there.
package applier
