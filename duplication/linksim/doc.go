// Package linksim runs two or three clusters that are linked with each other, in one process and from one seed: whole
// clusters of core/sim, each with clocks of its own that are up to ten seconds off, and between them the production code of publishers, appliers,
// seeds and the collection of tombstones, over topics that deliver late and twice.
//
// A run goes: start the clusters, make a table in each (with different partition counts), link them; let clients of all clusters write and
// delete the same hundred rows, some with a time to live, while nodes fail in every way that core/sim knows, and operators and Kafka do what they
// do to links (links.go); take the faults away, and wait until every partition has what the others had published by then. What the checkers say:
//
//   - converged: the digests of all tables are equal, tombstones and expired rows aside, with timetags; and no write is missing that a cluster has
//     acknowledged (model.go), but of one that was lost.
//   - kept: no row disappears from a cluster that had it, unless a client deleted or overwrote it, it
//     expired, or the operator confirmed the loss (kept.go).
//   - stream: no applier stops at a gap, an unreadable record, or the like, unless something was done that gives a reason. No position goes back but
//     by a seed.
//   - those of core/sim: invariants of the product, digests of replicas, leases, leaders.
//
// Three of four seeds have a disaster (disaster.go): the first cluster is rebuilt, restored from an old
// backup, rolled back, or gets another table, and is linked again: active-active, standby or one way.
//
// In many of the other runs the first cluster is lost (failover.go), dead or writing on: the others give it up, and from the moment at which a partition has
// confirmed that it takes nothing more of that cluster, it must not. They get from each other what they have of it. Mostly it comes back, and then
// all are equal in the end; else those that are left are.
//
// What stands in a control plane, and what its operators do, is played: see world.describe.
//
// As with core/sim, one world at a time runs in a process, and a seed that runs twice does the same.
package linksim
