// Package pairing keeps the catalogs of two paired clusters equal: their tables, envs, grants, tokens,
// backup schedules and feeds. It does no I/O and reads no clock, so the control plane and the
// exploration in test/topologies run the same functions.
//
// One cluster owns the catalog. Record judges each change that an operator asks for. Every second each
// cluster reads the other's admin.Catalog, and Site.Plan returns the steps that follow. Neither cluster
// writes to the other. Whole catalogs travel instead of a log, so an outage of any length needs no
// retention, and each step can be repeated.
//
// A member is a table of the pair. It is joining until it takes part in the pair's failovers. The peer is the other
// cluster. A term counts the changes of the owner, and a revision identifies a state of the owner's catalog.
//
// Rows and write tokens are left to ordinary links, one for each table. The cluster that gets the copy
// adds its part first, so that the writer never waits for its first lease.
//
// # Invariants
//
// (pairing.P1) The catalog follows the write tokens. An owner accepts changes only while it is the writer
// of all tables, and has their leases. The other cluster takes the catalog only once it is their writer. Unless
// the owner is lost, it first applies the owner's last catalog.
//
// (pairing.P2) Either cluster accepts a revocation at any time, and records it. The records travel both ways,
// and end the access wherever they are new. A cluster applies a catalog only if its owner has all of them.
//
// (pairing.P3) A linked table is dropped only on the owner's record of its drop, never because a catalog
// lacks it. It can then be recalled for this cluster's usual time.
//
// (pairing.P4) A new table is joining until its copy is current and the owner is its writer. It neither
// takes part in a failover of the pair, nor prevents one. Until it has a link, only the owner that has
// created it accepts its writes. The standby lets it join first. If the other tables move before the owner
// has followed, it is joining again at both clusters, and the new owner fetches its writes.
//
// (pairing.P5) A pair begins only if neither cluster has had an owner, so a rebuilt cluster follows. A
// catalog is ignored if it does not continue the one applied.
package pairing
