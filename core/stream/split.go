package stream

import (
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Split is the body of a record of KindSplit. The record's header still has the old partition
// count. Later records of the partition have the new one, and lack the rows of its child.
type Split struct {
	Partitions int32         `json:"partitions"` // the new count
	At         hlc.Timestamp `json:"at_micros"`  // of the entry; the child's entries are all later
}

// Split decodes the body of a record of KindSplit.
func (r *Record) Split() (s Split, err error) {
	if r.Kind != KindSplit {
		return s, fmt.Errorf("record %s of kind %d is not a split", r.Position, r.Kind)
	}
	if err = json.Unmarshal(r.Body, &s); err == nil && int64(s.Partitions) != 2*int64(r.Partitions) {
		err = fmt.Errorf("from %d to %d partitions, want twice as many", r.Partitions, s.Partitions)
	}
	if err != nil {
		return Split{}, fmt.Errorf("%w: record %s of a split: %w", ErrCorrupt, r.Position, err)
	}
	return s, nil
}

// Child is the partition that the next split of s creates.
func (s Source) Child() Source {
	s.Partition, s.Partitions = s.Partition+s.Partitions, 2*s.Partitions
	return s
}

// ChildStart is the position after which a child's stream begins, in its parent's generation.
func ChildStart(generation uint32) Position {
	return Position{Generation: generation, Epoch: 1, Index: 1}
}

// SplitLog is a Log whose partition may split. A replica.Group is one.
type SplitLog interface {
	Log
	// CountAt returns the partition count under which an entry was written, 0 if that is unknown.
	// A split entry has the old count. The result must be final up to the entry after the last one
	// that Entries has returned.
	CountAt(index uint64) int32
}

// SetCounts makes the cutter take each record's partition count from countAt (see SplitLog) instead
// of its Source, and emit a record of KindSplit where the count changes. The entry alone cannot
// show that, because replicas ignore a split entry whose guard fails.
func (c *Cutter) SetCounts(countAt func(index uint64) int32) { c.countAt = countAt }

// splitsAt sets the partition count for an entry's records, and reports whether the entry changes it.
func (c *Cutter) splitsAt(index uint64) bool {
	if c.countAt == nil {
		return false
	}
	count := c.countAt(index)
	if count == 0 {
		return false
	}
	c.source.Partitions = count
	return c.countAt(index+1) > count
}

// splitRecord returns the record of the split entry that has just been decoded.
func (c *Cutter) splitRecord(index uint64) ([]Record, error) {
	at := Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: index}
	if at.Compare(c.sent) <= 0 {
		return nil, nil
	}
	body, err := json.Marshal(Split{Partitions: 2 * c.source.Partitions, At: c.entry.HLC})
	h := Header{Version: Version, Kind: KindSplit, Last: true, Source: c.source, Position: at, Prev: c.prev}
	c.prev = at
	return []Record{{Header: h, Body: body}}, err
}

// joinSplit returns a placeholder for the entry of a split. A Cutter reads only its timestamp.
func joinSplit(r *Record) ([]byte, error) {
	s, err := r.Split()
	var b mutation.Builder
	return b.Seal(mutation.KindData, 0, s.At, 0), err
}

// KeyClass is the keys of one partition: those whose hash modulo Count is Index.
type KeyClass struct{ Index, Count int32 }

// Overlaps reports whether two classes have keys in common. An unknown Count of 0 overlaps all.
func (k KeyClass) Overlaps(o KeyClass) bool {
	if k.Count == 0 || o.Count == 0 {
		return true
	}
	step := keys.CommonCount(k.Count, o.Count)
	return k.Index%step == o.Index%step
}

// Contains reports whether o is k, or one of the partitions that splits of k lead to.
func (k KeyClass) Contains(o KeyClass) bool {
	return SplitsTo(k.Count, o.Count) && o.Index%k.Count == k.Index
}

// SplitsTo reports whether zero or more splits lead from one partition count to another.
func SplitsTo(from, to int32) bool {
	return from > 0 && to >= from && to%from == 0 && (to/from)&(to/from-1) == 0
}
