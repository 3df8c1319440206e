// Package history checks that a link's records are of the log that its target holds.
//
// A source whose disks were rolled back publishes new entries under positions that it has used
// before. Its records name their timelines, and each target partition stores those of what it has
// applied, so the first such record shows the fork (S7). Appliers and failovers share this check.
package history

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// knownTimelines bounds the timelines that a Log remembers.
const knownTimelines = 256

// Verdict is what a record shows about its source.
type Verdict int

const (
	// Same means that nothing contradicts the target's history.
	Same Verdict = iota
	// Forked means that the record is of another history.
	Forked
	// Stray means that the record is from before everything that the target knows: an earlier
	// generation or epoch, or a forgotten timeline. It may be an old part of the topic, or a late
	// repeat. But a source that publishes nothing else has gone back there.
	Stray
)

// Log is what a target holds of a source partition's log.
type Log struct {
	// trails are those of the target partitions, lowest first. The first follows the stream, and the
	// others are dropped once it has passed them.
	trails []stream.Trail
	// clock is the timestamp of the last entry taken, 0 before the first.
	clock  hlc.Timestamp
	closed hlc.Timestamp
	// A source publishes one generation at a time. So a timeline of an earlier one that appears between two records of
	// the stream is another cluster's, and shows no rollback. running is set by the first of the two, between by that
	// timeline, and foreign by the second.
	running          bool
	between, foreign stream.TimelineID
}

// New returns the Log of target partitions that have stored the given trails. closed is the newest
// closed timestamp among them, or 0 if a bulk load or a resync holds that back.
func New(trails []stream.Trail, closed hlc.Timestamp) *Log {
	l := &Log{closed: closed}
	for _, t := range trails {
		if !t.Timelines.IsZero() && !slices.Contains(l.trails, t) {
			l.trails = append(l.trails, t)
		}
	}
	slices.SortStableFunc(l.trails, func(a, b stream.Trail) int { return cmp.Compare(a.Index, b.Index) })
	if len(l.trails) == 0 {
		l.trails = make([]stream.Trail, 1)
	}
	return l
}

// Clone returns a Log that follows the stream independently of l.
func (l *Log) Clone() *Log {
	clone := *l
	clone.trails = slices.Clone(l.trails)
	return &clone
}

// Timelines returns those that are known up to the last record taken.
func (l *Log) Timelines() stream.Timelines { return l.trails[0].Timelines }

// Check judges a record. last is the reader's position before it, and fresh says that the record is
// after that position. entry is the result of EntryOf.
func (l *Log) Check(r *stream.Record, entry *mutation.Header, last stream.Position, fresh bool) Verdict {
	switch {
	case !fresh && (r.Generation != last.Generation || r.Epoch != last.Epoch):
		return l.checkEarlier(r, last)
	case !l.Admits(r), !fresh && l.postdates(entry):
		return Forked
	case !fresh && !l.Timelines().IsZero() && l.Timelines().At(r.Index).ID == 0:
		return Stray
	}
	l.running, l.foreign = true, l.between
	return Same
}

// checkEarlier judges a record of an earlier generation or epoch.
func (l *Log) checkEarlier(r *stream.Record, last stream.Position) Verdict {
	if l.trails[0].Contains(r.Trail()) {
		return Same
	}
	if id := r.Timelines.At(r.Index).ID; id != 0 && r.Generation < last.Generation && l.running {
		l.between = id
		if id == l.foreign {
			return Same
		}
	}
	return Stray
}

// Continues reports whether a record of a later generation is of this log. Timelines are random, so no other cluster
// has one of them. A log without timelines cannot tell, and reports true.
func (l *Log) Continues(r *stream.Record) bool {
	known := l.Timelines()
	for theirs := range r.Timelines.All {
		if known.At(theirs.From) == theirs {
			return true
		}
	}
	return known.IsZero()
}

// Take follows the stream to a fresh record whose verdict is Same.
func (l *Log) Take(r *stream.Record, entry *mutation.Header) {
	first := l.trails[0].Extend(r.Trail())
	first.Timelines = first.Timelines.Newest(knownTimelines)
	ahead := slices.DeleteFunc(l.trails[1:], func(t stream.Trail) bool { return t.Index <= r.Index })
	l.trails = append(append(l.trails[:0], first), ahead...)
	l.clock = max(l.clock, entry.HLC)
}

// EntryOf returns the header of a record's log entry, or the zero value if it has none.
func EntryOf(r *stream.Record) (entry mutation.Header) {
	if r.Kind == stream.KindEntry {
		entry, _ = mutation.ParseHeader(r.Body) // decoding reports damage, if the record is needed
	}
	return entry
}

// Admits reports whether a record may be of the history that all target partitions hold.
func (l *Log) Admits(r *stream.Record) bool {
	for _, t := range l.trails {
		if !t.Admits(r.Prev.Index, r.Trail()) {
			return false
		}
	}
	return true
}

// postdates reports whether a record under an old position is newer than everything at the target.
// Along one log timestamps only grow, so that proves a fork without any timeline.
func (l *Log) postdates(entry *mutation.Header) bool {
	if l.clock != 0 {
		return entry.HLC > l.clock
	}
	return l.closed != 0 && entry.Closed > l.closed
}
