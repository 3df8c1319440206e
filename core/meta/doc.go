// Package meta is the control plane. It knows which tables exist, which node has which replica and
// which replica leads, and it decides what must change. It runs in every process with the meta
// role; the raft leader decides, and the other members redirect to it.
//
// This package is not meant for applications, which use package core/client.
//
//	heartbeat -> observed state (memory)  \
//	                                       > reconcile -> stored rows -> orders in heartbeat replies
//	client RPC, HTTP -> command queue     /
//
// Durable state is the rows of the group (Store), loaded when a member becomes leader. Everything
// else comes from heartbeats, and a new leader learns it again. Decisions depend only on these two,
// so losing the leader between any two writes costs only time. DESIGN.md gives the reasons.
//
// # Components
//
// A leader's volatile state belongs to components. Each knows only those listed before it.
//
//	liveness          which nodes are alive; admission of heartbeats
//	partitionTracker  leaders, configurations, routing and health of partitions
//	balancer          operators and their steps, planned by package placement
//	splitter          the phases of partition splits, and their orders
//	links.Leader      links, change feeds and the pair (internal/links)
//
// To add one, create it in Service.begin, and call it from leading.reconcile if it writes rows. The
// routes and bodies of /api/v1 are declared in internal/admin.
//
// # Invariants
//
// (meta.M1) There is one writer. Every write is conditional on the fence row that its leader wrote
// at the take-over, so a deposed leader changes nothing.
//
// (meta.M2) Memory shows only durable state. After a write with an unknown outcome, the leader
// writes a new fence and reloads the state.
//
// (meta.M3) A replica that a node once had is never recreated from the initial members. A member
// belongs to one generation of its node, and is lost if the node's disk is replaced or rolled back,
// or if its confirmed replica disappears. Lost members are replaced under new numbers.
//
// (meta.M4) Orders are idempotent, and are repeated until reports show their effect. A step names
// the configuration that it was decided for.
//
// (meta.M5) Member numbers and table ids are never reused. A control plane on old disks may repeat a
// table id, but from cluster version 4 on, the two tables share no member number.
//
// (meta.M6) A replica is deleted only if neither the newest known configuration nor the pending
// operator has it, or if its table has expired. A learner whose addition was aborted may be deleted
// although the addition still commits, and then counts as lost. This cannot happen to a voter: a
// promotion names the configuration in which meta saw the learner.
//
// (meta.M7) Clients are told the leader with the newest term in the newest epoch. The newest
// configuration is the one with the highest index.
//
// (meta.M8) A link, and the streams that its table publishes and receives, change in one write.
// Stream generations are never reused. Ids of remote clusters are checked before anything of them
// is stored. The rest of a link's configuration belongs to the features, and is stored unread.
//
// (meta.M9) A cluster that has fenced off another accepts no writes until every write lease that it
// granted has expired, by its own clock and with a margin for drift. A new leader assumes that a
// lease was granted at its take-over. A witness adds writelease.W1.
//
// (meta.M10) A consistent point is durable before any node applies records after the previous one,
// and all records up to it have been seen in a Kafka that outlives the source. So a step can always
// be finished. Once the source is fenced off no further point is chosen, and the table accepts
// writes when the last step has ended. That step does not wait for a partition with an unfinished
// resync, and the table is then at no point. The links of a group get their next point in one write,
// and none while a failover of one of them is unfinished.
//
// (meta.M11) A table's partition count is raised only when the rows of all children exist, and a
// child never has initial members: it would start empty and serve. Until a child has had a leader,
// neither it nor its parent changes members, and clients are sent to the parent's leader.
//
// (meta.M12) A change of rows and its events are one write, so the event log has exactly the changes
// that took effect.
//
// (meta.M13) A partition that is not on the agenda needs neither a write nor an order: its row has
// nothing under way, no newer configuration was reported, and no replica of it is missing or damaged.
//
// (meta.M14) A partition is recovered without an operator only from a replica that provably has every
// committed entry, and only while no other member can run unseen.
//
// (meta.M15) Beyond meta.M6, a replica with rows is deleted only after a voter has been verified since it
// left, or has verified the snapshot that replaces it. One that may have rows which its partition lacks
// is deleted only on an operator's word.
//
// # Caller obligations
//
// The Store must fail a fenced write if the fence row differs. Step must run at least once a second
// (Run does that), and callbacks must not block. All methods of Service are safe for concurrent use.
package meta
