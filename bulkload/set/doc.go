// Package set is the format of a bulk-load dataset: a folder of remote storage with SSTables for
// each partition, and a manifest that is written last. docs/formats/bulkload.md describes it.
//
// This package is not meant for applications, which use package core/client.
//
// Writer creates a dataset. To ingest one, read its manifest with Read, copy a file with Fetch, and
// iterate over its rows with ReadRows. Datasets are untrusted input. Goroutines that a call starts
// have ended when it returns.
//
// # Invariants
//
// (set.B1) A manifest that Read returns is consistent: its files are below the dataset's folder,
// their key ranges are ordered, disjoint and in the right partitions, and its counts add up.
//
// (set.B2) ReadRows yields only checked rows: puts, in order, within the file's range and
// partition. The file is known to match the manifest only after ReadRows has returned nil.
//
// (set.B3) A defect of a dataset is ErrInvalid, and names the file and the remedy. Storage errors
// are not ErrInvalid, because a retry may succeed.
//
// (set.B4) Resume continues only from a checkpoint of the same input whose tables are all stored. A
// checkpoint is written after its tables, and removed before them.
package set
