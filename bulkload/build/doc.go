// Package build creates bulk-load datasets from rows in any order. It sorts them by partition and
// key with bounded memory, and writes them with bulkload/set.
//
// This package is not meant for applications, which use package core/client.
//
//	source -> sorted chunk in memory -> run on disk -> merge by partition -> SSTables -> remote storage
//
// The sort is stable, so the rule for duplicate keys sees rows in input order. The local disk holds
// the rows once, and twice while more than 128 runs are merged into fewer.
package build
