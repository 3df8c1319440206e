// Package sst reads RocksDB's files in pure Go: block-based tables of format 0 to 6, with every
// checksum type and with no, Snappy, zlib, LZ4 or Zstandard compression, and the manifest that
// lists the tables of a database.
//
// This package is not meant for applications, which use package core/client.
//
// Files are untrusted. Lengths are checked before memory is allocated, and a wrong one is
// ErrCorrupt. Unsupported features (merges, range deletions, blob files, dictionaries) give
// ErrUnsupported, never wrong rows.
package sst
