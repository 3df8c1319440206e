package stream

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Seeding is the seed of one source partition at one target partition: an own record of the target partition, from the start of the seed
// until the next one replaces it.
//
// (S4) What the seed's source does not have any more is gone. From the start of the seed on, a received mutation of an origin that stands in
// the vector, at or below what stands there, is dropped if it belongs to what the seed covers: it is in the seed, or the source has seen
// it replaced or deleted.
type Seeding struct {
	Source     PartitionOf `json:"source"`
	Partitions int32       `json:"partitions"` // of the source's table; a split record doubles it
	// Prefixes of hash keys that the seed brings, none = all.
	Prefixes [][]byte `json:"prefixes,omitempty"`
	// Begun is the target's clock when the first attempt of the seed began. Rows that were written later are never taken for what the table
	// held before it was linked.
	Begun hlc.Timestamp `json:"begun"`
	// Position and Closed are those of the oldest snapshot that the rows come from: what the target holds when the seed is done.
	Position Position      `json:"position"`
	Closed   hlc.Timestamp `json:"closed"`
	// Newest is that of the newest snapshot: up to there some rows may be ahead of Position.
	Newest Position `json:"newest,omitzero"`
	// Trail identifies the history of that snapshot, zero if the source has no timelines.
	Trail Trail `json:"trail,omitzero"`
	// Vector is, by origin, up to where the snapshot has everything.
	Vector []Origin `json:"vector,omitempty"`
	// Restored: the source was set back to an older state then. It has decided about all that was written up to that moment, by whomever.
	Restored hlc.Timestamp `json:"restored,omitempty"`
	// Next: the rows below are seeded.
	Next []byte `json:"next,omitempty"`
	// Done: all rows are seeded and the position is set.
	Done bool `json:"done,omitempty"`
	// Yield counts how often the target was given up while it was away, as its control plane does: rows of its own that the source never got
	// gave way in the seed of that number.
	Yield int64 `json:"yield,omitempty"`
	// Yielded is the Yield of the newest seed that had ended when this one began: up to there nothing is to give way once more.
	Yielded int64 `json:"yielded,omitempty"`
	// Number is that of the seed which the target's control plane has asked for, see metaapi.Inbound. Where the source was given up since, it brings nothing.
	Number int64 `json:"number,omitempty"`
	// Version grows with each state that is stored, from seed to seed: one that was long on its way does not take the place of a newer one.
	Version int64 `json:"version,omitempty"`
	// First: no seed of this source was ever done here before.
	First bool `json:"first,omitempty"`
	// MissedSplit: Partitions was raised without the split record, so the position is of no use until
	// the next seed. See SkippedSplits.
	MissedSplit bool `json:"missed_split,omitempty"`

	Lineage
}

// SeedID names the seed that a request belongs to. Begun is 0 in requests of earlier releases.
type SeedID struct {
	Source PartitionOf
	Begun  hlc.Timestamp
}

// Origin is up to where everything of one cluster's own clients is held.
type Origin struct {
	Cluster uint8         `json:"cluster"`
	Closed  hlc.Timestamp `json:"closed"`
}

// VectorOf is a vector as a Seeding holds it, by cluster.
func VectorOf(v map[uint8]hlc.Timestamp) []Origin {
	var out []Origin
	for c, t := range v {
		out = append(out, Origin{c, t})
	}
	slices.SortFunc(out, func(a, b Origin) int { return int(a.Cluster) - int(b.Cluster) })
	return out
}

// Bound is up to where the source decides about rows of an origin, 0 if it does not. Rows without an origin, as a load makes them, count as old as
// can be.
func (s *Seeding) Bound(origin uint8) hlc.Timestamp {
	for _, o := range s.Vector {
		if o.Cluster == origin {
			return max(o.Closed, s.Restored)
		}
	}
	return s.Restored
}

// Covers says whether the seed decides about a row of this key and timetag (S4).
func (s *Seeding) Covers(key []byte, tag hlc.Timetag) bool {
	bound := s.Bound(tag.Cluster())
	return bound != 0 && tag.Timestamp() <= bound && s.Takes(key)
}

// Takes says whether the seed brings rows of this key.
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

// Brings says whether the seed brings all rows whose hash keys begin with one of prefixes, none = all rows.
func (s *Seeding) Brings(prefixes [][]byte) bool {
	if len(s.Prefixes) == 0 || len(prefixes) == 0 {
		return len(s.Prefixes) == 0
	}
	return !slices.ContainsFunc(prefixes, func(p []byte) bool {
		return !slices.ContainsFunc(s.Prefixes, func(q []byte) bool { return bytes.HasPrefix(p, q) })
	})
}

// Check says what is wrong with a seeding that somebody sent.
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

// versionsPerSplit exceeds the number of states that one seed can store, so a seed that began before
// a split cannot replace the records after it.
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

// SkippedSplits says that a source partition is about to be seeded under the partition count To. A
// position that covers it under a lower count will never get its split records. It is divided as
// they would have done it, and all parts are marked with Seeding.MissedSplit.
type SkippedSplits struct {
	Source   PartitionOf `json:"source"`
	Original int32       `json:"original"` // of the source's table
	From     int32       `json:"from"`     // the lowest count under which the link has the partition
	To       int32       `json:"to"`
}

// Check reports counts that no splits connect.
func (s *SkippedSplits) Check() error {
	if s.Source.Cluster == 0 || s.Source.Cluster > hlc.MaxClusterID || s.Source.Table <= 0 || s.Source.Partition < 0 ||
		s.Source.Partition >= s.From || !SplitsTo(s.Original, s.From) || !SplitsTo(s.From, s.To) {
		return fmt.Errorf("source partition %s: no splits lead from %d over %d to %d partitions", s.Source, s.Original, s.From, s.To)
	}
	return nil
}
