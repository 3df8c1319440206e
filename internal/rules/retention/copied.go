package retention

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Copies is what a mirror has been seen to have, by table id or TableLists. No reading removes an entry,
// because a table can return. Only tables that are older than the mirror have one, which bounds the size.
type Copies map[int32]Copied

// Copied is all times from First on, except those in Lacked. Times are in Unix microseconds.
type Copied struct {
	First  int64    `json:"first_us"` // 0 = nothing
	Lacked []Lacked `json:"lacked,omitempty"`
}

// Lacked is a time that a mirror has never had.
type Lacked struct {
	From int64 `json:"from_us"`
	To   int64 `json:"to_us"`
}

// MirrorReading is one reading of a mirror.
type MirrorReading struct {
	Began   time.Time           // when the mirror was made
	First   map[int32]time.Time // the oldest backup of each table, also of a dropped one
	Windows map[int32]Window
	Owed    map[int32]time.Time // by the keys of Windows: from when the origin promised everything at Began
}

// Inherit accepts the gaps of a reading that are no loss of the mirror, and returns what the mirror has had by
// now. Such a gap ends before Owed, and the mirror has never had a part of it, according to s and to the records
// in seen. A wrong clock in Owed thus cannot hide a loss.
func (s Shown) Inherit(r MirrorReading, seen []Copies) Copies {
	if len(r.Owed) == 0 {
		return s.Copied
	}
	old := Copies{}
	for table, start := range s.Tables { // all that an earlier release has recorded
		old[table] = Copied{First: start.UnixMicro}
	}
	maps.Copy(old, s.Copied)
	next := Copies{}
	maps.Copy(next, s.Copied)
	for table, first := range r.First {
		if us := first.UnixMicro(); first.Before(r.Began) {
			for _, key := range []int32{table, TableLists} {
				next[key] = Copied{First: min(cmp.Or(next[key].First, old[key].First, us), us)}
			}
		}
	}
	inherits := func(table int32, gap Gap) bool {
		key, l := cmp.Or(gap.Table, table), Lacked{gap.From.UnixMicro(), gap.To.UnixMicro()}
		had := func(c Copies) bool { return c[key].hadPartOf(l) }
		if !gap.To.Before(r.Owed[table]) || had(old) || slices.ContainsFunc(seen, had) {
			return false
		}
		if own, ok := next[key]; ok && !slices.Contains(own.Lacked, l) {
			next[key] = Copied{own.First, append(slices.Clip(own.Lacked), l)}
		}
		return true
	}
	for _, table := range slices.Sorted(maps.Keys(r.Owed)) {
		w := r.Windows[table]
		for i, gap := range w.Gaps {
			w.Gaps[i].Accepted = inherits(table, gap) || gap.Accepted
		}
		for _, gap := range w.Pending { // these may turn out to be gaps
			inherits(table, gap)
		}
	}
	return next
}

func (c Copied) hadPartOf(gap Lacked) bool {
	contains := func(l Lacked) bool { return l.From <= max(gap.From, c.First) && gap.To <= l.To }
	return c.First != 0 && gap.To > c.First && !slices.ContainsFunc(c.Lacked, contains)
}
