package stream

import (
	"encoding/binary"
	"fmt"
	"sort"
	"strconv"
	"strings"
)

// TimelineID names a timeline. It is random, so a log that is rolled back and continues cannot
// repeat it. 0 means that the timeline is unknown.
type TimelineID uint64

// UnnamedTimeline is a placeholder for the timeline of a leader that has not logged anything yet.
const UnnamedTimeline = ^TimelineID(0)

// String is 16 hex digits.
func (id TimelineID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// ParseTimelineID parses exactly the format of [TimelineID.String], and rejects 0.
func ParseTimelineID(text string) (TimelineID, error) {
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || id == 0 || TimelineID(id).String() != text {
		return 0, fmt.Errorf("timeline %.40q: want 16 lower-case hex digits, not all zero", text)
	}
	return TimelineID(id), nil
}

// Timeline is the part of a partition's log that one leader wrote. It ends where the next begins.
//
// (S7) Two logs whose entries at one index are in the same timeline are identical up to there.
type Timeline struct {
	ID   TimelineID
	From uint64 // the branch point: index of the first entry after the previous leader's
}

// Timelines are consecutive timelines of one log, oldest first. The log before the first one is
// unknown, and the zero value is empty. A value is immutable and comparable.
type Timelines struct {
	packed string // the binary form
}

// timelineBytes is the length of one timeline in the binary form: ID and From, big-endian.
const timelineBytes = 16

// NewTimelines returns the given timelines, which must be in order.
func NewTimelines(list ...Timeline) (t Timelines) {
	for _, next := range list {
		t = t.Add(next)
	}
	return t
}

// Len is the number of timelines.
func (t Timelines) Len() int { return len(t.packed) / timelineBytes }

// IsZero reports whether no timeline is known.
func (t Timelines) IsZero() bool { return t.packed == "" }

func (t Timelines) get(i int) Timeline {
	b := []byte(t.packed[i*timelineBytes:][:timelineBytes])
	return Timeline{TimelineID(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint64(b[8:])}
}

func (t Timelines) slice(from, to int) Timelines {
	return Timelines{t.packed[from*timelineBytes : to*timelineBytes]}
}

// begun counts the timelines that begin at or before an index.
func (t Timelines) begun(index uint64) int {
	return sort.Search(t.Len(), func(i int) bool { return t.get(i).From > index })
}

// All yields the timelines, oldest first.
func (t Timelines) All(yield func(Timeline) bool) {
	for i := range t.Len() {
		if !yield(t.get(i)) {
			return
		}
	}
}

// At returns the timeline of an entry, or the zero value if it is before the first one. The caller
// must know that the timelines reach as far as the entry; Trail keeps track of that.
func (t Timelines) At(index uint64) Timeline {
	if n := t.begun(index); n > 0 {
		return t.get(n - 1)
	}
	return Timeline{}
}

// Add appends a timeline. It replaces those that do not begin before it.
func (t Timelines) Add(next Timeline) Timelines {
	kept := 0
	if next.From > 0 {
		kept = t.begun(next.From - 1)
	}
	b := binary.BigEndian.AppendUint64([]byte(t.slice(0, kept).packed), uint64(next.ID))
	return Timelines{string(binary.BigEndian.AppendUint64(b, next.From))}
}

// Between returns the timelines of the entries from one index to another, inclusive.
func (t Timelines) Between(from, to uint64) Timelines {
	end := t.begun(to)
	return t.slice(min(max(t.begun(from)-1, 0), end), end)
}

// Newest returns at most the last n timelines.
func (t Timelines) Newest(n int) Timelines { return t.slice(max(t.Len()-n, 0), t.Len()) }

// Join returns t continued by later timelines of the same log. If later does not begin with one
// of t's, the log between the two is unknown, and only later is returned.
func (t Timelines) Join(later Timelines) Timelines {
	if later.IsZero() {
		return later
	}
	first := later.get(0)
	if t.At(first.From) != first {
		return later
	}
	n := t.begun(first.From) - 1
	if t.slice(n, t.Len()) == later {
		return t
	}
	return Timelines{t.slice(0, n).packed + later.packed}
}

// Child returns the first timelines of the child that splits off at an index. The child's start is
// in the timeline of the split, so children of different histories differ from their first index.
func (t Timelines) Child(split uint64) Timelines {
	if at := t.At(split); at.ID != 0 {
		return NewTimelines(Timeline{ID: at.ID, From: ChildStart(0).Index})
	}
	return Timelines{}
}

// Bytes returns the binary form: for each timeline its ID and From, as big-endian u64.
func (t Timelines) Bytes() []byte { return []byte(t.packed) }

// DecodeTimelines reads the binary form.
func DecodeTimelines(data []byte) (Timelines, error) {
	t := Timelines{string(data)}
	if len(data)%timelineBytes != 0 {
		return Timelines{}, fmt.Errorf("timelines of %d bytes, want a multiple of %d", len(data), timelineBytes)
	}
	for i := range t.Len() {
		if next := t.get(i); next.ID == 0 || i > 0 && next.From <= t.get(i-1).From {
			return Timelines{}, fmt.Errorf("timeline %d of %d has no id, or is out of order", i+1, t.Len())
		}
	}
	return t, nil
}

// String is the text form: ID@FROM for each timeline, separated by commas.
func (t Timelines) String() string {
	var parts []string
	for next := range t.All {
		parts = append(parts, fmt.Sprintf("%s@%d", next.ID, next.From))
	}
	return strings.Join(parts, ",")
}

// MarshalText implements encoding.TextMarshaler.
func (t Timelines) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Timelines) UnmarshalText(text []byte) (err error) {
	var packed []byte
	for part := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == ',' }) {
		name, index, _ := strings.Cut(part, "@")
		id, err := ParseTimelineID(name)
		if err != nil {
			return err
		}
		from, err := strconv.ParseUint(index, 10, 64)
		if err != nil {
			return fmt.Errorf("timeline %.60q: want ID@INDEX", part)
		}
		packed = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(packed, uint64(id)), from)
	}
	*t, err = DecodeTimelines(packed)
	return err
}

// Trail identifies one history of a log by its timelines, up to the entry at Index.
type Trail struct {
	Timelines Timelines `json:"timelines"`
	Index     uint64    `json:"index"`
}

// Forks reports whether two trails prove that they are of different histories. If neither reaches
// back to where the shorter one ends, they prove nothing.
func (t Trail) Forks(o Trail) bool {
	_, forks := t.compare(o)
	return forks
}

// compare goes back as far as both trails do. Newer timelines may agree after a fork, because raft
// appends to a log that it takes for a prefix.
func (t Trail) compare(o Trail) (shared uint64, forks bool) {
	for end := min(t.Index, o.Index); end > 0; {
		ours, theirs := t.Timelines.At(end), o.Timelines.At(end)
		switch {
		case ours.ID == 0 || theirs.ID == 0:
			return shared, forks
		case ours == theirs:
			shared = max(shared, end)
		default:
			shared, forks = 0, true
		}
		end = max(ours.From, theirs.From, 1) - 1
	}
	return shared, forks
}

// Contains reports whether the trails prove that o is t's history, or an earlier state of it.
func (t Trail) Contains(o Trail) bool {
	theirs := o.Timelines.At(o.Index)
	return o.Index <= t.Index && theirs.ID != 0 && t.Timelines.At(o.Index).ID == theirs.ID
}

// Shared returns the index up to which two histories are known to be the same, 0 if there is none.
func (t Trail) Shared(o Trail) uint64 {
	shared, _ := t.compare(o)
	return shared
}

// Leaves returns the timeline in which t goes on after the last entry that it shares with o. It is
// not found unless the trails fork at a known place.
func (t Trail) Leaves(o Trail) (_ Timeline, found bool) {
	shared, forks := t.compare(o)
	return t.Timelines.At(shared + 1), shared > 0 && forks
}

// Admits reports whether a stretch of log may belong to t's history. The stretch follows the entry
// at prev, and lists all its timelines from there on. So if it has no timeline where t has one, it
// belongs to another history: that of a disk image from before cluster version 3.
func (t Trail) Admits(prev uint64, stretch Trail) bool {
	end := min(t.Index, stretch.Index)
	if end < prev {
		return !t.Forks(stretch)
	}
	ours := t.Timelines.At(end)
	return ours.ID == 0 || ours.ID == stretch.Timelines.At(end).ID
}

// Extend returns t continued by a stretch that it admits.
func (t Trail) Extend(stretch Trail) Trail {
	if stretch.Index < t.Index {
		return t
	}
	known := t.Timelines
	if later := stretch.Timelines; !later.IsZero() && later.get(0).From == t.Index+1 { // no entry is between the two
		known = known.Add(later.get(0))
	}
	return Trail{known.Join(stretch.Timelines), stretch.Index}
}

// Trail returns the record's history.
func (r *Record) Trail() Trail { return Trail{r.Timelines, r.Index} }

// TimelineLog is a Log that knows its timelines. A replica.Group is one.
type TimelineLog interface {
	Log
	// Timelines cover at least the entries that Entries has returned before the call.
	Timelines() Timelines
}

// timelines returns the timelines of the publisher's log, if it has any.
func (p *Publisher) timelines() Timelines {
	if log, ok := p.opts.Log.(TimelineLog); ok {
		return log.Timelines()
	}
	return Timelines{}
}
