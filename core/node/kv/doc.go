// Package kv defines the semantics of each data request. It has no sockets, goroutines or clock, and
// knows nothing of leaders or leases: the caller decides whether a replica may answer.
//
// This package is not meant for applications, which use package core/client.
//
// A read fills its response from one state of a partition (Rows, or a replica.Reader for single
// rows). A write resolves to puts and deletes with an absolute expiry. The request's bytes must stay
// unchanged until it is answered, except for scans, which copy what they keep.
//
// # Invariants
//
// (kv.K1) Tombstones are invisible: they are not returned, count against no limit, and do not make
// a response incomplete. Expired rows are not returned, but do count.
//
// (kv.K2) A write yields at most one mutation per key: the last in the request's order.
//
// (kv.K3) A write that fails validation or its check yields no mutations.
//
// (kv.K4) A response never aliases storage, so it outlives the iterator. It may alias the request.
//
// (kv.K5) Every iteration is bounded by rows visited, bytes returned and time. Only the time limit
// covers tombstones.
//
// (kv.K6) One request at a time uses a scan context. Its id is random, positive and never reused.
//
// (kv.K7) Clients continue a range behind its last row. So a range that has found none searches on
// for a second, beyond its limit of rows, and then says where it has stopped.
package kv
