package stream

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Seeding is the state of a sync (an initial sync or a resync) from one source partition to one
// target partition. The target stores it in a metadata key until the next sync replaces it.
//
// (S4) A row that the source no longer has was deleted. From the start of the sync, the target
// drops a received mutation if the sync covers its key, and its timestamp is at or below its
// origin's entry in Vector: either the sync copies that mutation, or the source has seen it
// overwritten or deleted.
type Seeding struct {
	Source     PartitionOf `json:"source"`
	Partitions int32       `json:"partitions"` // of the source's table; a split record doubles it
	// Prefixes limits the sync to hash keys with these prefixes. Empty means all keys.
	Prefixes [][]byte `json:"prefixes,omitempty"`
	// Begun is the target's clock when the sync's first attempt began. Rows written later are never
	// mistaken for rows that the table had before it was linked.
	Begun hlc.Timestamp `json:"begun"`
	// Position and Closed are those of the oldest source snapshot that the rows come from. The
	// target stores them when the sync finishes.
	Position Position      `json:"position"`
	Closed   hlc.Timestamp `json:"closed"`
	// Newest is the position of the newest snapshot. Some rows may be ahead of Position, up to here.
	Newest Position `json:"newest,omitzero"`
	// Trail identifies the history of that snapshot, zero if the source has no timelines.
	Trail Trail `json:"trail,omitzero"`
	// Vector has, for each origin cluster, the time up to which the snapshot has all its writes.
	Vector []Origin `json:"vector,omitempty"`
	// Restored is when the source was restored to an older state, or 0. The source is authoritative
	// for all writes up to that time, from any cluster.
	Restored hlc.Timestamp `json:"restored,omitempty"`
	// Next is the resume key: the rows below it have been synced.
	Next []byte `json:"next,omitempty"`
	// Done is set once all rows are synced and the position is stored.
	Done bool `json:"done,omitempty"`
	// Yield is the control plane's count of the failovers that fenced off the target. The sync with
	// that count rolls back the target's own writes that the source never received.
	Yield int64 `json:"yield,omitempty"`
	// Yielded is the Yield of the newest sync that had finished when this one began. Rollbacks up
	// to that count are not repeated.
	Yielded int64 `json:"yielded,omitempty"`
	// Number identifies the sync that the target's control plane requested; see metaapi.Inbound. If
	// the source has been fenced off since, the sync copies nothing.
	Number int64 `json:"number,omitempty"`
	// Version increases with each stored state, across syncs, so that a delayed update cannot
	// replace a newer one.
	Version int64 `json:"version,omitempty"`
	// First is set if no sync from this source has finished here before.
	First bool `json:"first,omitempty"`
	// WasEmpty is set if the target had never had a row before this sync, which is its first. It needs cluster version 5.
	WasEmpty bool `json:"was_empty,omitempty"`
	// MissedSplit is set if Partitions was raised without the split record, which makes the
	// position unusable until the next sync. See SkippedSplits.
	MissedSplit bool `json:"missed_split,omitempty"`

	Lineage
}

// SeedID identifies the sync that a request belongs to. Begun is 0 in requests of earlier releases.
type SeedID struct {
	Source PartitionOf
	Begun  hlc.Timestamp
}

// Origin is a vector entry: all writes of the cluster's own clients up to Closed are present.
type Origin struct {
	Cluster uint8         `json:"cluster"`
	Closed  hlc.Timestamp `json:"closed"`
}

// VectorOf converts a map to the form of Seeding.Vector, sorted by cluster.
func VectorOf(v map[uint8]hlc.Timestamp) []Origin {
	var out []Origin
	for c, t := range v {
		out = append(out, Origin{c, t})
	}
	slices.SortFunc(out, func(a, b Origin) int { return int(a.Cluster) - int(b.Cluster) })
	return out
}

// Bound returns the time up to which the source is authoritative for an origin's rows, or 0. Rows
// without an origin, as a load may create, count as arbitrarily old.
func (s *Seeding) Bound(origin uint8) hlc.Timestamp {
	for _, o := range s.Vector {
		if o.Cluster == origin {
			return max(o.Closed, s.Restored)
		}
	}
	return s.Restored
}

// Covers reports whether the sync is authoritative for a row with this key and timetag (S4).
func (s *Seeding) Covers(key []byte, tag hlc.Timetag) bool {
	bound := s.Bound(tag.Cluster())
	return bound != 0 && tag.Timestamp() <= bound && s.Takes(key)
}

// Takes reports whether the sync includes this key.
func (s *Seeding) Takes(key []byte) bool {
	hashKey, sortKey, err := keys.Split(key)
	if err != nil || s.Partitions <= 0 || keys.PartitionOf(keys.Hash(keys.RouteKey(hashKey, sortKey)), s.Partitions) != s.Source.Partition {
		return false
	}
	if len(s.Prefixes) == 0 {
		return true
	}
	return slices.ContainsFunc(s.Prefixes, func(p []byte) bool { return len(hashKey) >= len(p) && string(hashKey[:len(p)]) == string(p) })
}

// Brings reports whether the sync includes all hash keys that begin with one of prefixes. Empty
// prefixes mean all keys.
func (s *Seeding) Brings(prefixes [][]byte) bool {
	if len(s.Prefixes) == 0 || len(prefixes) == 0 {
		return len(s.Prefixes) == 0
	}
	return !slices.ContainsFunc(prefixes, func(p []byte) bool {
		return !slices.ContainsFunc(s.Prefixes, func(q []byte) bool { return bytes.HasPrefix(p, q) })
	})
}

// Check validates a Seeding that was received in a request.
func (s *Seeding) Check() error {
	switch {
	case s.Source.Cluster == 0 || s.Source.Cluster > hlc.MaxClusterID:
		return fmt.Errorf("sync from cluster %d: ids range from 1 to %d", s.Source.Cluster, hlc.MaxClusterID)
	case s.Source.Table <= 0 || s.Partitions <= 0 || s.Source.Partition < 0 || s.Source.Partition >= s.Partitions:
		return fmt.Errorf("sync from table %d, partition %d of %d: there is no such partition", s.Source.Table, s.Source.Partition, s.Partitions)
	case s.Closed > hlc.MaxTimestamp || len(s.Vector) > hlc.MaxClusterID || s.Position.Generation == math.MaxUint32:
		return fmt.Errorf("sync from %s: invalid position or vector", s.Source)
	}
	return nil
}

// Class returns the keys of the source partition.
func (s *Seeding) Class() KeyClass { return KeyClass{s.Source.Partition, s.Partitions} }

// versionsPerSplit exceeds the number of states that one sync can store, so a sync that began
// before a split cannot replace the states stored after it.
const versionsPerSplit = 1 << 32

// Halves returns the records of the source partition and of its child after a split.
func (s *Seeding) Halves() (parent, child Seeding) {
	parent = *s
	parent.Partitions, parent.Version = 2*s.Partitions, s.Version+versionsPerSplit
	child = parent
	child.Source.Partition += s.Partitions
	child.Trail = Trail{}
	return parent, child
}

// SkippedSplits announces that a source partition is about to be synced under the partition count
// To. A position that covers the partition under a lower count will never get its split records.
// The target divides that position as the records would have, and marks all parts with
// Seeding.MissedSplit.
type SkippedSplits struct {
	Source   PartitionOf `json:"source"`
	Original int32       `json:"original"` // of the source's table
	From     int32       `json:"from"`     // the lowest count under which the link has the partition
	To       int32       `json:"to"`
}

// Check returns an error if the source is invalid, or no splits lead from Original through From to To.
func (s *SkippedSplits) Check() error {
	if s.Source.Cluster == 0 || s.Source.Cluster > hlc.MaxClusterID || s.Source.Table <= 0 || s.Source.Partition < 0 ||
		s.Source.Partition >= s.From || !SplitsTo(s.Original, s.From) || !SplitsTo(s.From, s.To) {
		return fmt.Errorf("source partition %s: no splits lead from %d through %d to %d partitions", s.Source, s.Original, s.From, s.To)
	}
	return nil
}
