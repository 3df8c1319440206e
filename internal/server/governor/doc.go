// Package governor paces background work, such as backups and loads, by the latency of a node's
// foreground work.
//
// Its output is a speed: a factor for the base rates of the limiters that it drives. The controller
// computes it from one reading per Window, and has no clock or I/O of its own. Governor collects the
// readings and sets the limiters.
//
// Each Source has a baseline: the distribution of its latency while background work ran at the
// floor, or not at all. A percentile of the baseline, plus a tolerance, is a threshold. For p99, one
// operation in a hundred may exceed it. Background work slows down when this budget is overdrawn,
// and speeds up only when it has been earned back.
//
// # Invariants
//
// (governor.V1) Without foreground work, the speed is unlimited.
//
// (governor.V2) The speed is never below Floor, so background work always ends.
//
// (governor.V3) A baseline learns only at the floor, so faster background work cannot raise its own
// threshold. A baseline fades with time; the speed then returns to the floor until it is relearned.
//
// (governor.V4) Latency that rises as often near the floor as above it does not keep a long job at the floor.
package governor
