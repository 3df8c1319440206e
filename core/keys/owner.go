package keys

import "fmt"

// Owner says which keys a partition serves after its table has been split. A split doubles the
// count: parent p of N partitions hands the keys with hash mod 2N = p+N to its child p+N.
//
// It is stored as JSON in the replica's metadata key "owner" (docs/formats/engine.md).
type Owner struct {
	Index int32 `json:"index"`
	Count int32 `json:"count"`
	// Original is the table's partition count before its first split.
	Original int32 `json:"original"`
	// Splits are those in this partition's own log, oldest first. A new child has none.
	Splits []LogSplit `json:"splits,omitempty"`
	// Foreign is set while this replica still stores rows of other partitions, which readers must
	// skip. PurgeFrom is the key below which none are left. Both differ between replicas.
	Foreign   bool   `json:"foreign,omitempty"`
	PurgeFrom []byte `json:"purge_from,omitempty"`
}

// LogSplit is the log entry that doubled a partition's count.
type LogSplit struct {
	Index uint64 `json:"index"`
	From  int32  `json:"from"` // the count before it
}

// Check reports a record that no sequence of splits can have produced.
func (o Owner) Check() error {
	if o.Original < 1 || o.Count < o.Original || o.Count%o.Original != 0 || o.Index < 0 || o.Index >= o.Count {
		return fmt.Errorf("partition %d of %d cannot result from splitting a table with the partition count %d", o.Index, o.Count, o.Original)
	}
	return nil
}

// Owns reports whether requests for a hash belong to the partition.
func (o Owner) Owns(hash uint64) bool { return PartitionOf(hash, o.Count) == o.Index }

// Keeps reports whether a stored row belongs to the partition. It looks only at what splits have
// decided, so a row that a client once wrote to the wrong partition is kept by exactly one half.
func (o Owner) Keeps(key []byte) bool {
	return PartitionOf(RouteHash(key), o.Count)/o.Original == o.Index/o.Original
}

// CountAt returns the count under which a log entry was written. A split entry has the old one.
func (o Owner) CountAt(index uint64) int32 {
	for _, s := range o.Splits {
		if index <= s.Index {
			return s.From
		}
	}
	return o.Count
}

// ParentOf returns the partition that held a partition's rows before the split that led to count.
// That is the partition itself if it is in the lower half.
func ParentOf(index, count int32) int32 { return index % max(1, count/2) }

// CommonCount returns the greatest common divisor of two partition counts. A partition under one
// count shares keys with a partition under the other only if their indexes are equal modulo it.
func CommonCount(a, b int32) int32 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
