package metaapi

import (
	"cmp"

	"github.com/pegasuskv/pegasus/core/keys"
)

// SplitPhase is the stage of a partition split.
type SplitPhase string

// The phases, in order.
const (
	// SplitPreparing: empty children are created. The table still has its old count.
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
	Job   string     `json:"job,omitempty"` // the job that began the split
	// Paused: no further parent is ordered to split.
	Paused bool `json:"paused,omitempty"`
	// ScanRefusalSeconds sets Table.RefuseScansUnix when the last child serves.
	ScanRefusalSeconds int64 `json:"scan_refusal_seconds,omitempty"`
	// Lineage sets the member numbers of the children apart from those of any other split. It is 0
	// below cluster version 4, where they have their parents' numbers.
	Lineage uint64 `json:"lineage,omitempty"`
}

// OriginalCount is the partition count that the table was created with.
func (t *Table) OriginalCount() int32 { return cmp.Or(t.OriginalPartitionCount, t.PartitionCount) }

// Dividing reports whether some partitions may still have the count before the running split.
func (t *Table) Dividing() bool { return t.Split != nil && t.Split.Phase == SplitDividing }

// SettledCount is the partition count that all partitions are known to have reached.
func (t *Table) SettledCount() int32 {
	if t.Dividing() {
		return t.Split.From
	}
	return t.PartitionCount
}

// SplitReport is a replica's split state.
type SplitReport struct {
	// Count is the replica's applied partition count, 0 if it has never been part of a split.
	Count int32 `json:"count,omitempty"`
	// Unborn: the replica is a child that has no state yet.
	Unborn bool `json:"unborn,omitempty"`
	// HoldsChild: the replica retains the rows of a child that has not been released.
	HoldsChild bool `json:"holds_child,omitempty"`
	// Foreign: the replica still has rows of other partitions to purge.
	Foreign bool `json:"foreign,omitempty"`
}

// SplitPartition orders the leader of a parent to split, or to release its child. Both can be
// repeated.
type SplitPartition struct {
	Partition keys.PartitionID `json:"partition"`
	Count     int32            `json:"count"` // after the split
	// Members are those of the child. There are none if the child already runs.
	Members []Member `json:"members,omitempty"`
	Release bool     `json:"release,omitempty"`
}
