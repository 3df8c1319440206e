// Package linkrole decides the role of a table at one cluster from all its links, and has every
// transition of their stored state. It does no I/O and reads no clock: the control plane stores its
// results, and linksim and the exploration in test/topologies call the same functions.
//
// To learn a switchover, a failover and a failback, read the transcripts in testdata first.
//
// # Terms
//
// Each of a link's two clusters stores its own end, a Link. The peer is the cluster at the other end, and
// a third cluster is any other that the table is linked with. An end publishes its cluster's writes if it
// has a Stream, and receives the peer's writes if it has an Inbound.
//
// A link has one write token, which the links file gives to its source. A cluster is the writer only
// while it holds the tokens of all its links, so two linked clusters never both are, whatever a third
// one does. An active-active link has a token for each end. A token moves in three ways:
//
//	switchover  the writer drains, and hands its token over (Table.MoveToken)
//	claim       a cluster that is not the writer gives its token to the next one (Table.MoveToken with Claim)
//	failover    a cluster fences the holder off, waits for its write lease, and takes the token (Table.Fence)
//
// A failback follows a failover: the lost cluster rolls back the writes that its peer never received.
//
// # State machines
//
// The State of a Link consists of these machines. Each file begins with the transitions of its machine.
//
//	WriteToken       token.go     which end may write
//	Failover         failover.go  which end has fenced the other off, and whether the failback is done
//	Lease            lease.go     whether a strict fence can be relied on; package writelease has the leases
//	Resync           resync.go    which resync the link needs, and whether that may remove rows
//	ConsistentPoint  point.go     the point that a consistent target has reached
//	ThirdClusters    third.go     what this end does about the failovers of other links
//
// Operators' requests drive the machines, and so does the PeerState that each cluster requests from its
// peers every second (peerstate.go).
//
// # Invariants
//
// (linkrole.R1) Apart from a failover, a token is given up durably before it is taken. Of two
// concurrent claims at most one succeeds, because each marks both ends before it takes the token. From
// cluster version 4 on, a request that takes a token or lifts a fence names the state that its job has seen.
//
// (linkrole.R2) Under a strict fence, at most one end of a link may fence off the other: the one that
// has heard, since it last held the token, that the other holds it and needs a lease. A witness
// decides in place of that rule. Of several targets that are not linked with each other, only one may,
// and only after the others have confirmed that.
//
// (linkrole.R3) The holder of a token drops a strict fence only after its peer has stopped relying on
// the fence, and the peer removes the link only after that, and not if that would leave two writers
// which a third cluster connects. Applying a file never moves such a token, and one that drops
// the fence opens the peer only after the holder has dropped the fence too.
//
// (linkrole.R4) A standby that hears of a third cluster's failover stops applying the lost cluster,
// and resyncs with the new writer. It resyncs from the lost cluster after the failback, also if it has
// missed the failover. Neither changes a token. Two clusters also resync from each other when they remove
// their links to a writer without a failover. A cluster that cannot hear of these events is asked to resync.
//
// (linkrole.R5) A failover outlives the removal of its link, while the lost cluster keeps its own part or was
// rebuilt. Applying the link again continues the failover, unless on_existing gives up the rows here.
//
// (linkrole.R6) A cluster that hears that a successor is linked in its place gives up its token, and takes none.
//
// An operator can override R2 and R3, with a flag that does nothing else.
package linkrole
