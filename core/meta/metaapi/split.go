package metaapi

import "cmp"

// SplitPhase is the stage of a partition split.
type SplitPhase string

// The phases, in order.
const (
	// SplitPreparing: empty children are created. The table has its old count, and the split can be
	// cancelled.
	SplitPreparing SplitPhase = "preparing"
	// SplitDividing: the table has its new count, and parents hand rows to their children.
	SplitDividing SplitPhase = "dividing"
	// SplitPurging: all children serve, and replicas delete the rows that they no longer own.
	SplitPurging SplitPhase = "purging"
)

// TableSplit is a split in progress, which doubles the partition count From.
type TableSplit struct {
	From  int32      `json:"from"`
	Phase SplitPhase `json:"phase"`
}

// OriginalCount is the partition count that the table was created with.
func (t *Table) OriginalCount() int32 { return cmp.Or(t.OriginalPartitionCount, t.PartitionCount) }

// Dividing reports whether some partitions may still have the count before the running split.
func (t *Table) Dividing() bool { return t.Split != nil && t.Split.Phase == SplitDividing }
