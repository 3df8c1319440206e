// Package export defines how rows and row digests leave a partition outside its stream. Initial
// sync, verification and repair use this direct path between clusters. The package has the format
// (docs/formats/export.md), the queries and the client; core/node serves them.
//
// This package is not meant for applications, which use package core/client.
//
// An export holds the rows of one snapshot of a partition's leader, in key order, including
// tombstones and expired rows. Its header describes the snapshot.
//
// An interrupted export resumes from the last covered key, out of a newer snapshot. Readers must
// keep using the first header. Records between the two snapshots are then delivered again, which
// last-write-wins makes harmless. The later position would skip them for the keys read first.
//
// # Invariants
//
// (export.X1) Header, rows and trailer come from one snapshot, taken by a leader whose lease was
// still valid afterwards. Every later leader has all of it.
//
// (export.X2) Header.Streams gives, per stream, the position after which a reader of these rows
// must resume: the snapshot's index. The snapshot contains every record up to it.
//
// (export.X3) Every write by clients of cluster O up to Header.Vector(O) is in the snapshot: as the
// row, its replacement or its absence. A filtered link delivers only some of those writes;
// Header.VectorFor accounts for that.
//
// (export.X4) Each frame states up to which key it covers the partition. A key in that range that
// is not in the frame is not in the snapshot.
package export
