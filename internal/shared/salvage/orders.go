package salvage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// This file has what nodes and the control plane tell each other about replicas that have stopped.

// Condition is part of the report on a replica that has stopped, or knows no leader.
type Condition struct {
	Code errcode.Code `json:"code,omitempty"` // why it has stopped
	// Retired says that it is closed, and never runs again.
	Retired bool `json:"retired,omitempty"`
	// LogUnsure says that it may have acknowledged entries after the end of its log.
	LogUnsure bool `json:"log_unsure,omitempty"`
	// TrailIndex is the last committed entry of its newest timeline.
	TrailIndex uint64 `json:"trail_index,omitempty"`
	// SplitCount is the partition count in Table, if that was split.
	SplitCount int32 `json:"split_count,omitempty"`
	// Holes are the keys that the salvage which has made it could read nowhere.
	Holes Ranges `json:"holes,omitempty"`
	// Table is the descriptor in the files of a replica that is not open. It is sent only in Report.Tables.
	Table json.RawMessage `json:"-"`
}

// Equal compares the fields that are sent.
func (c *Condition) Equal(o *Condition) bool {
	return c.Code == o.Code && c.Retired == o.Retired && c.LogUnsure == o.LogUnsure && c.TrailIndex == o.TrailIndex && c.SplitCount == o.SplitCount &&
		slices.EqualFunc(c.Holes, o.Holes, func(a, b Range) bool { return bytes.Equal(a.From, b.From) && bytes.Equal(a.To, b.To) })
}

// Report is part of a heartbeat. A node that sends one obeys Orders.
type Report struct {
	// LostData says that the node has found its log incomplete at its start.
	LostData bool `json:"lost_data,omitempty"`
	// Tables are the descriptors in replicas that are not open, for a control plane that must be rebuilt.
	Tables []json.RawMessage `json:"tables,omitempty"`
	// Verified are the orders that have found no damage.
	Verified []Verify `json:"verified,omitempty"`
	// AbsentDirs are the missing data directories, while the node has logs of replicas that may be in them.
	AbsentDirs []string `json:"absent_dirs,omitempty"`
}

// Orders are part of a heartbeat's reply, and are repeated while they hold.
type Orders struct {
	Retire  []Retire  `json:"retire,omitempty"`
	Verify  []Verify  `json:"verify,omitempty"`
	Rebuild []Rebuild `json:"rebuild,omitempty"`
	// Discard allows the removal of replicas that were set aside.
	Discard []keys.ReplicaID `json:"discard,omitempty"`
	// BeginTimeline names idle leaders whose logs cannot be compared with a member's until they do that.
	BeginTimeline []keys.PartitionID `json:"begin_timeline,omitempty"`
}

// Position is that of a log entry.
type Position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Before reports whether raft would prefer a log that ends at o.
func (p Position) Before(o Position) bool {
	return p.Term < o.Term || p.Term == o.Term && p.Index < o.Index
}

// Retire closes a replica that has left its group, and keeps its files.
type Retire struct {
	Replica keys.ReplicaID `json:"replica"`
	// Aside is why it is set aside, if it is. With errcode.Ahead, the node does so only if the replica may
	// have writes with a later index or term than Kept, or if Kept is zero.
	Aside errcode.Code `json:"aside,omitempty"`
	Kept  Position     `json:"kept,omitzero"`
}

// Verify reads all files of a replica. Token tells the order from earlier ones.
type Verify struct {
	Replica keys.ReplicaID `json:"replica"`
	Token   int64          `json:"token"`
}

// Rebuild makes a new replica from a Merge, as the only voter of an epoch. The sources stay unchanged.
type Rebuild struct {
	Replica   keys.ReplicaID  `json:"replica"`
	Epoch     uint64          `json:"epoch"`
	Sources   []Source        `json:"sources"`
	SizeBytes uint64          `json:"size_bytes"`
	Table     json.RawMessage `json:"table"` // its descriptor, in case no source can read that
	// Count is the partition count that its splits are known to have reached, in case no source shows that.
	Count int32 `json:"count"`
}

// Source is a retired replica of the partition.
type Source struct {
	Node   keys.NodeID `json:"node"`
	Member uint64      `json:"member"`
	Epoch  uint64      `json:"epoch,omitempty"`
	// Parent is set instead for any replica of the partition that it is being split from.
	Parent *keys.PartitionID `json:"parent,omitempty"`
}

// Of returns the id of a partition's source.
func (s Source) Of(partition keys.PartitionID) keys.ReplicaID {
	return keys.ReplicaID{Partition: *cmp.Or(s.Parent, &partition), Member: s.Member}
}
