// Package digest defines the row digest used by everything that compares two copies of a table. See
// docs/formats/digest.md for the format and test vectors.
//
// This package is not meant for applications, which use package core/client.
//
// A digest is the sum, modulo 2^128, of one number per row. It is thus independent of row order and
// partitioning, a row is added or removed with one addition, and digests of disjoint sets add up. A
// row's number comes from a SHA-256 of its small fields and the XXH64 of its user data, which is
// cheap on any CPU.
//
// # Invariants
//
// (digest.D1) Only rows that are live at a given time count: no tombstones, and no rows that expire
// at or before it. The stored digest, which compares disk contents, counts every row.
//
// (digest.D2) The full digest covers hash key, sort key, expiry, timetag and user data. The content
// digest omits the timetag.
//
// (digest.D3) Variable-length fields are prefixed with their length, so field boundaries are
// unambiguous.
package digest
