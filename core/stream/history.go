package stream

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Hole is a time interval, without its end points, in which a partition's log has no entry: the
// time before its first entry, or between two raft terms.
//
// A partition cannot tell an election from a disaster. But whatever makes it lose writes (new
// disks, an old disk image, a forced recovery) also starts a new term, so every lost write has a
// timestamp inside a hole, and no write that its log kept does.
type Hole struct {
	After  hlc.Timestamp `json:"after"`
	Before hlc.Timestamp `json:"before"`
	// Index is the raft index of the first entry after it, 0 = not known.
	Index uint64 `json:"index,omitempty"`
	// Merged is set if the interval covers several holes and the entries between them.
	Merged bool `json:"merged,omitempty"`
}

func (h Hole) contains(ts hlc.Timestamp) bool { return h.After < ts && ts < h.Before }

// Holes are the holes of one log. Their methods never modify them in place.
type Holes []Hole

const (
	// maxHoles bounds the holes that Add keeps.
	maxHoles = 32
	// exactHoles is how many of the newest holes are never merged: peers resume near them.
	exactHoles = 16
)

// Contain reports whether a timestamp lies in one of the holes.
func (h Holes) Contain(ts hlc.Timestamp) bool {
	_, found := h.At(ts)
	return found
}

// At returns the first hole in which a timestamp lies.
func (h Holes) At(ts hlc.Timestamp) (_ Hole, found bool) {
	if i := slices.IndexFunc(h, func(o Hole) bool { return o.contains(ts) }); i >= 0 {
		return h[i], true
	}
	return Hole{}, false
}

// Exclude reports whether it is certain that the log has no entry with a timestamp.
func (h Holes) Exclude(ts hlc.Timestamp) bool {
	return slices.ContainsFunc(h, func(o Hole) bool { return o.contains(ts) && !o.Merged })
}

// Start is the last timestamp before the log's first entry, 0 if that is not known.
func (h Holes) Start() hlc.Timestamp {
	if len(h) == 0 || h[0].After != 0 || h[0].Merged {
		return 0
	}
	return h[0].Before - 1
}

// LastBefore returns a lower bound on the timestamp of the last entry before the first term that
// begins at or after index. It returns 0 if no hole shows such a term.
func (h Holes) LastBefore(index uint64) hlc.Timestamp {
	i := slices.IndexFunc(h, func(o Hole) bool { return o.Index >= index })
	switch {
	case i < 0:
		return 0
	case i > 0 && h[i-1].Merged:
		return h[i-1].After
	}
	return h[i].After
}

// TermStart returns a timestamp before all entries of the term that has the entry at index.
func (h Holes) TermStart(index uint64) (start hlc.Timestamp) {
	for _, o := range h {
		if o.Index > index {
			break
		}
		start = o.After
		if !o.Merged {
			start = max(start, o.Before, 1) - 1
		}
	}
	return start
}

// Add appends a hole that follows all others. At the bound it merges the two holes around the
// shortest old term. That only widens holes, so a resync may keep more rows and never fewer.
func (h Holes) Add(next Hole) Holes {
	h = append(slices.Clone(h), next)
	if len(h) <= maxHoles {
		return h
	}
	term := func(i int) hlc.Timestamp { return h[i+1].After - h[i].Before }
	shortest := 0
	for i := range len(h) - exactHoles - 1 {
		if term(i) < term(shortest) {
			shortest = i
		}
	}
	h[shortest].Before, h[shortest].Merged = h[shortest+1].Before, true
	return slices.Delete(h, shortest+1, shortest+2)
}

// History describes the log of one partition of some cluster.
type History struct {
	Cluster    uint8 `json:"cluster"`
	Partition  int32 `json:"partition"`
	Partitions int32 `json:"partitions"` // of its table
	Holes      Holes `json:"holes"`
}

// Histories describe the logs of several partitions.
//
// (S6) The absence of a row proves a delete only outside the holes of the log that wrote the row.
// A hole that any party knows of counts for all: closed timestamps jump over holes.
type Histories []History

// Miss reports whether a row was written in a hole, so that its absence proves nothing (S6).
func (hs Histories) Miss(key []byte, tag hlc.Timetag) bool {
	return slices.ContainsFunc(hs, func(h History) bool {
		return h.Cluster == tag.Cluster() && h.Holes.Contain(tag.Timestamp()) &&
			keys.PartitionOf(keys.RouteHash(key), max(1, h.Partitions)) == h.Partition
	})
}

// Lineage is the part of a Seeding that ties it to one history of its source. It is zero in records
// of releases that did not track this: the next sync adopts the source that it finds, unless that
// source's holes show a loss.
type Lineage struct {
	// Incarnation identifies the source's table; see export.Header.
	Incarnation string `json:"incarnation,omitempty"`
	// Histories are those that the source knew, its own first.
	Histories Histories `json:"histories,omitempty"`
	// Held is the target's vector when the sync began. It stays valid while the sync runs.
	Held []Origin `json:"held,omitempty"`
	// Lost is set if the source has lost writes that the target has. When such a sync ends, the
	// clusters that read the target's streams resync from it, and so get these writes.
	Lost bool `json:"lost,omitempty"`

	// Branches say when the timelines began that the target has received since the sync. While the
	// sync runs, they are those at which the target's rows leave the source's history.
	Branches []Branch `json:"branches,omitempty"`

	// The remaining fields carry over from one sync to the next.

	// Former describes the writes that the target received from the source's last lost history, or
	// is nil.
	Former *Former `json:"former,omitempty"`
	// LostAt is when a loss was last found, 0 = never.
	LostAt hlc.Timestamp `json:"lost_at,omitempty"`
	// Replaced is when another table last replaced the source, or 0. The new table may be older
	// than that, but has not seen its predecessor's writes.
	Replaced hlc.Timestamp `json:"replaced,omitempty"`
	// Abandoned covers the writes that the target deferred to earlier syncs whose source was lost
	// before they ended (see Seeding.Deferred). It also covers timestamps that were used twice, by
	// a rolled-back clock or a table's successor.
	Abandoned Histories `json:"abandoned,omitempty"`
	// Resolved is the Number of the last sync that carried out an operator's decision.
	Resolved int64 `json:"resolved,omitempty"`
}

// Branch bounds the entries that a timeline may have overwritten: they are newer than After. A disk
// image can still hold such entries, and commit them after a rollback.
type Branch struct {
	Timeline TimelineID    `json:"timeline"`
	After    hlc.Timestamp `json:"after"`
}

// Branched returns Branch.After for a timeline of the source, 0 if it is not known.
func (s *Seeding) Branched(t Timeline) (after hlc.Timestamp) {
	if len(s.Histories) > 0 && s.Trail.Timelines.At(t.From) == t {
		after = s.Histories[0].Holes.LastBefore(t.From)
	}
	for _, b := range s.Branches {
		if b.Timeline == t.ID {
			after = max(after, b.After)
		}
	}
	return after
}

// HeldOf is the entry of Held for an origin, 0 if there is none.
func (l *Lineage) HeldOf(origin uint8) hlc.Timestamp {
	if i := slices.IndexFunc(l.Held, func(o Origin) bool { return o.Cluster == origin }); i >= 0 {
		return l.Held[i].Closed
	}
	return 0
}

// Deferred returns the intervals in which a target may have dropped writes of third clusters,
// because this sync was to copy them (S4). They are holes if the sync never ends.
func (s *Seeding) Deferred(target uint8) (out Histories) {
	for _, o := range s.Vector {
		if o.Cluster != target && o.Cluster != s.Source.Cluster {
			hole := Hole{After: s.HeldOf(o.Cluster), Before: o.Closed + 1, Merged: true}
			out = append(out, History{Cluster: o.Cluster, Partition: s.Source.Partition, Partitions: s.Partitions, Holes: Holes{hole}})
		}
	}
	return out
}

// Former is the exception to S6: the part of a hole that a target received before it became one. It
// keeps a source that was restored from an old backup from bringing deleted rows back.
type Former struct {
	UpTo  hlc.Timestamp `json:"up_to"`
	Holes Holes         `json:"holes,omitempty"` // the lost log's own holes
}

// Witnessed reports whether the target of one of these syncs had received a row before its source
// lost it. The row's absence at that target proves a delete.
func Witnessed(seeds []Seeding, key []byte, tag hlc.Timetag) bool {
	for i := range seeds {
		s, ts := &seeds[i], tag.Timestamp()
		if f := s.Former; f != nil && s.Source.Cluster == tag.Cluster() && ts <= f.UpTo && !f.Holes.Contain(ts) && s.Takes(key) {
			return true
		}
	}
	return false
}

// OwnResync names the metadata key whose write breaks a partition's Kafka streams: their readers
// find a gap at that entry and resync. Log archives are not affected.
const OwnResync = "resync"
